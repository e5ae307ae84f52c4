//! Builds DescribeConfigs entries with their values, sources and synonyms (`ConfigHelper.scala`).

use std::collections::{BTreeMap, BTreeSet};

use millrace_metadata::config::{
    ConfigDef, Dynamic, Kind, broker, client_metrics, group, hide_url_credentials, list_items, parse_bool, topic,
};

use crate::defaults::fallback;
use crate::dynamic::LiveConfig;
use crate::settings::definition;

/// The source of a value, with Kafka's codes (`DescribeConfigsResponse.ConfigSource`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigSource {
    Topic = 1,
    Broker = 2,
    Cluster = 3,
    Static = 4,
    Default = 5,
    Logger = 6,
    ClientMetrics = 7,
    Group = 8,
}

#[doc(hidden)]
pub use crate::compat::in_describe::*;

/// Kafka treats these as plugin settings of the authorizer: it reports that they are set, but not their values.
const AUTHORIZER_KEYS: [&str; 2] = ["allow.everyone.if.no.acl.found", "super.users"];

/// A value that applies unless one with higher precedence is set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Synonym {
    pub name: String,
    pub value: Option<String>,
    pub origin: ConfigSource,
    /// For a static value: the file and line, variable or flag that set it.
    pub location: Option<String>,
}

impl Synonym {
    fn new(name: &str, value: Option<String>, origin: ConfigSource) -> Synonym {
        Synonym { name: name.to_owned(), value, origin, location: None }
    }
}

/// One setting of a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub name: String,
    /// `None` if unset or sensitive.
    pub value: Option<String>,
    pub origin: ConfigSource,
    pub read_only: bool,
    pub sensitive: bool,
    /// `None` for plugin settings.
    pub kind: Option<Kind>,
    pub doc: Option<&'static str>,
    /// In order of precedence, including the effective value.
    pub synonyms: Vec<Synonym>,
}

/// All settings of a topic that has the overrides `own`.
pub fn topic(config: &LiveConfig, own: &BTreeMap<String, String>) -> Vec<Entry> {
    let shown = |def: &&ConfigDef| !def.internal || own.contains_key(def.name);
    topic::TABLE.iter().filter(shown).map(|def| topic_entry(config, own, def)).collect()
}

fn topic_entry(config: &LiveConfig, own: &BTreeMap<String, String>, def: &'static ConfigDef) -> Entry {
    let names = topic::synonyms(def.name);
    let mut synonyms = names.first().map_or_else(Vec::new, |(preferred, _)| broker_synonyms(config, preferred, false));
    let inherited = || names.iter().find_map(|(name, unit)| Some(topic::scale(&effective(config, name)?, *unit)));
    let value = own.get(def.name).cloned().or_else(inherited).or_else(|| def.default.map(str::to_owned));
    let value = value.map(|v| normalize(def.kind, &v));
    if own.contains_key(def.name) {
        synonyms.insert(0, Synonym::new(def.name, value.clone(), ConfigSource::Topic));
    }
    entry(def, def.name, value, synonyms, false)
}

/// All settings of a group that has the overrides `own`.
pub fn group(config: &LiveConfig, own: &BTreeMap<String, String>) -> Vec<Entry> {
    let describe = |def: &'static ConfigDef| {
        let mut synonyms = group::synonym(def.name).map_or_else(Vec::new, |name| broker_synonyms(config, name, false));
        let inherited = || group::synonym(def.name).and_then(|name| effective_or_default(config, name));
        let value = own.get(def.name).cloned().or_else(inherited).or_else(|| def.default.map(str::to_owned));
        let value = value.map(|v| normalize(def.kind, &v));
        let itself = |origin| Synonym::new(def.name, value.clone(), origin);
        if own.contains_key(def.name) {
            synonyms.insert(0, itself(ConfigSource::Group));
        } else if synonyms.is_empty() {
            synonyms.push(itself(ConfigSource::Default));
        }
        entry(def, def.name, value, synonyms, false)
    };

    group::TABLE.iter().filter(|def| !def.internal || own.contains_key(def.name)).map(describe).collect()
}

