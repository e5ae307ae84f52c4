//! Security and cluster settings that have no effect because another setting is missing.

use crate::listeners::Protocol;
use crate::reader::Reader;
use crate::settings::{Settings, Source};

const DENY_BY_DEFAULT: &str = "allow.everyone.if.no.acl.found";
const ZOOKEEPER: &str = "zookeeper.connect";
const QUORUM: &str = "controller.quorum.voters, so this node runs alone as its own cluster";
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
    let no_tls = no_listener(Protocol::has_tls);
    let no_sasl = no_listener(Protocol::has_sasl);
    let sasl = "a SASL_SSL or SASL_PLAINTEXT listener";
    let is_alone = is_alone(read);

    let rules = [
        (ZOOKEEPER, QUORUM, is_alone),
        (DENY_BY_DEFAULT, AUTHORIZER, no_authorizer && !read.flag(DENY_BY_DEFAULT)),
        ("super.users", AUTHORIZER, no_authorizer),
        ("ssl.client.auth", "an SSL listener", no_tls && read.text("ssl.client.auth") == "required"),
        ("sasl.enabled.mechanisms", sasl, no_sasl && read.text("sasl.enabled.mechanisms") != "GSSAPI"),
        ("sasl.aws.msk.iam.keys.location", sasl, no_sasl && read.list("aws.listeners").is_empty()),
    ];

    let found = rules.into_iter().filter(|(key, _, applies)| *applies && is_set(key));
    let is_local = |key: &str| settings.explicit(key).is_some_and(|set| !matches!(set.source, Source::Revision(_)));
    found.map(|(key, needs, _)| Unenforced { key, needs, is_local: is_local(key) }).collect()
}

/// Whether no other node can join this one.
fn is_alone(read: &Reader<'_>) -> bool {
    let keys = ["controller.quorum.voters", "controller.quorum.bootstrap.servers", "controller.listener.names"];
    keys.iter().all(|key| read.list(key).iter().all(String::is_empty))
}

/// Refuses the settings of one broker of a ZooKeeper cluster, if they cannot work on the single node that it becomes.
pub(super) fn check_zookeeper(settings: &Settings, read: &Reader<'_>) -> Result<(), String> {
    const COUNTS: [&str; 4] = [
        "default.replication.factor",
        "min.insync.replicas",
        "offsets.topic.replication.factor",
        "transaction.state.log.replication.factor",
    ];

    let needs_others = |key: &&&str| settings.explicit(key).is_some() && read.number::<i32>(key) > 1;
    match COUNTS.iter().find(needs_others).filter(|_| settings.explicit(ZOOKEEPER).is_some() && is_alone(read)) {
        Some(key) => Err(format!(
            "{key}={} needs other brokers, but {ZOOKEEPER} has no effect and this node would run alone; set controller.quorum.voters and a controller listener, or remove {ZOOKEEPER}",
            read.text(key)
        )),
        None => Ok(()),
    }
}
