//! Selects the resource of a `config` subcommand.

use clap::ValueEnum;
use millrace_client::Client;
use millrace_metadata::config::topic::{self, Scale};
use millrace_metadata::{ConfigResource, ResourceKind};

use crate::admin::config_hints::suggestion;
use crate::admin::config_sources::{Setting, settings, subject};
use crate::error::Error;

/// The resource type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    Topic,
    Broker,
    /// Defaults for all brokers; takes no name
    Cluster,
    Group,
    /// The loggers of a broker
    Logger,
}

impl Kind {
    pub fn resource(self, name: &str) -> ConfigResource {
        let kind = match self {
            Kind::Topic => ResourceKind::Topic,
            Kind::Broker | Kind::Cluster => ResourceKind::Broker,
            Kind::Group => ResourceKind::Group,
            Kind::Logger => ResourceKind::BrokerLogger,
        };
        ConfigResource::new(kind, name)
    }

    /// Splits the resource name, if this type has one, from the remaining arguments.
    ///
    /// # Errors
    /// If the name is missing.
    pub fn split(self, mut words: Vec<String>) -> Result<(ConfigResource, Vec<String>), Error> {
        if self == Kind::Cluster {
            return Ok((self.resource(""), words));
        }

        if words.first().is_none_or(String::is_empty) {
            let (what, remedy) = match self {
                Kind::Broker | Kind::Logger => {
                    ("which broker?", "Give the broker ID, or use `cluster` for all brokers.")
                }
                Kind::Topic | Kind::Group | Kind::Cluster => {
                    ("no resource name given", "Give the name after the resource type.")
                }
            };
            return Err(Error::usage(what, remedy));
        }

        let name = words.remove(0);
        Ok((self.resource(&name), words))
    }
}

/// Fetches these settings in the requested order.
///
/// # Errors
/// For the first unknown key.
pub async fn chosen(client: &Client, of: &ConfigResource, keys: &[String]) -> Result<Vec<Setting>, Error> {
    let mut found = settings(client, of, keys).await?;
    let mut chosen = Vec::with_capacity(keys.len());
    for key in keys {
        let is_cluster = of.kind == ResourceKind::Broker && of.name.is_empty();
        if is_cluster && !found.iter().any(|setting| setting.key == *key) {
            found.extend(shared_by_brokers(client, key).await?);
        }

        let Some(at) = found.iter().position(|setting| setting.key == *key) else {
            let what = format!("{} has no setting {key}", subject(of));
            let remedy = match of.kind {
                ResourceKind::Broker => "Run `millrace config list broker ID --all` to see all settings.",
                ResourceKind::Topic => "Run `millrace config list topic NAME --all` to see all settings.",
                _ => "Run `millrace config list --all` on the same resource to see all settings.",
            };
            return Err(Error::failed(what, suggestion(of.kind, key).as_deref().unwrap_or(remedy)));
        };

        chosen.push(found.swap_remove(at));
    }

    Ok(chosen)
}

/// The value that applies on all brokers. The cluster resource itself reports only its overrides.
///
/// # Errors
/// If brokers have different values.
async fn shared_by_brokers(client: &Client, key: &str) -> Result<Option<Setting>, Error> {
    // An unset `log.retention.ms` falls back to the minutes, and then to the hours.
    let mut synonyms = topic::TABLE.iter().map(|def| topic::synonyms(def.name));
    let alone = [(key, Scale::Same)];
    let chain = synonyms.find(|chain| chain.first().is_some_and(|(name, _)| *name == key)).unwrap_or(&alone);
    let names: Vec<_> = chain.iter().map(|(name, _)| (*name).to_owned()).collect();
    let mut shared: Option<(i32, Setting)> = None;

    for broker in client.brokers().await? {
        let found = settings(client, &Kind::Broker.resource(&broker.id.to_string()), &names).await?;
        let named = |name: &str| found.iter().find(|setting| setting.key == name);
        let Some(mut setting) = named(key).cloned() else { return Ok(None) };

        let set = chain.iter().find_map(|(name, scale)| Some((named(name).filter(|one| one.value.is_some())?, *scale)));
        if let Some((set, scale)) = set {
            setting.value = set.value.as_deref().map(|value| topic::scale(value, scale));
            setting.source = set.source;
            setting.synonyms = set.synonyms.clone();
        }

        let (first, expected) = shared.get_or_insert_with(|| (broker.id, setting.clone()));
        if expected.value != setting.value {
            let what = format!("brokers {first} and {} have different values for {key}", broker.id);
            return Err(Error::failed(what, format!("Run `millrace config get broker ID {key}` for each broker.")));
        }
    }

    Ok(shared.map(|(_, setting)| setting))
}
