//! Every topic, broker and group setting of Kafka 4.4. One table per resource type
//! drives validation, DescribeConfigs, startup checks and documentation.

pub mod broker;
pub mod check;
pub mod client_metrics;
pub mod def;
pub mod group;
pub mod properties;
mod remote_config;
pub mod revision;
mod schema_validation;
pub mod topic;
pub mod topic_config;
mod url_credentials;

pub use check::{Invalid, MAX_VALUE_CHARS, check_support, check_value, list_items, parse_bool};
pub use def::{Check, ConfigDef, Dynamic, Importance, Kind, SetBy, Support};
pub use remote_config::{RemoteConfig, Retention};
pub use schema_validation::{SchemaRule, SchemaValidation, SubjectStrategy};
pub use topic_config::{BrokerDefaults, CleanupPolicy, CompressionType, TimestampType, TopicConfig, check_consistency};
pub use url_credentials::hide_url_credentials;

use crate::error::{ApiError, ErrorCode};

/// Setting names and their values.
pub type ConfigMap = std::collections::BTreeMap<String, String>;

/// Finds a setting in a table that is sorted by name.
pub fn find(table: &'static [ConfigDef], name: &str) -> Option<&'static ConfigDef> {
    table.binary_search_by(|def| def.name.cmp(name)).ok().map(|i| &table[i])
}

/// Suggests the setting that a misspelled name probably means.
pub fn nearest(candidates: impl IntoIterator<Item = &'static ConfigDef>, name: &str) -> Option<&'static ConfigDef> {
    /// Minimum Jaro-Winkler similarity.
    const MIN_SIMILARITY: f64 = 0.8;
    /// Longer names resemble no setting and are slow to compare.
    const MAX_NAME_BYTES: usize = 200;
    if name.len() > MAX_NAME_BYTES {
        return None;
    }
    let scored = candidates.into_iter().map(|def| (strsim::jaro_winkler(name, def.name), def));
    scored.filter(|(score, _)| *score >= MIN_SIMILARITY).max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, def)| def)
}

/// Validates the name, type, range and support of one topic setting. Fails with `InvalidConfig`.
pub fn validate_topic(_topic: &str, key: &str, value: &str) -> Result<(), ApiError> {
    let Some(def) = find(topic::TABLE, key) else {
        return Err(ApiError::new(ErrorCode::InvalidConfig, format!("Unknown topic config name: {key}")));
    };
    check(def, value, true).map_err(|why| invalid(key, value, &why))
}

/// Validates one group setting, except for the broker's [`group::bounds`]. Fails with `InvalidConfig`.
pub fn validate_group(key: &str, value: &str) -> Result<(), ApiError> {
    let Some(def) = find(group::TABLE, key) else {
        return Err(ApiError::new(ErrorCode::InvalidConfig, format!("Unknown group config name: {key}")));
    };
    if key == "errors.deadletterqueue.topic.name" && value.trim().starts_with("__") {
        return Err(invalid(key, value, &Invalid("must not start with __".to_owned())));
    }
    check(def, value, true).map_err(|why| invalid(key, value, &why))
}

/// Validates one setting of a client metrics subscription, except for the syntax of its regular expressions.
pub fn validate_client_metrics(key: &str, value: &str) -> Result<(), ApiError> {
    let Some(def) = find(client_metrics::TABLE, key) else {
        return Err(ApiError::new(ErrorCode::InvalidRequest, format!("Unknown client metrics configuration: {key}")));
    };
    let is_out_of_range = key == client_metrics::INTERVAL && value.trim().parse::<i32>().is_ok();
    let code = if is_out_of_range { ErrorCode::InvalidRequest } else { ErrorCode::InvalidConfig };
    check(def, value, true).map_err(|why| ApiError { code, ..invalid(key, value, &why) })?;
    if key == client_metrics::MATCH && client_metrics::conditions(value).is_none() {
        let why = format!("each item must be SELECTOR=REGEX, with one of {}", client_metrics::SELECTORS.join(", "));
        return Err(invalid(key, value, &Invalid(why)));
    }
    Ok(())
}

/// Validates a per-broker or cluster-wide dynamic update. Fails with `InvalidRequest`, as Kafka does (KAFKA-13609).
pub fn validate_broker(key: &str, value: &str, one_broker: bool) -> Result<(), ApiError> {
    if let Some(why) = broker::dynamic_update_error(key, one_broker) {
        return Err(ApiError::new(ErrorCode::InvalidRequest, why));
    }
    let Some(def) = broker::find(broker::base_name(key).unwrap_or(key)) else {
        return Ok(());
    };
    check(def, value, true).map_err(|why| {
        let error = invalid(key, &def.display(value), &why);
        ApiError::new(ErrorCode::InvalidRequest, error.message)
    })
}

/// Validates the length, type and range of a value and, if `require_support` is set, that Millrace supports it.
pub fn check(def: &ConfigDef, value: &str, require_support: bool) -> Result<(), Invalid> {
    if value.chars().count() > MAX_VALUE_CHARS {
        return Err(Invalid(format!("longer than {MAX_VALUE_CHARS} characters")));
    }
    check_value(def, value)?;
    if require_support { check_support(def, value) } else { Ok(()) }
}

