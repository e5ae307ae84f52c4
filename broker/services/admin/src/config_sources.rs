//! A resource's settings, with their sources and fallback values.

use millrace_client::{Broker, Client, str_bytes};
use millrace_metadata::config::{ConfigDef, broker, find, group, topic};
use millrace_metadata::{ConfigResource, ResourceKind};
use millrace_wire::extensions::{SettingOrigin, Tagged};
use millrace_wire::messages::DescribeConfigsRequest;
use millrace_wire::messages::describe_configs_request::DescribeConfigsResource;
use millrace_wire::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsSynonym};
use serde::Serialize;

use crate::error::{Error, check};

/// Where a value comes from (`ConfigEntry.ConfigSource`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    DynamicTopicConfig,
    DynamicBrokerConfig,
    DynamicDefaultBrokerConfig,
    StaticBrokerConfig,
    DefaultConfig,
    DynamicBrokerLoggerConfig,
    DynamicClientMetricsConfig,
    DynamicGroupConfig,
    Unknown,
}

impl Source {
    fn from_code(code: i8) -> Source {
        match code {
            1 => Source::DynamicTopicConfig,
            2 => Source::DynamicBrokerConfig,
            3 => Source::DynamicDefaultBrokerConfig,
            4 => Source::StaticBrokerConfig,
            5 => Source::DefaultConfig,
            6 => Source::DynamicBrokerLoggerConfig,
            7 => Source::DynamicClientMetricsConfig,
            8 => Source::DynamicGroupConfig,
            _ => Source::Unknown,
        }
    }

    /// A human-readable name.
    pub fn words(self) -> &'static str {
        match self {
            Source::DynamicTopicConfig => "topic",
            Source::DynamicBrokerConfig => "broker",
            Source::DynamicDefaultBrokerConfig => "cluster",
            Source::StaticBrokerConfig => "server.properties",
            Source::DefaultConfig => "default",
            Source::DynamicBrokerLoggerConfig => "logger",
            Source::DynamicClientMetricsConfig => "client metrics",
            Source::DynamicGroupConfig => "group",
            Source::Unknown => "unknown",
        }
    }

    /// The source of a value set directly on the resource.
    pub fn of(kind: ResourceKind, name: &str) -> Source {
        match kind {
            ResourceKind::Topic => Source::DynamicTopicConfig,
            ResourceKind::Broker if name.is_empty() => Source::DynamicDefaultBrokerConfig,
            ResourceKind::Broker => Source::DynamicBrokerConfig,
            ResourceKind::BrokerLogger => Source::DynamicBrokerLoggerConfig,
            ResourceKind::ClientMetrics => Source::DynamicClientMetricsConfig,
            ResourceKind::Group => Source::DynamicGroupConfig,
        }
    }
}

/// A value under one of a setting's names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Synonym {
    pub key: String,
    /// Null if sensitive.
    pub value: Option<String>,
    pub source: Source,
    /// The file and line, environment variable or revision (`configuration production:3`) that sets it. Null for
    /// dynamic settings and on Apache Kafka.
    pub place: Option<String>,
}

impl Synonym {
    /// A human-readable origin.
    pub fn words(&self) -> &str {
        self.place.as_deref().unwrap_or(self.source.words())
    }
}

#[derive(Debug, Clone)]
pub struct Setting {
    pub key: String,
    /// The effective value; `None` if unset or sensitive.
    pub value: Option<String>,
    pub source: Source,
    pub read_only: bool,
    pub sensitive: bool,
    /// In order of precedence, including the effective value.
    pub synonyms: Vec<Synonym>,
    pub documentation: Option<String>,
}

impl Setting {
    /// The default value.
    pub fn default(&self, kind: ResourceKind) -> Option<String> {
        if self.source == Source::DefaultConfig {
            return self.value.clone();
        }
        let reported = self.synonyms.iter().find(|synonym| synonym.source == Source::DefaultConfig);
        match reported {
            Some(synonym) => self.converted(kind, synonym),
            None => definition(kind, &self.key).and_then(|def| def.default).map(str::to_owned),
        }
    }

    /// The value that would apply without this source.
    pub fn without(&self, kind: ResourceKind, source: Source) -> Option<String> {
        let next = self.synonyms.iter().find(|synonym| synonym.source != source);
        next.map_or_else(|| self.default(kind), |synonym| self.converted(kind, synonym))
    }

    /// Adds the values that a topic inherits from these broker settings, in order of precedence.
    fn inherit(&mut self, of_broker: &[Setting]) {
        let mut names = topic::synonyms(&self.key).iter();
        let set = names.find_map(|(name, _)| of_broker.iter().find(|one| one.key == *name && !one.synonyms.is_empty()));
        self.synonyms.extend(set.into_iter().flat_map(|one| one.synonyms.iter().cloned()));
        if let Some(first) = self.synonyms.first() {
            self.source = first.source;
        }
    }

