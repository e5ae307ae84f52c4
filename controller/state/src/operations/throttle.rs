//! Replication throttles for operations, in bytes per second; 0 means unlimited. They use Kafka's settings (KIP-73), so
//! Kafka's tools show them.

use std::collections::BTreeSet;

use millrace_metadata::command::{ConfigChange, ConfigOp, ConfigOpKind};
use millrace_metadata::{ConfigResource, NodeId, ResourceKind};

use crate::{Defaults, Draft, configs};

/// Broker settings.
const RATES: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
/// Topic settings that select the throttled replicas.
const REPLICAS: [&str; 2] = ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
const EVERY: &str = "*";
/// The broker setting for moves between log directories.
const MOVES: [&str; 1] = ["replica.alter.log.dirs.io.max.bytes.per.second"];

/// Sets `keys` on one resource, or deletes them if `value` is `None`.
fn change(kind: ResourceKind, name: &str, keys: &[&str], value: Option<&str>) -> ConfigChange {
    let op = if value.is_some() { ConfigOpKind::Set } else { ConfigOpKind::Delete };
    let ops = keys.iter().map(|key| ConfigOp { key: (*key).to_owned(), op, value: value.map(str::to_owned) });
    ConfigChange { resource: ConfigResource::new(kind, name), ops: ops.collect(), replace: false }
}

/// Throttles inbound and outbound replication of these topics' out-of-sync replicas on every broker. `None` removes the
/// throttle.
pub(super) fn topics<'a>(
    draft: &mut Draft,
    names: impl Iterator<Item = &'a str>,
    bytes_per_second: Option<i64>,
    defaults: &Defaults,
) {
    let mut names = names.peekable();
    if names.peek().is_none() {
        return;
    }

    let known: BTreeSet<&str> = names.filter(|topic| draft.image().topic(topic).is_some()).collect();
    if bytes_per_second == Some(0) || known.is_empty() && bytes_per_second.is_some() {
        return;
    }

    let rate = bytes_per_second.map(|rate| rate.to_string());
    let every = bytes_per_second.map(|_| EVERY);
    let topics = known.into_iter().map(|topic| change(ResourceKind::Topic, topic, &REPLICAS, every));
    let brokers = draft.image().brokers();
    let brokers = brokers.map(|broker| change(ResourceKind::Broker, &broker.id.to_string(), &RATES, rate.as_deref()));
    let changes: Vec<ConfigChange> = topics.chain(brokers).collect();

    // Cannot fail: the resources exist and the values are valid.
    drop(configs::alter(draft, &changes, defaults));
}

/// Throttles the broker's moves between log directories. `None` removes the throttle.
pub(super) fn moves(draft: &mut Draft, broker: NodeId, bytes_per_second: Option<i64>, defaults: &Defaults) {
    if bytes_per_second != Some(0) {
        let rate = bytes_per_second.map(|rate| rate.to_string());
        let changes = [change(ResourceKind::Broker, &broker.to_string(), &MOVES, rate.as_deref())];
        drop(configs::alter(draft, &changes, defaults));
    }
}