/// All settings of a client metrics subscription that has the values `own`.
pub fn client_metrics(own: &BTreeMap<String, String>) -> Vec<Entry> {
    let describe = |def: &'static ConfigDef| {
        let value = own.get(def.name).map(String::as_str).or(def.default).map(|value| normalize(def.kind, value));
        let itself = own.get(def.name).map(|_| Synonym::new(def.name, value.clone(), ConfigSource::ClientMetrics));
        entry(def, def.name, value, itself.into_iter().collect(), false)
    };
    client_metrics::TABLE.iter().map(describe).collect()
}

/// All settings of this broker, including plugin settings.
pub fn broker(config: &LiveConfig) -> Vec<Entry> {
    let mut entries: Vec<Entry> = broker::all()
        .iter()
        .filter(|def| !def.internal && (!broker::dynamic_only(def.name) || effective(config, def.name).is_some()))
        .map(|def| {
            let value = effective_or_default(config, def.name).map(|v| normalize(def.kind, &v));
            let synonyms = broker_synonyms(config, def.name, def.sensitive());
            entry(def, def.name, value, synonyms, def.dynamic == Dynamic::ReadOnly)
        })
        .collect();

    let own = config.settings().iter().map(|(key, _)| key.to_owned());
    let dynamic = config.broker_values().into_keys().chain(config.cluster_values().into_keys());
    let is_authorizer_key = |key: &str| AUTHORIZER_KEYS.contains(&key);
    let is_other = |key: &String| broker::find(key).is_none() || is_authorizer_key(key);
    let others: BTreeSet<String> = own.chain(dynamic).filter(is_other).collect();

    for key in &others {
        let def = definition(key).filter(|_| !is_authorizer_key(key));
        let hide = !is_authorizer_key(key) && def.is_none_or(|def| def.sensitive());
        let synonyms = broker_synonyms(config, key, hide);
        entries.push(match def {
            Some(def) => {
                let value = effective(config, key).map(|value| normalize(def.kind, &value));
                entry(def, key, value, synonyms, broker::dynamic_update_error(key, true).is_some())
            }
            None => plugin_entry(key, synonyms),
        });
    }

    entries
}

/// The cluster-wide dynamic defaults.
pub fn cluster(config: &LiveConfig) -> Vec<Entry> {
    let describe = |(key, value): (String, String)| {
        let Some(def) = definition(&key) else {
            return plugin_entry(&key, Vec::new());
        };
        let mut synonyms = broker_synonyms(config, &key, def.sensitive());
        synonyms.retain(|s| s.origin == ConfigSource::Cluster);
        entry(def, &key, Some(value), synonyms, def.dynamic == Dynamic::ReadOnly)
    };
    config.cluster_values().into_iter().map(describe).collect()
}

fn entry(def: &ConfigDef, name: &str, value: Option<String>, synonyms: Vec<Synonym>, read_only: bool) -> Entry {
    Entry {
        name: name.to_owned(),
        value: value.filter(|_| !def.sensitive()).map(|value| def.display(&value).into_owned()),
        origin: synonyms.first().map_or(ConfigSource::Default, |s| s.origin),
        read_only,
        sensitive: def.sensitive(),
        kind: Some(def.kind),
        doc: Some(def.doc),
        synonyms,
    }
}

/// Hides the value, because an unknown setting may be a secret.
fn plugin_entry(name: &str, synonyms: Vec<Synonym>) -> Entry {
    Entry {
        name: name.to_owned(),
        value: None,
        origin: synonyms.first().map_or(ConfigSource::Static, |s| s.origin),
        read_only: true,
        sensitive: true,
        kind: None,
        doc: None,
        synonyms,
    }
}