    /// Converts a broker setting's unit, such as hours, to the topic's milliseconds.
    fn converted(&self, kind: ResourceKind, synonym: &Synonym) -> Option<String> {
        let value = synonym.value.as_deref()?;
        let names = if kind == ResourceKind::Topic { topic::synonyms(&self.key) } else { &[] };
        let unit = names.iter().find(|(name, _)| *name == synonym.key).map_or(topic::Scale::Same, |(_, unit)| *unit);
        Some(topic::scale(value, unit))
    }
}

/// Settings that delete records when lowered, with their defaults. A negative value is unlimited.
const RETENTION: [(&str, &str); 4] = [
    ("retention.ms", "604800000"),
    ("retention.bytes", "-1"),
    ("log.retention.ms", "604800000"),
    ("log.retention.bytes", "-1"),
];

/// Describes the data loss that this change causes, if any.
pub fn loss(key: &str, before: Option<&str>, now: Option<&str>) -> Option<String> {
    let (_, default) = RETENTION.iter().find(|(name, _)| *name == key)?;
    let before = before.unwrap_or(default);
    let now = now.unwrap_or(default);
    let limit =
        |value: &str| Some(value.trim().parse().ok()?).map(|value: i64| if value < 0 { i64::MAX } else { value });
    (limit(now)? < limit(before)?)
        .then(|| format!("{key} becomes {now}, and was {before}: older records are deleted permanently."))
}

/// Looks up the built-in definition. All settings of Kafka 4.4 are known.
pub fn definition(kind: ResourceKind, key: &str) -> Option<&'static ConfigDef> {
    match kind {
        ResourceKind::Topic => find(topic::TABLE, key),
        ResourceKind::Group => find(group::TABLE, key),
        ResourceKind::Broker => broker::find(broker::base_name(key).unwrap_or(key)),
        ResourceKind::BrokerLogger | ResourceKind::ClientMetrics => None,
    }
}

/// Whether the setting may exist. Some resource types have no built-in list.
pub fn may_have(kind: ResourceKind, key: &str) -> bool {
    matches!(kind, ResourceKind::BrokerLogger | ResourceKind::ClientMetrics) || definition(kind, key).is_some()
}

/// The broker that must handle requests for this resource, if any.
///
/// # Errors
/// If that broker is not running.
pub async fn home(client: &Client, kind: ResourceKind, name: &str) -> Result<Option<Broker>, Error> {
    if !matches!(kind, ResourceKind::Broker | ResourceKind::BrokerLogger) || name.is_empty() {
        return Ok(None);
    }
    let found = client.brokers().await?.into_iter().find(|broker| broker.id.to_string() == name);
    let remedy = "Run `millrace broker list` to see the brokers.";
    found.map(Some).ok_or_else(|| Error::failed(format!("no broker {name} is running"), remedy))
}

/// Fetches the named settings of a resource, or all if none is named, sorted.
///
/// # Errors
/// If a name is unknown for the resource.
pub async fn settings(client: &Client, of: &ConfigResource, keys: &[String]) -> Result<Vec<Setting>, Error> {
    let mut found = describe(client, of, keys).await?;
    if of.kind == ResourceKind::Topic {
        trace(client, &mut found).await?;
    }
    Ok(found)
}

/// Traces topic settings to the broker settings they inherit. Brokers report the source only if the highest-precedence
/// synonym is set: with only `log.retention.hours`, they report a default (`ConfigHelper.configSynonyms`).
async fn trace(client: &Client, found: &mut [Setting]) -> Result<(), Error> {
    let is_reported = |setting: &Setting| setting.synonyms.iter().any(|one| one.source != Source::DynamicTopicConfig);
    let unreported =
        found.iter_mut().filter(|setting| topic::synonyms(&setting.key).len() > 1 && !is_reported(setting));
    let unreported: Vec<&mut Setting> = unreported.collect();
    let names = unreported.iter().flat_map(|setting| topic::synonyms(&setting.key));
    let names: Vec<String> = names.map(|(name, _)| (*name).to_owned()).collect();
    let brokers = if names.is_empty() { Vec::new() } else { client.brokers().await? };
    let Some(broker) = brokers.first() else { return Ok(()) };

    let reported =
        match describe(client, &ConfigResource::new(ResourceKind::Broker, broker.id.to_string()), &names).await {
            Ok(reported) => reported,
            // The user may be allowed to describe topics but not brokers.
            Err(Error::Refused { .. }) => return Ok(()),
            Err(error) => return Err(error),
        };

    for setting in unreported {
        setting.inherit(&reported);
    }
    Ok(())
}

