//! Validates the settings of a configuration revision and classifies them as dynamic or static.

use std::collections::BTreeMap;

use super::{Dynamic, SetBy, Support, broker, properties, topic};
use crate::error::{ApiError, ErrorCode};
use crate::limits::REVISION_BYTES_MAX;

/// Synonyms whose unit differs from that of the dynamic setting. Later entries take precedence.
const UNIT_SYNONYMS: &[(&str, &str, topic::Scale)] = &[
    ("log.retention.hours", "log.retention.ms", topic::Scale::HoursToMs),
    ("log.retention.minutes", "log.retention.ms", topic::Scale::MinutesToMs),
    ("log.roll.hours", "log.roll.ms", topic::Scale::HoursToMs),
    ("log.roll.jitter.hours", "log.roll.jitter.ms", topic::Scale::HoursToMs),
];

type Values = BTreeMap<String, String>;

/// A revision's settings, grouped by when they take effect.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Parts {
    /// Applied dynamically.
    pub dynamic: Values,
    /// Applied at broker startup.
    pub at_start: Values,
    /// Accepted, but without effect.
    pub without_effect: Vec<String>,
    /// Ignored, because only a node may set them. Release 0.2.0 accepted some.
    pub node_only: Vec<String>,
}

/// Classifies validated properties. Skips anything that does not parse.
pub fn parts(text: &str) -> Parts {
    let mut given: Values = properties::parse(text).unwrap_or_default().into_iter().map(assignment).collect();
    rename(&mut given);

    let mut parts = Parts::default();
    for (other, key, scale) in UNIT_SYNONYMS {
        if let Some(value) = given.get(*other) {
            parts.dynamic.insert((*key).to_owned(), topic::scale(value, *scale));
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
        if UNIT_SYNONYMS.iter().any(|(other, ..)| *other == key) {
            continue;
        }

        match def.dynamic {
            Dynamic::ClusterWide => drop(parts.dynamic.insert(key, value)),
            Dynamic::ReadOnly | Dynamic::PerBroker if def.set_by == SetBy::Node => parts.node_only.push(key),
            Dynamic::ReadOnly | Dynamic::PerBroker if def.support != Support::KnownUnused => {
                parts.at_start.insert(key, value);
            }
            Dynamic::ReadOnly | Dynamic::PerBroker => {}
        }
    }

    parts
}

/// Gives the value of a renamed setting to its successors, unless they are set. Earlier releases accepted any value.
fn rename(given: &mut Values) {
    for (old, successors) in broker::RENAMED {
        let Some(value) = given.get(old).cloned() else { continue };
        if successors.iter().any(|new| check_setting(new, &value).is_err()) {
            continue;
        }

        given.remove(old);
        for new in successors {
            given.entry((*new).to_owned()).or_insert_with(|| value.clone());
        }
    }
}

fn assignment(entry: properties::Entry) -> (String, String) {
    (entry.key, entry.value.trim().to_owned())
}

/// Validates the properties of a new revision. Every setting must be known, have a valid value, and be neither
/// node-specific nor secret.
///
/// # Errors
/// `INVALID_CONFIG` for the first invalid setting.
pub fn check(text: &str) -> Result<(), ApiError> {
    if text.len() > REVISION_BYTES_MAX {
        return Err(invalid(format!("The properties have {} bytes; the maximum is {REVISION_BYTES_MAX}.", text.len())));
    }

    let entries = properties::parse(text).map_err(|why| invalid(format!("The properties cannot be parsed: {why}.")))?;
    if entries.is_empty() {
        return Err(invalid("The properties set nothing.".to_owned()));
    }

    let mut lines: BTreeMap<&str, usize> = BTreeMap::new();
    for entry in &entries {
        if let Some(line) = lines.insert(&entry.key, entry.line) {
            return Err(invalid(format!("{} is set in line {line} and again in line {}.", entry.key, entry.line)));
        }
        check_setting(&entry.key, entry.value.trim()).map_err(|why| invalid(format!("Line {}: {why}.", entry.line)))?;
    }
    Ok(())
}

fn invalid(why: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidConfig, why)
}

pub(crate) fn is_node_only(key: &str) -> bool {
    key.starts_with("listener.name.") || broker::find(key).is_some_and(|def| def.set_by == SetBy::Node)
}

