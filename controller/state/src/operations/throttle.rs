//! Replication throttles for operations, in bytes per second; 0 means unlimited. They use Kafka's settings (KIP-73), so
//! Kafka's tools show them.

use std::collections::BTreeSet;

use millrace_metadata::config::list_items;
use millrace_metadata::operation::{OperationKind, OperationState};
use millrace_metadata::{ConfigResource, Image, NodeId, ResourceKind};

use super::saved_throttles::Throttle;
use crate::{Defaults, Draft};

/// Broker settings.
const RATES: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
/// Topic settings that select the throttled replicas.
const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";
/// The broker setting for moves between log directories.
const MOVES: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

fn of_broker(broker: NodeId, key: &'static str) -> Throttle {
    Throttle { resource: ConfigResource::new(ResourceKind::Broker, broker.to_string()), key }
}

fn of_topic(topic: &str, key: &'static str) -> Throttle {
    Throttle { resource: ConfigResource::topic(topic), key }
}

fn all_rates(image: &Image) -> Vec<Throttle> {
    image.brokers().flat_map(|broker| RATES.map(|key| of_broker(broker.id, key))).collect()
}

/// The broker's own rate, or else the cluster's.
fn effective_rate<'a>(image: &'a Image, throttle: &Throttle) -> Option<&'a str> {
    throttle.value(image).or_else(|| image.cluster_config()?.get(throttle.key).map(|rate| &**rate))
}

/// Sets or restores the rates of each broker. `replaces` gets a rate's present value, and decides whether it changes.
pub(super) fn rates(
    draft: &mut Draft,
    bytes_per_second: Option<i64>,
    replaces: impl Fn(Option<&str>) -> bool,
    defaults: &Defaults,
) {
    let rate = bytes_per_second.map(|rate| rate.to_string());
    for throttle in all_rates(draft.image()) {
        if replaces(effective_rate(draft.image(), &throttle)) {
            throttle.set(draft, rate.as_deref(), defaults);
        }
    }
}

/// Sets the rates of a running operation again, where one that passed it has restored the operator's.
pub(super) fn resume_rates(draft: &mut Draft, bytes_per_second: i64, overwrites: bool, defaults: &Defaults) {
    let rate = bytes_per_second.to_string();
    for throttle in all_rates(draft.image()) {
        if throttle.is_released(draft.image()) && (overwrites || effective_rate(draft.image(), &throttle).is_none()) {
            throttle.set(draft, Some(&rate), defaults);
        }
    }
}

/// Restores one broker's rates before the operation ends.
pub(super) fn release_rates(draft: &mut Draft, broker: NodeId, defaults: &Defaults) {
    for throttle in RATES.map(|key| of_broker(broker, key)) {
        if throttle.is_held(draft.image()) {
            throttle.set(draft, None, defaults);
        }
    }
}

/// Lists the partitions of these topics that are being reassigned as throttled, or none if `is_throttled` is false. The
/// other partitions stay unthrottled, so that a restarted broker can catch up.
pub(super) fn replicas<'a>(
    draft: &mut Draft,
    names: impl Iterator<Item = &'a str>,
    is_throttled: bool,
    defaults: &Defaults,
) {
    let image = draft.image().clone();
    let names: BTreeSet<&str> = names.collect();

    for topic in names.into_iter().filter_map(|name| image.topic(name)) {
        let moving = topic.partitions.iter().enumerate().filter(|(_, p)| is_throttled && !p.adding.is_empty());
        let leaders = replica_list(moving.clone().map(|(index, p)| (index, &p.replicas[..])));
        let followers = replica_list(moving.map(|(index, p)| (index, &p.adding[..])));

        for (key, list) in [(LEADER_REPLICAS, leaders), (FOLLOWER_REPLICAS, followers)] {
            let throttle = of_topic(&topic.name, key);
            let operators = throttle.operators_value(&image).unwrap_or_default();
            throttle.set(draft, list.map(|list| union(&operators, &list)).as_deref(), defaults);
        }
    }
}

/// The operator's replicas stay throttled during an operation.
fn union(operators: &str, own: &str) -> String {
    let mut items = list_items(operators);
    let listed: BTreeSet<&str> = items.iter().copied().collect();
    if !listed.contains("*") {
        items.extend(own.split(',').filter(|item| !listed.contains(item)));
    }
    items.join(",")
}

/// Such as `0:1,0:2,3:1`. `None` if it is empty.
fn replica_list<'a>(partitions: impl Iterator<Item = (usize, &'a [NodeId])>) -> Option<String> {
    let entries = partitions.flat_map(|(index, brokers)| brokers.iter().map(move |broker| format!("{index}:{broker}")));
    Some(entries.collect::<Vec<_>>().join(",")).filter(|list| !list.is_empty())
}

/// Throttles the broker's moves between log directories. `None` removes the throttle.
pub(super) fn moves(draft: &mut Draft, broker: NodeId, bytes_per_second: Option<i64>, defaults: &Defaults) {
    if bytes_per_second != Some(0) {
        let rate = bytes_per_second.map(|rate| rate.to_string());
        of_broker(broker, MOVES).set(draft, rate.as_deref(), defaults);
    }
}

/// At the upgrade to level 23, keeps the throttles of running operations from passing as the operator's.
pub(crate) fn adopt_throttles(draft: &mut Draft) {
    let image = draft.image().clone();
    let mut topics = BTreeSet::new();
    let mut own_rates = BTreeSet::new();

    for operation in image.operations().iter().filter(|operation| operation.state == OperationState::Running) {
        match &operation.kind {
            OperationKind::Drain { location, bytes_per_second: 1.., .. } if location.dir.is_some() => {
                of_broker(location.broker, MOVES).adopt(draft);
            }
            OperationKind::Drain { throttled_topics, bytes_per_second, .. } if !throttled_topics.is_empty() => {
                topics.extend(throttled_topics);
                own_rates.insert(bytes_per_second.to_string());
            }
            OperationKind::Rebalance { left, pace, .. } if pace.bytes_per_second > 0 => {
                topics.extend(left.iter().map(|placement| &placement.topic));
                own_rates.insert(pace.bytes_per_second.to_string());
            }
            OperationKind::Drain { .. } | OperationKind::Rebalance { .. } | OperationKind::Apply { .. } => {}
        }
    }

    let mut rates = all_rates(&image);
    rates.retain(|rate| rate.value(&image).is_some_and(|value| own_rates.contains(value)));

    let lists = topics.iter().flat_map(|topic| [LEADER_REPLICAS, FOLLOWER_REPLICAS].map(|key| of_topic(topic, key)));
    for throttle in lists.chain(rates) {
        throttle.adopt(draft);
    }
}
