//! The supported SASL mechanisms.

use std::fmt;

use millrace_metadata::scram::ScramMechanism;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mechanism {
    /// User name and password in clear text (RFC 4616).
    Plain,
    /// Salted challenge and response (RFC 5802, RFC 7677).
    Scram(ScramMechanism),
    /// A bearer token signed by an identity provider (RFC 7628).
    OauthBearer,
    /// A request signed with an access key, as sent by Amazon MSK clients.
    AwsMskIam,
}

impl Mechanism {
    pub const ALL: [Mechanism; 5] = [
        Mechanism::Plain,
        Mechanism::Scram(ScramMechanism::Sha256),
        Mechanism::Scram(ScramMechanism::Sha512),
        Mechanism::OauthBearer,
        Mechanism::AwsMskIam,
    ];

    /// Case-sensitive, as in Kafka.
    pub fn from_name(name: &str) -> Option<Mechanism> {
        Self::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }

    /// The name used in SaslHandshake and in settings.
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(scram) => scram.name(),
            Mechanism::OauthBearer => "OAUTHBEARER",
            Mechanism::AwsMskIam => "AWS_MSK_IAM",
        }
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