fn check_setting(key: &str, value: &str) -> Result<(), String> {
    if broker::find(key).is_some_and(|def| def.sensitive()) {
        return Err(format!(
            "{key} is a secret, and any principal that may describe the cluster can read a configuration"
        ));
    }
    if is_node_only(key) {
        return Err(format!("{key} belongs to a single node; set it in that node's own configuration"));
    }

    if let Some((_, successors)) = broker::RENAMED.iter().find(|(old, _)| *old == key) {
        return successors.iter().try_for_each(|new| check_setting(new, value));
    }

    let Some(def) = broker::find(key) else {
        return if broker::is_ignored(key) {
            Ok(())
        } else {
            Err(match super::nearest(broker::all().iter().copied(), key) {
                Some(def) => format!("{key} is not a broker setting, but {} is", def.name),
                None => format!("{key} is not a broker setting"),
            })
        };
    };
    if broker::dynamic_only(key) {
        return Err(format!("{key} can only be set dynamically; set it with kafka-configs.sh"));
    }
    super::check(def, value, true).map_err(|why| format!("{key}={value}: {}", why.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_path_program_or_endpoint_can_be_set() {
        let endings = [".location", ".path", ".dir", ".dirs", ".directory", ".file", ".cmd", ".endpoint", ".url"];
        let texts = broker::all()
            .iter()
            .filter(|def| matches!(def.kind, super::super::Kind::String | super::super::Kind::List));
        for def in texts.filter(|def| def.name != "console.path" && endings.iter().any(|end| def.name.ends_with(end))) {
            let text = format!("{}=x", def.name);
            assert!(check(&text).unwrap_err().message.contains("single node"), "{text}");
            assert_eq!(parts(&text).at_start, Values::new());
        }
    }

    fn why(text: &str) -> String {
        check(text).unwrap_err().message
    }

    #[test]
    fn node_specific_settings_are_rejected() {
        for key in ["listeners", "log.dirs", "node.id", "ssl.keystore.location", "controller.quorum.voters"] {
            let text = format!("num.partitions=3\n{key}=x");
            assert!(why(&text).contains(&format!("Line 2: {key} belongs to a single node")), "{}", why(&text));
        }
        assert!(why("delegation.token.secret.key=x").contains("secret"));
    }

    #[test]
    fn values_are_validated() {
        assert_eq!(check("num.partitions=3\nzookeeper.session.timeout.ms=18000\n"), Ok(()));
        assert_eq!(why("num.partitions=0"), "Line 1: num.partitions=0: must be at least 1.");
        assert_eq!(why("num.partition=1"), "Line 1: num.partition is not a broker setting, but num.partitions is.");
        assert_eq!(why("a=1"), "Line 1: a is not a broker setting.");
        assert_eq!(why("# nothing"), "The properties set nothing.");
        assert!(why("num.partitions=1\nnum.partitions=2").contains("line 1 and again in line 2"));
        assert!(why(&format!("# {}", "x".repeat(REVISION_BYTES_MAX))).contains("the maximum is"));
    }

    #[test]
    fn a_renamed_setting_applies_under_its_current_names() {
        let text = "log.message.timestamp.difference.max.ms=60000\nlog.message.timestamp.after.max.ms=1";
        let applied = parts(text).dynamic;
        assert_eq!(applied["log.message.timestamp.before.max.ms"], "60000");
        assert_eq!(applied["log.message.timestamp.after.max.ms"], "1");

        let invalid = "log.message.timestamp.difference.max.ms=soon";
        assert!(why(invalid).contains("=soon"));
        assert_eq!(parts(invalid).without_effect, ["log.message.timestamp.difference.max.ms"]);
    }

    #[test]
    fn settings_are_dynamic_where_possible() {
        let parts =
            parts("num.partitions=3\nlog.retention.hours=2\nlog.retention.minutes=1\nnum.io.threads=8\nzookeeper.x=1");
        let map = |pairs: &[(&str, &str)]| -> Values {
            pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect()
        };
        assert_eq!(parts.dynamic, map(&[("log.retention.ms", "60000"), ("num.io.threads", "8")]));
        assert_eq!(parts.at_start, map(&[("num.partitions", "3")]));
        assert_eq!(parts.without_effect, ["num.io.threads", "zookeeper.x"]);
    }
}