async fn describe(client: &Client, of: &ConfigResource, keys: &[String]) -> Result<Vec<Setting>, Error> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(of.kind.code())
        .with_resource_name(str_bytes(&of.name))
        .with_configuration_keys((!keys.is_empty()).then(|| keys.iter().map(|key| str_bytes(key)).collect()));
    let request = DescribeConfigsRequest::default()
        .with_resources(vec![resource])
        .with_include_synonyms(true)
        .with_include_documentation(true);
    let response = match home(client, of.kind, &of.name).await? {
        Some(broker) => client.broker(&broker).send(&request).await?,
        None => client.send(&request).await?,
    };
    let mut found: Vec<Setting> = Vec::new();
    for result in &response.results {
        check(&subject(of), result.error_code, result.error_message.as_deref())?;
        found.extend(result.configs.iter().map(Setting::from));
    }
    found.sort_by(|a, b| a.key.cmp(&b.key));
    Ok(found)
}

/// Names a resource in messages.
pub fn subject(of: &ConfigResource) -> String {
    match of.kind {
        ResourceKind::Topic => format!("topic {}", of.name),
        ResourceKind::Group => format!("group {}", of.name),
        ResourceKind::Broker if of.name.is_empty() => "cluster".to_owned(),
        ResourceKind::Broker => format!("broker {}", of.name),
        ResourceKind::BrokerLogger => format!("loggers of broker {}", of.name),
        ResourceKind::ClientMetrics => format!("client metrics {}", of.name),
    }
}

impl From<&DescribeConfigsResourceResult> for Setting {
    fn from(reported: &DescribeConfigsResourceResult) -> Setting {
        let synonym = |synonym: &DescribeConfigsSynonym| {
            let origin = SettingOrigin::among(&synonym.unknown_tagged_fields).unwrap_or_default();
            Synonym {
                key: synonym.name.to_string(),
                value: synonym.value.as_ref().map(ToString::to_string).or(origin.value),
                source: Source::from_code(synonym.source),
                place: origin.place,
            }
        };

        Setting {
            key: reported.name.to_string(),
            value: reported.value.as_ref().map(ToString::to_string),
            source: Source::from_code(reported.config_source),
            read_only: reported.read_only,
            sensitive: reported.is_sensitive,
            synonyms: reported.synonyms.iter().map(synonym).collect(),
            documentation: reported.documentation.as_ref().map(ToString::to_string).filter(|text| !text.is_empty()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn retention(synonyms: &[(&str, &str, Source)]) -> Setting {
        let synonyms = synonyms.iter().map(|(key, value, source)| Synonym {
            key: (*key).to_owned(),
            value: Some((*value).to_owned()),
            source: *source,
            place: None,
        });
        Setting {
            key: "retention.ms".to_owned(),
            value: Some("5000".to_owned()),
            source: Source::DynamicTopicConfig,
            read_only: false,
            sensitive: false,
            synonyms: synonyms.collect(),
            documentation: None,
        }
    }

    #[test]
    fn topics_inherit_lower_precedence_synonyms() {
        let synonym = |key: &str, value: &str, source| Synonym {
            key: key.to_owned(),
            value: Some(value.to_owned()),
            source,
            place: None,
        };
        let hours = [
            synonym("log.retention.hours", "24", Source::StaticBrokerConfig),
            synonym("log.retention.hours", "168", Source::DefaultConfig),
        ];
        let of_broker = [
            Setting { key: "log.retention.hours".to_owned(), synonyms: hours.to_vec(), ..retention(&[]) },
            Setting { key: "log.retention.ms".to_owned(), ..retention(&[]) },
        ];
        let mut inherited = retention(&[]);
        inherited.inherit(&of_broker);
        assert_eq!((inherited.source, inherited.synonyms.as_slice()), (Source::StaticBrokerConfig, &hours[..]));
        let own = ("retention.ms", "5000", Source::DynamicTopicConfig);
        let mut set = retention(&[own]);
        set.inherit(&of_broker);
        assert_eq!((set.source, set.synonyms.len()), (Source::DynamicTopicConfig, 3));
    }

    #[test]
    fn broker_hours_convert_to_topic_milliseconds() {
        let own = ("retention.ms", "5000", Source::DynamicTopicConfig);
        let setting = retention(&[
            own,
            ("log.retention.hours", "24", Source::StaticBrokerConfig),
            ("log.retention.hours", "168", Source::DefaultConfig),
        ]);
        assert_eq!(setting.default(ResourceKind::Topic).as_deref(), Some("604800000"));
        let without = setting.without(ResourceKind::Topic, Source::DynamicTopicConfig);
        assert_eq!(without.as_deref(), Some("86400000"));
        // Kafka reports no default if the setting has no broker synonym.
        assert_eq!(retention(&[own]).default(ResourceKind::Topic).as_deref(), Some("604800000"));
    }
}
