//! Whose settings are meant.

use clap::ValueEnum;
use millrace_client::Client;
use millrace_metadata::{ConfigResource, ResourceKind};

use crate::admin::config_hints::meant;
use crate::admin::config_sources::{Setting, settings, subject};
use crate::error::Error;

/// What has settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    Topic,
    Broker,
    /// All brokers; it has no name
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

    /// Takes the name off the words that follow the kind, if it has one.
    ///
    /// # Errors
    /// If the name is missing.
    pub fn split(self, mut words: Vec<String>) -> Result<(ConfigResource, Vec<String>), Error> {
        if self == Kind::Cluster {
            return Ok((self.resource(""), words));
        }
        if words.first().is_none_or(String::is_empty) {
            let (what, remedy) = match self {
                Kind::Broker | Kind::Logger => ("which broker?", "Its id follows; `cluster` means all of them."),
                Kind::Topic | Kind::Group | Kind::Cluster => ("whose settings?", "The name follows after the kind."),
            };
            return Err(Error::usage(what, remedy));
        }
        let name = words.remove(0);
        Ok((self.resource(&name), words))
    }
}

/// The settings with these keys, in the order in which they are asked for.
///
/// # Errors
/// With the first key that means nothing there.
pub async fn chosen(client: &Client, of: &ConfigResource, keys: &[String]) -> Result<Vec<Setting>, Error> {
    let mut found = settings(client, of, keys).await?;
    let mut chosen = Vec::with_capacity(keys.len());
    for key in keys {
        let Some(at) = found.iter().position(|setting| setting.key == *key) else {
            let what = format!("{} has no setting {key}", subject(of));
            // The cluster tells only what is set there.
            let remedy = match of.kind {
                ResourceKind::Broker if of.name.is_empty() => "`millrace config list cluster` shows what is set.",
                ResourceKind::Topic => "`millrace config list topic NAME --all` shows the settings that there are.",
                _ => "`millrace config list --all` with the same name shows the settings that there are.",
            };
            return Err(Error::failed(what, meant(of.kind, key).as_deref().unwrap_or(remedy)));
        };
        chosen.push(found.swap_remove(at));
    }
    Ok(chosen)
}
