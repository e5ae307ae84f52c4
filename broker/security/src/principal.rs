//! The authenticated identity of a connection.

use std::fmt;

/// The default principal type.
const USER: &str = "User";
/// The principal type of access key users, as in MSK.
const IAM: &str = "IAM";

/// The principal type of the broker itself. [`Principal::read`] never returns a type with a colon.
const IN_PROCESS: &str = "Broker:local";

/// Principal type and name, written `User:alice` as in Kafka's tools.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Principal {
    kind: String,
    name: String,
}

impl Principal {
    /// `User:<name>`.
    pub fn user(name: impl Into<String>) -> Self {
        Self { kind: USER.to_owned(), name: name.into() }
    }

    /// `IAM:<name>`, the user of an access key.
    pub fn iam(name: impl Into<String>) -> Self {
        Self { kind: IAM.to_owned(), name: name.into() }
    }

    /// A client inside the broker's process, which bypasses ACLs.
    pub fn in_process() -> Self {
        Self { kind: IN_PROCESS.to_owned(), name: "aws".to_owned() }
    }

    pub fn is_in_process(&self) -> bool {
        self.kind == IN_PROCESS
    }

    /// The user name, if this is an IAM principal.
    pub fn as_iam(&self) -> Option<&str> {
        (self.kind == IAM).then_some(&self.name)
    }

    /// Parses `Type:name`. The type defaults to `User`.
    pub fn read(text: &str) -> Self {
        let (kind, name) = text.split_once(':').unwrap_or((USER, text));
        Self { kind: kind.to_owned(), name: name.to_owned() }
    }

    /// `User:ANONYMOUS`, Kafka's principal for an unauthenticated connection.
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    /// The principal type, such as `User`.
    pub fn kind(&self) -> &str {
        &self.kind
    }

    /// The name without the type.
    pub fn name(&self) -> &str {
        &self.name
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}