/// All values of a broker setting and its synonyms, in order of precedence. Like Kafka, omits those that precede the
/// setting's own name.
fn broker_synonyms(config: &LiveConfig, name: &str, hide: bool) -> Vec<Synonym> {
    let names = broker::synonyms(name);
    let unset = |key: &str| fallback(key, &|key| effective(config, key)).value;
    let own = |key: &str| config.settings().explicit(key).map(|set| set.value.clone());
    type Layer<'a> = (&'a dyn Fn(&str) -> Option<String>, ConfigSource);

    let layers: [Layer<'_>; 4] = [
        (&|key| config.broker_value(key), ConfigSource::Broker),
        (&|key| config.cluster_value(key), ConfigSource::Cluster),
        (&own, ConfigSource::Static),
        (&unset, ConfigSource::Default),
    ];

    let mut found = Vec::new();
    for (value, origin) in layers {
        for name in &names {
            if let Some(value) = value(name) {
                let mut synonym =
                    Synonym::new(name, (!hide).then(|| hide_url_credentials(&value).into_owned()), origin);
                if origin == ConfigSource::Static {
                    synonym.location = config.settings().explicit(name).map(|set| set.source.to_string());
                }
                found.push(synonym);
            }
        }
    }

    let first = found.iter().position(|s| s.name == name).unwrap_or(found.len());
    found.split_off(first)
}

/// The explicit value with the highest precedence, ignoring synonyms.
fn effective(config: &LiveConfig, key: &str) -> Option<String> {
    let own = || config.settings().explicit(key).map(|set| set.value.clone());
    config.broker_value(key).or_else(|| config.cluster_value(key)).or_else(own)
}

fn effective_or_default(config: &LiveConfig, key: &str) -> Option<String> {
    effective(config, key).or_else(|| fallback(key, &|key| effective(config, key)).value)
}

