//! Kafka's periodic flush settings. `flush.policy=sync` satisfies all of them, because every acknowledgement waits for
//! fsync. `flush.policy=os` never calls fsync, so it rejects them.

use millrace_metadata::{Image, ResourceKind};

use crate::broker_config::FlushPolicy;

#[doc(hidden)]
pub use crate::compat::in_flush::*;

/// Broker-level defaults for topics.
pub const BROKER_KEYS: [&str; 3] =
    ["log.flush.interval.messages", "log.flush.interval.ms", "log.flush.scheduler.interval.ms"];
const TOPIC_KEYS: [&str; 2] = ["flush.messages", "flush.ms"];

/// Rejects a value that requires flushes which the policy does not perform.
pub fn check(policy: FlushPolicy, key: &str, value: &str) -> Result<(), String> {
    let never = value.trim().parse() == Ok(i64::MAX);
    let forces = BROKER_KEYS.contains(&key) || TOPIC_KEYS.contains(&key);
    if policy == FlushPolicy::Sync || never || !forces {
        return Ok(());
    }
    Err(format!(
        "{key}={value}: flush.policy=os never flushes; remove {key}, or remove flush.policy to flush every write before it is acknowledged"
    ))
}

/// Lists the topics whose flush settings, accepted under another policy, this policy ignores.
pub fn topics_with_ignored_settings(policy: FlushPolicy, image: &Image) -> Option<String> {
    const MAX_LISTED: usize = 5;
    let is_ignored = |(key, value): (&String, &String)| check(policy, key, value).is_err();
    let topics = image.configs_of(ResourceKind::Topic);
    let affected: Vec<&str> = topics
        .filter(|(_, configs)| configs.iter().any(is_ignored))
        .map(|(resource, _)| resource.name.as_str())
        .collect();
    let listed = affected[..affected.len().min(MAX_LISTED)].join(", ");
    match affected.len() {
        0 => None,
        few if few <= MAX_LISTED => Some(listed),
        many => Some(format!("{listed} and {} more", many - MAX_LISTED)),
    }
}
