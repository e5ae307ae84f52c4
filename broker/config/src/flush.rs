//! Settings that force data to the disk from time to time. With `flush.policy=sync` every answer waits for the disk,
//! which is more than any of them asks for. With `flush.policy=os` nothing is forced, so that they are refused there.

use millrace_metadata::{Image, ResourceKind};

use crate::broker_config::FlushPolicy;

/// Those of the broker; its topics' defaults.
pub const OF_BROKER: [&str; 3] =
    ["log.flush.interval.messages", "log.flush.interval.ms", "log.flush.scheduler.interval.ms"];
const OF_TOPIC: [&str; 2] = ["flush.messages", "flush.ms"];

/// Refuses a value that would have to force data to the disk and does not.
pub fn check(policy: FlushPolicy, key: &str, value: &str) -> Result<(), String> {
    let never = value.trim().parse() == Ok(i64::MAX);
    let forces = OF_BROKER.contains(&key) || OF_TOPIC.contains(&key);
    if policy == FlushPolicy::Sync || never || !forces {
        return Ok(());
    }
    Err(format!(
        "{key}={value}: with flush.policy=os nothing is forced to the disk; remove {key}, or flush.policy, without which every write is on the disk before it is acknowledged"
    ))
}

/// Names the topics that were made under another policy and ask for what this one does not do.
pub fn overruled(policy: FlushPolicy, image: &Image) -> Option<String> {
    const NAMED: usize = 5;
    let asks = |(key, value): (&String, &String)| check(policy, key, value).is_err();
    let topics = image.configs().filter(|(resource, _)| resource.kind == ResourceKind::Topic);
    let asking: Vec<&str> =
        topics.filter(|(_, configs)| configs.iter().any(asks)).map(|(resource, _)| resource.name.as_str()).collect();
    let named = asking[..asking.len().min(NAMED)].join(", ");
    match asking.len() {
        0 => None,
        few if few <= NAMED => Some(named),
        many => Some(format!("{named} and {} more", many - NAMED)),
    }
}