/// Formats a value as Kafka does after parsing it (`ConfigDef.convertToString`).
fn normalize(kind: Kind, value: &str) -> String {
    let value = value.trim();
    match kind {
        Kind::Bool => parse_bool(value).map_or_else(|| value.to_owned(), |b| b.to_string()),
        Kind::Int | Kind::Short | Kind::Long => {
            value.parse::<i64>().map_or_else(|_| value.to_owned(), |n| n.to_string())
        }
        Kind::List => list_items(value).join(","),
        Kind::Double | Kind::String | Kind::Class | Kind::Password => value.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use millrace_metadata::{ConfigResource, Image, Record, ResourceKind};

    use super::*;
    use crate::Settings;

    fn live(overrides: &[&str], dynamic: &[(&str, &str, &str)]) -> LiveConfig {
        let overrides: Vec<String> = overrides.iter().map(|s| (*s).to_owned()).collect();
        let live = LiveConfig::new(Settings::load(None, std::iter::empty(), &overrides).unwrap()).unwrap();
        let mut image = Image::default();
        for (broker, key, value) in dynamic {
            let resource = ConfigResource::new(ResourceKind::Broker, *broker);
            image.apply(&Record::config(resource, *key, Some((*value).to_owned())));
        }
        live.update(&image);
        live
    }

    fn get(entries: Vec<Entry>, name: &str) -> Entry {
        entries.into_iter().find(|e| e.name == name).unwrap()
    }

    fn synonyms_of(entry: &Entry) -> Vec<(&str, Option<&str>, ConfigSource)> {
        entry.synonyms.iter().map(|s| (s.name.as_str(), s.value.as_deref(), s.origin)).collect()
    }

    /// The expected values are Kafka 4.3.1's response for the same settings.
    #[test]
    fn topic_entries_follow_kafkas_order() {
        let live = live(
            &["log.retention.hours=24", "message.max.bytes=2000000"],
            &[
                ("", "log.retention.ms", "700000"),
                ("1", "log.segment.bytes", "2000000"),
                ("", "log.segment.bytes", "3000000"),
            ],
        );
        let own = BTreeMap::from([("retention.ms".to_owned(), "5000".to_owned())]);
        let entries = topic(&live, &own);
        let retention = get(entries.clone(), "retention.ms");
        assert_eq!(retention.value.as_deref(), Some("5000"));
        assert_eq!(
            synonyms_of(&retention),
            [
                ("retention.ms", Some("5000"), ConfigSource::Topic),
                ("log.retention.ms", Some("700000"), ConfigSource::Cluster),
                ("log.retention.hours", Some("24"), ConfigSource::Static),
                ("log.retention.hours", Some("168"), ConfigSource::Default),
            ]
        );
        let segment = get(entries.clone(), "segment.bytes");
        assert_eq!((segment.value.as_deref(), segment.origin), (Some("2000000"), ConfigSource::Broker));
        let jitter = get(entries.clone(), "segment.jitter.ms");
        assert_eq!(
            (jitter.value.as_deref(), jitter.origin, jitter.synonyms.len()),
            (Some("0"), ConfigSource::Default, 0)
        );
        let size = get(entries.clone(), "max.message.bytes");
        assert_eq!(
            (size.value.as_deref(), size.origin, size.read_only),
            (Some("2000000"), ConfigSource::Static, false)
        );
        assert!(!entries.iter().any(|e| e.name == "internal.segment.bytes"));
    }

    #[test]
    fn topic_inherits_retention_in_hours() {
        let live = live(&["log.retention.hours=24"], &[]);
        assert_eq!(get(topic(&live, &BTreeMap::new()), "retention.ms").value.as_deref(), Some("86400000"));
    }

    #[test]
    fn broker_entries_hide_secrets() {
        let live = live(&["ssl.key.password=abc", "confluent.key=x", "super.users=User:admin"], &[]);
        let entries = broker(&live);
        let users = get(entries.clone(), "super.users");
        assert_eq!((users.value.as_deref(), users.sensitive), (None, true));
        // DescribeConfigs returns the value in a tagged field and leaves Kafka's field empty.
        let synonym = &users.synonyms[0];
        assert_eq!((synonym.value.as_deref(), synonym.location.as_deref()), (Some("User:admin"), Some("--override")));
        assert!(!entries.iter().any(|e| e.name == "allow.everyone.if.no.acl.found"), "it is not set");
        let secret = get(entries.clone(), "ssl.key.password");
        assert_eq!((secret.value.as_deref(), secret.sensitive), (None, true));
        assert_eq!(synonyms_of(&secret), [("ssl.key.password", None, ConfigSource::Static)]);
        let plugin = get(entries.clone(), "confluent.key");
        assert_eq!(
            (plugin.value.as_deref(), plugin.sensitive, plugin.read_only, plugin.kind),
            (None, true, true, None)
        );
        let null = get(entries.clone(), "log.roll.ms");
        assert_eq!((null.value.as_deref(), null.read_only, null.synonyms.len()), (None, false, 0));
        assert!(!entries.iter().any(|e| e.name == "leader.replication.throttled.rate"));
    }

    #[test]
    fn cluster_entries_list_only_explicit_values() {
        let live = live(&[], &[("", "log.retention.ms", "700000"), ("1", "log.retention.ms", "1")]);
        let entries = cluster(&live);
        assert_eq!(entries.len(), 1);
        assert_eq!(synonyms_of(&entries[0]), [("log.retention.ms", Some("700000"), ConfigSource::Cluster)]);
    }

    #[test]
    fn group_entries() {
        let live = live(&[], &[]);
        let own = BTreeMap::from([("consumer.session.timeout.ms".to_owned(), "50000".to_owned())]);
        let entries = group(&live, &own);
        assert_eq!(
            synonyms_of(&get(entries.clone(), "consumer.session.timeout.ms")),
            [
                ("consumer.session.timeout.ms", Some("50000"), ConfigSource::Group),
                ("group.consumer.session.timeout.ms", Some("45000"), ConfigSource::Default),
            ]
        );
        assert_eq!(
            synonyms_of(&get(entries, "share.isolation.level")),
            [("share.isolation.level", Some("read_uncommitted"), ConfigSource::Default),]
        );
    }
}
