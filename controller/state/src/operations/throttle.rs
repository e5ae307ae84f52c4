//! Replication throttles for operations, in bytes per second; 0 means unlimited. They use Kafka's settings (KIP-73), so
//! Kafka's tools show them.

use std::collections::BTreeSet;

use millrace_metadata::command::{ConfigChange, ConfigOp, ConfigOpKind};
use millrace_metadata::{ConfigResource, Image, NodeId, ResourceKind};

use crate::{Defaults, Draft, configs};

/// Broker settings.
const RATES: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
/// Topic settings that select the throttled replicas.
const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";
/// The broker setting for moves between log directories.
const MOVES: [&str; 1] = ["replica.alter.log.dirs.io.max.bytes.per.second"];

/// Sets `keys` on one resource, or deletes them if `value` is `None`.
fn change(kind: ResourceKind, name: &str, keys: &[&str], value: Option<&str>) -> ConfigChange {
    let ops = keys.iter().map(|key| op(key, value)).collect();
    ConfigChange { resource: ConfigResource::new(kind, name), ops, replace: false }
}

fn op(key: &str, value: Option<&str>) -> ConfigOp {
    let op = if value.is_some() { ConfigOpKind::Set } else { ConfigOpKind::Delete };
    ConfigOp { key: key.to_owned(), op, value: value.map(str::to_owned) }
}

/// Throttles the reassignments of these topics on every broker. `None` removes the throttle.
pub(super) fn topics<'a>(
    draft: &mut Draft,
    names: impl Iterator<Item = &'a str>,
    bytes_per_second: Option<i64>,
    defaults: &Defaults,
) {
    let mut names = names.peekable();
    if names.peek().is_some() && bytes_per_second != Some(0) {
        replicas(draft, names, bytes_per_second.is_some(), defaults);
        rates(draft, bytes_per_second, |_| true, defaults);
    }
}

/// Sets or deletes the rates of each broker. `replaces` gets a rate's present value, and decides whether it changes.
pub(super) fn rates(
    draft: &mut Draft,
    bytes_per_second: Option<i64>,
    replaces: impl Fn(Option<&str>) -> bool,
    defaults: &Defaults,
) {
    let rate = bytes_per_second.map(|rate| rate.to_string());
    let mut changes = Vec::new();
    for broker in draft.image().brokers() {
        let name = broker.id.to_string();
        let resource = ConfigResource::new(ResourceKind::Broker, &name);
        let keys: Vec<&str> = RATES.into_iter().filter(|key| replaces(value(draft.image(), &resource, key))).collect();
        changes.push(change(ResourceKind::Broker, &name, &keys, rate.as_deref()));
    }

    // Cannot fail: the resources exist and the values are valid.
    drop(configs::alter(draft, &changes, defaults));
}

/// Lists the partitions of these topics that are being reassigned as throttled, or none if `is_throttled` is false. The
/// other partitions stay unthrottled, so that a restarted broker can catch up.
pub(super) fn replicas<'a>(
    draft: &mut Draft,
    names: impl Iterator<Item = &'a str>,
    is_throttled: bool,
    defaults: &Defaults,
) {
    let image = draft.image();
    let names: BTreeSet<&str> = names.collect();
    let mut changes = Vec::new();
    for topic in names.into_iter().filter_map(|name| image.topic(name)) {
        let moving = topic.partitions.iter().enumerate().filter(|(_, p)| is_throttled && !p.adding.is_empty());
        let leaders = replica_list(moving.clone().map(|(index, p)| (index, &p.replicas[..])));
        let followers = replica_list(moving.map(|(index, p)| (index, &p.adding[..])));

        let resource = ConfigResource::new(ResourceKind::Topic, &*topic.name);
        let lists = [(LEADER_REPLICAS, leaders), (FOLLOWER_REPLICAS, followers)];
        if lists.iter().any(|(key, list)| value(image, &resource, key) != list.as_deref()) {
            let ops = lists.iter().map(|(key, list)| op(key, list.as_deref())).collect();
            changes.push(ConfigChange { resource, ops, replace: false });
        }
    }

    drop(configs::alter(draft, &changes, defaults));
}

/// Such as `0:1,0:2,3:1`. `None` if it is empty.
fn replica_list<'a>(partitions: impl Iterator<Item = (usize, &'a [NodeId])>) -> Option<String> {
    let entries = partitions.flat_map(|(index, brokers)| brokers.iter().map(move |broker| format!("{index}:{broker}")));
    Some(entries.collect::<Vec<_>>().join(",")).filter(|list| !list.is_empty())
}

fn value<'a>(image: &'a Image, resource: &ConfigResource, key: &str) -> Option<&'a str> {
    image.config(resource)?.get(key).map(|value| &**value)
}

/// Throttles the broker's moves between log directories. `None` removes the throttle.
pub(super) fn moves(draft: &mut Draft, broker: NodeId, bytes_per_second: Option<i64>, defaults: &Defaults) {
    if bytes_per_second != Some(0) {
        let rate = bytes_per_second.map(|rate| rate.to_string());
        let changes = [change(ResourceKind::Broker, &broker.to_string(), &MOVES, rate.as_deref())];
        drop(configs::alter(draft, &changes, defaults));
    }
}