fn invalid(key: &str, value: &str, why: &Invalid) -> ApiError {
    const MAX_ECHOED_CHARS: usize = 80;
    let echoed: String = value.chars().take(MAX_ECHOED_CHARS).collect();
    ApiError::new(ErrorCode::InvalidConfig, format!("Invalid value {echoed} for configuration {key}: {}", why.0))
}

#[doc(hidden)]
pub use crate::compat::in_config::*;

#[cfg(test)]
mod tests {
    use super::*;

    fn tables() -> Vec<&'static ConfigDef> {
        topic::TABLE.iter().chain(group::TABLE).chain(broker::all().iter().copied()).collect()
    }

    #[test]
    fn tables_are_sorted_without_duplicates() {
        for names in [
            topic::TABLE.iter().map(|d| d.name).collect::<Vec<_>>(),
            group::TABLE.iter().map(|d| d.name).collect(),
            broker::all().iter().map(|d| d.name).collect(),
        ] {
            assert!(names.windows(2).all(|w| w[0] < w[1]), "{names:?}");
        }
    }

    #[test]
    fn defaults_pass_their_own_checks() {
        for def in tables() {
            if let Some(default) = def.default {
                assert_eq!(check(def, default, true), Ok(()), "{} = {default:?}", def.name);
            }
        }
    }

    #[test]
    fn every_setting_is_documented() {
        for def in tables() {
            assert!(def.doc.ends_with('.'), "{}", def.name);
        }
    }

    #[test]
    fn synonyms_exist() {
        for def in topic::TABLE {
            for (key, _) in topic::synonyms(def.name) {
                assert!(broker::find(key).is_some(), "{key}");
            }
        }
        for def in group::TABLE {
            let bounds = group::bounds(def.name);
            for key in [group::synonym(def.name), bounds.0, bounds.1].into_iter().flatten() {
                assert!(broker::find(key).is_some(), "{key}");
            }
        }
    }

    #[test]
    fn topic_defaults_agree_with_broker_defaults() {
        let from_table = BrokerDefaults::from_broker(|key| broker::find(key)?.default.map(str::to_owned));
        assert_eq!(from_table, BrokerDefaults::default());
        let own = TopicConfig::resolve(
            topic::TABLE.iter().filter_map(|d| Some((d.name, d.default?))),
            &BrokerDefaults::default(),
        );
        assert_eq!(own, TopicConfig::default());
    }

    #[test]
    fn validation_follows_kafka() {
        let ok = |key, value| assert_eq!(validate_topic("t", key, value), Ok(()), "{key}={value}");
        let bad = |key, value| {
            let error = validate_topic("t", key, value).unwrap_err();
            assert_eq!(error.code, ErrorCode::InvalidConfig, "{key}={value}");
        };
        ok("cleanup.policy", "");
        ok("cleanup.policy", "delete");
        ok("cleanup.policy", "compact");
        bad("cleanup.policy", "delete,delete");
        ok("delete.retention.ms", "900");
        ok("local.retention.ms", "60000");
        ok("remote.storage.enable", "true");
        bad("errors.deadletterqueue.group.enable", "yes");
        ok("retention.ms", " -1 ");
        bad("retention.ms", "-2");
        bad("retention.ms", "1h");
        bad("max.message.bytes", "2147483648");
        ok("compression.gzip.level", "-1");
        bad("compression.gzip.level", "0");
        ok("unclean.leader.election.enable", "TRUE");
        bad("unclean.leader.election.enable", "yes");
        ok("leader.replication.throttled.replicas", "0:1,1:2");
        ok("leader.replication.throttled.replicas", "*");
        bad("leader.replication.throttled.replicas", "*,0:1");
        bad("min.cleanable.dirty.ratio", "1.5");
        bad("nonsense", "1");
        assert_eq!(validate_topic("__consumer_offsets", "cleanup.policy", "compact"), Ok(()));
    }

    #[test]
    fn group_values() {
        for good in ["latest", "earliest", "by_duration:PT1H30M", "by_duration:P2DT0.5S", "by_duration:P1D"] {
            assert_eq!(validate_group("share.auto.offset.reset", good), Ok(()), "{good}");
        }
        for bad in ["", "none", "by_duration:", "by_duration:1h", "by_duration:P", "by_duration:PT", "by_duration:PT1"]
        {
            assert!(validate_group("share.auto.offset.reset", bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn dynamic_changes() {
        assert_eq!(validate_broker("log.retention.ms", "1000", false), Ok(()));
        assert!(validate_broker("num.partitions", "3", true).is_err());
        assert_eq!(validate_broker("listener.name.a.ssl.keystore.location", "x", true), Ok(()));
        assert!(validate_broker("listener.name.a.ssl.keystore.location", "x", false).is_err());
        assert!(validate_broker("listener.name.a.ssl.client.auth", "x", true).is_err());
        assert_eq!(validate_broker("listener.name.a.max.connections", "1", false), Ok(()));
        assert!(validate_broker("no.such.setting", "x", true).is_err());
    }

    #[test]
    fn topic_overrides_take_precedence() {
        let broker = BrokerDefaults::from_broker(|key| match key {
            "log.retention.minutes" => Some("2".to_owned()),
            "message.max.bytes" => Some("77".to_owned()),
            _ => None,
        });
        let config = TopicConfig::resolve([("max.message.bytes", "99")], &broker);
        assert_eq!((config.retention_ms, config.max_message_bytes), (120_000, 99));
    }
}
