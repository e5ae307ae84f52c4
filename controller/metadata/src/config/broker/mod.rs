//! Broker settings, one table per area.

pub mod aws;
pub mod console;
pub mod controller;
pub mod groups;
mod ignored;
pub mod log;
pub mod metrics_quotas;
pub mod millrace;
pub mod network;
pub mod replication;
pub mod schema_registry;
pub mod security;
pub mod tiered_storage;
pub mod transactions;

use std::sync::LazyLock;

pub use self::ignored::{RENAMED, is_ignored};
use super::def::{Check, ConfigDef, Dynamic, Kind, SetBy, Support};

/// A setting that only its node may set.
const fn def(name: &'static str, kind: Kind, default: &'static str, check: Check, doc: &'static str) -> ConfigDef {
    ConfigDef::new(name, kind, default, check, doc)
}

/// A setting that a cluster configuration may set too. It must not name a path, a program or an endpoint.
const fn shared(name: &'static str, kind: Kind, default: &'static str, check: Check, doc: &'static str) -> ConfigDef {
    ConfigDef { set_by: SetBy::Configuration, ..def(name, kind, default, check, doc) }
}

/// Settings that Kafka accepts only dynamically, never from a properties file.
const DYNAMIC_ONLY: &[&str] = &[
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "maintenance.brokers",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

static ALL: LazyLock<Vec<&'static ConfigDef>> = LazyLock::new(|| {
    let tables = [
        aws::TABLE,
        console::TABLE,
        controller::TABLE,
        groups::TABLE,
        log::TABLE,
        network::TABLE,
        metrics_quotas::TABLE,
        millrace::TABLE,
        replication::TABLE,
        schema_registry::TABLE,
        security::TABLE,
        tiered_storage::TABLE,
        transactions::TABLE,
    ];
    let mut all: Vec<&'static ConfigDef> = tables.into_iter().flatten().collect();
    all.sort_by_key(|def| def.name);
    all
});

/// Every broker setting, sorted by name.
pub fn all() -> &'static [&'static ConfigDef] {
    &ALL
}

/// Looks up a broker setting. Strip a listener prefix first with [`base_name`].
pub fn find(name: &str) -> Option<&'static ConfigDef> {
    ALL.binary_search_by(|def| def.name.cmp(name)).ok().map(|i| ALL[i])
}

/// Whether the setting can only be set dynamically.
pub fn dynamic_only(name: &str) -> bool {
    DYNAMIC_ONLY.contains(&name)
}

/// Settings that take a SASL mechanism between the listener prefix and their own name.
const MECHANISM_SETTINGS: &[&str] = &[
    "connections.max.reauth.ms",
    "sasl.jaas.config",
    "sasl.login.callback.handler.class",
    "sasl.login.class",
    "sasl.server.callback.handler.class",
];

/// Splits `listener.name.<listener>.[<mechanism>.]<setting>` into the listener and the overridden setting.
pub fn split_listener_prefix(name: &str) -> Option<(&str, &str)> {
    let (listener, setting) = name.strip_prefix("listener.name.")?.split_once('.')?;
    let oauth = setting.strip_prefix("oauthbearer.").filter(|setting| setting.starts_with("sasl."));
    let after_mechanism = MECHANISM_SETTINGS.iter().find(|s| setting.ends_with(**s)).copied().or(oauth);
    Some((listener, after_mechanism.unwrap_or(setting)))
}

/// The setting that a listener-prefixed name overrides.
pub fn base_name(name: &str) -> Option<&str> {
    split_listener_prefix(name).map(|(_, setting)| setting)
}

/// The names of a setting, including `name`, in order of precedence (`DynamicBrokerConfig.brokerConfigSynonyms`).
pub fn synonyms(name: &str) -> Vec<&str> {
    match name {
        "log.roll.ms" | "log.roll.hours" => vec!["log.roll.ms", "log.roll.hours"],
        "log.roll.jitter.ms" | "log.roll.jitter.hours" => {
            vec!["log.roll.jitter.ms", "log.roll.jitter.hours"]
        }
        "log.flush.interval.ms" => vec!["log.flush.interval.ms", "log.flush.scheduler.interval.ms"],
        "log.retention.ms" | "log.retention.minutes" | "log.retention.hours" => {
            vec!["log.retention.ms", "log.retention.minutes", "log.retention.hours"]
        }
        _ => match base_name(name) {
            Some(base) => vec![name, base],
            None => vec![name],
        },
    }
}

/// Settings of a listener that may be cluster-wide defaults.
const CLUSTER_WIDE_LISTENER_SETTINGS: &[&str] =
    &["max.connection.creation.rate", "max.connections", "num.network.threads"];

/// Returns the reason if a setting cannot be updated dynamically (`DynamicBrokerConfig.validateConfigs`).
pub fn dynamic_update_error(name: &str, per_broker: bool) -> Option<String> {
    let setting = base_name(name);
    let Some(def) = find(setting.unwrap_or(name)) else {
        return Some(format!("{name} is not a broker setting"));
    };

    // Kafka stores any setting of a listener. Ignoring a security setting would leave the listener open.
    if def.dynamic == Dynamic::ReadOnly && (setting.is_none() || controls_access(def)) {
        return Some(format!("{name} cannot be changed while the broker runs; set it in its configuration"));
    }
    if setting.is_none() && describes_store(name) {
        return Some(format!("{name} can be changed only for one listener, with its listener.name. prefix"));
    }

    let may_be_cluster_wide = match setting {
        Some(setting) => CLUSTER_WIDE_LISTENER_SETTINGS.contains(&setting),
        None => def.dynamic == Dynamic::ClusterWide,
    };
    if !per_broker && !may_be_cluster_wide {
        return Some(format!("{name} can be changed only for a specific broker"));
    }
    None
}

fn controls_access(def: &ConfigDef) -> bool {
    let is_security = security::TABLE.iter().any(|known| known.name == def.name)
        || ["allow.everyone.if.no.acl.found", "super.users"].contains(&def.name);
    is_security && (def.support != Support::KnownUnused || def.kind == Kind::Class)
}

/// The settings of key stores and trust stores (`SslConfigs.RECONFIGURABLE_CONFIGS`).
fn describes_store(name: &str) -> bool {
    name.starts_with("ssl.keystore.") || name.starts_with("ssl.truststore.") || name == "ssl.key.password"
}

#[doc(hidden)]
pub use crate::compat::in_config_broker::*;
