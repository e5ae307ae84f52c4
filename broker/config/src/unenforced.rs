//! Security settings that have no effect because another setting is missing.

use crate::listeners::Protocol;
use crate::reader::Reader;
use crate::settings::{Settings, Source};

const DENY_BY_DEFAULT: &str = "allow.everyone.if.no.acl.found";
const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unenforced {
    pub key: &'static str,
    needs: &'static str,
    /// Set on this node, not by a configuration that is already in force in its cluster.
    pub is_local: bool,
}

impl Unenforced {
    pub fn what(&self) -> String {
        format!("{} has no effect without {}", self.key, self.needs)
    }

    pub fn remedy(&self) -> String {
        format!("Add that on every broker, or remove {}.", self.key)
    }

    /// Whether the operator asked to deny access that is in fact open.
    pub fn leaves_open(&self) -> bool {
        self.key == DENY_BY_DEFAULT
    }
}

/// `protocols` are those of a broker's listeners. A controller has none: it often shares the brokers' settings.
pub(super) fn find(settings: &Settings, read: &Reader<'_>, protocols: &[Protocol]) -> Vec<Unenforced> {
    let is_set = |key: &str| settings.explicit(key).is_some_and(|set| !set.value.is_empty());
    let no_authorizer = read.optional("authorizer.class.name").is_none();
    let no_listener = |has: fn(Protocol) -> bool| !protocols.is_empty() && !protocols.iter().copied().any(has);
    let (no_tls, no_sasl) = (no_listener(Protocol::has_tls), no_listener(Protocol::has_sasl));
    let sasl = "a SASL_SSL or SASL_PLAINTEXT listener";
    let rules = [
        (DENY_BY_DEFAULT, AUTHORIZER, no_authorizer && !read.flag(DENY_BY_DEFAULT)),
        ("super.users", AUTHORIZER, no_authorizer),
        ("ssl.client.auth", "an SSL listener", no_tls && read.text("ssl.client.auth") == "required"),
        ("sasl.enabled.mechanisms", sasl, no_sasl && read.text("sasl.enabled.mechanisms") != "GSSAPI"),
        ("sasl.aws.msk.iam.keys.location", sasl, no_sasl),
    ];
    let found = rules.into_iter().filter(|(key, _, applies)| *applies && is_set(key));
    let is_local = |key: &str| settings.explicit(key).is_some_and(|set| !matches!(set.source, Source::Revision(_)));
    found.map(|(key, needs, _)| Unenforced { key, needs, is_local: is_local(key) }).collect()
}
