//! Which settings a revision of a configuration may have, and how they reach the brokers.

use std::collections::BTreeMap;

use super::{Dynamic, Support, broker, properties, topic};
use crate::error::{ApiError, ErrorCode};
use crate::limits::REVISION_BYTES_MAX;

/// Settings that name something of a single node: its place in the network, its disks, its identity.
const OF_ONE_NODE: &[&str] = &[
    "advertised.listeners",
    "broker.id",
    "broker.rack",
    "controller.listener.names",
    "cordoned.log.dirs",
    "early.start.listeners",
    "http.listeners",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "listeners",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "node.id",
    "process.roles",
    "security.inter.broker.protocol",
];
/// The same by how they begin: listeners, their certificates and log-ins, and the way to the controllers.
const PREFIXES_OF_ONE_NODE: &[&str] = &["controller.quorum.", "listener.name.", "sasl.", "ssl."];

/// Settings in other units than the one that can be changed at run time, the stronger ones later.
const OTHER_UNITS: &[(&str, &str, topic::Scale)] = &[
    ("log.retention.hours", "log.retention.ms", topic::Scale::HoursToMs),
    ("log.retention.minutes", "log.retention.ms", topic::Scale::MinutesToMs),
    ("log.roll.hours", "log.roll.ms", topic::Scale::HoursToMs),
    ("log.roll.jitter.hours", "log.roll.jitter.ms", topic::Scale::HoursToMs),
];

type Values = BTreeMap<String, String>;

/// A revision's settings by the way they take.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Parts {
    /// Brokers take them while they run.
    pub live: Values,
    /// Brokers take them when they start.
    pub at_start: Values,
    /// Known, and nothing here depends on them.
    pub without_effect: Vec<String>,
}

/// The settings of properties that were checked; what cannot be read is left out.
pub fn parts(text: &str) -> Parts {
    let given: Values = properties::parse(text).unwrap_or_default().into_iter().map(assignment).collect();
    let mut parts = Parts::default();
    for (other, key, scale) in OTHER_UNITS {
        if let Some(value) = given.get(*other) {
            parts.live.insert((*key).to_owned(), topic::scale(value, *scale));
        }
    }
    for (key, value) in given {
        let Some(def) = broker::find(&key) else {
            parts.without_effect.push(key);
            continue;
        };
        if def.support == Support::KnownUnused {
            parts.without_effect.push(key.clone());
        }
        if OTHER_UNITS.iter().any(|(other, ..)| *other == key) {
            continue;
        }
        match def.dynamic {
            Dynamic::ClusterWide => drop(parts.live.insert(key, value)),
            Dynamic::ReadOnly | Dynamic::PerBroker if def.support != Support::KnownUnused => {
                parts.at_start.insert(key, value);
            }
            Dynamic::ReadOnly | Dynamic::PerBroker => {}
        }
    }
    parts
}

fn assignment(entry: properties::Entry) -> (String, String) {
    (entry.key, entry.value.trim().to_owned())
}

/// Checks the properties of a new revision: every setting is known, is not one of a single node or a secret, and has a
/// value that is possible.
///
/// # Errors
/// `INVALID_CONFIG` with the first setting that is wrong.
pub fn check(text: &str) -> Result<(), ApiError> {
    let invalid = |why: String| ApiError::new(ErrorCode::InvalidConfig, why);
    if text.len() > REVISION_BYTES_MAX {
        return Err(invalid(format!("The properties have {} bytes; {REVISION_BYTES_MAX} is the most.", text.len())));
    }
    let entries = properties::parse(text).map_err(|why| invalid(format!("The properties cannot be read: {why}.")))?;
    if entries.is_empty() {
        return Err(invalid("The properties set nothing.".to_owned()));
    }
    let mut lines: BTreeMap<&str, usize> = BTreeMap::new();
    for entry in &entries {
        if let Some(line) = lines.insert(&entry.key, entry.line) {
            return Err(invalid(format!("{} is set in line {line} and again in line {}.", entry.key, entry.line)));
        }
        setting(&entry.key, entry.value.trim()).map_err(|why| invalid(format!("Line {}: {why}.", entry.line)))?;
    }
    Ok(())
}

fn setting(key: &str, value: &str) -> Result<(), String> {
    let of_one_node = OF_ONE_NODE.contains(&key) || PREFIXES_OF_ONE_NODE.iter().any(|prefix| key.starts_with(prefix));
    if of_one_node {
        return Err(format!("{key} belongs to a single node; set it in that node's own configuration"));
    }
    let Some(def) = broker::find(key) else {
        return match broker::is_passed_over(key) {
            true => Ok(()),
            false => Err(match super::nearest(broker::all().iter().copied(), key) {
                Some(def) => format!("{key} is not a broker setting, but {} is", def.name),
                None => format!("{key} is not a broker setting"),
            }),
        };
    };
    if def.sensitive() {
        return Err(format!("{key} is a secret, and whoever may describe the cluster can read a configuration"));
    }
    if broker::dynamic_only(key) {
        return Err(format!("{key} is no lasting setting; set it with kafka-configs.sh"));
    }
    super::check(def, value, true).map_err(|why| format!("{key}={value}: {}", why.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn why(text: &str) -> String {
        check(text).unwrap_err().message
    }

    #[test]
    fn what_belongs_to_one_node_is_refused_by_name() {
        for key in ["listeners", "log.dirs", "node.id", "ssl.keystore.location", "controller.quorum.voters"] {
            let text = format!("num.partitions=3\n{key}=x");
            assert!(why(&text).contains(&format!("Line 2: {key} belongs to a single node")), "{}", why(&text));
        }
        assert!(why("delegation.token.secret.key=x").contains("secret"));
    }

    #[test]
    fn values_are_checked_when_they_are_given() {
        assert_eq!(check("num.partitions=3\nzookeeper.session.timeout.ms=18000\n"), Ok(()));
        assert_eq!(why("num.partitions=0"), "Line 1: num.partitions=0: must be at least 1.");
        assert_eq!(why("num.partition=1"), "Line 1: num.partition is not a broker setting, but num.partitions is.");
        assert_eq!(why("a=1"), "Line 1: a is not a broker setting.");
        assert_eq!(why("# nothing"), "The properties set nothing.");
        assert!(why("num.partitions=1\nnum.partitions=2").contains("line 1 and again in line 2"));
        assert!(why(&format!("# {}", "x".repeat(REVISION_BYTES_MAX))).contains("is the most"));
    }

    #[test]
    fn settings_go_the_way_that_needs_no_restart_where_there_is_one() {
        let parts =
            parts("num.partitions=3\nlog.retention.hours=2\nlog.retention.minutes=1\nnum.io.threads=8\nzookeeper.x=1");
        let map = |pairs: &[(&str, &str)]| -> Values {
            pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect()
        };
        assert_eq!(parts.live, map(&[("log.retention.ms", "60000"), ("num.io.threads", "8")]));
        assert_eq!(parts.at_start, map(&[("num.partitions", "3")]));
        assert_eq!(parts.without_effect, ["num.io.threads", "zookeeper.x"]);
    }
}
