//! Decides when the cluster has been stable for long enough to plan a rebalance.

use std::time::{Duration, Instant};

use millrace_metadata::operation::{OperationState, ReplicaLocation};
use millrace_metadata::{Image, NodeId};
use millrace_state::unavailable_broker;

use super::settings::Settings;

/// What a plan depends on, besides the partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topology {
    /// One for each broker. A restart changes it.
    broker_epochs: Vec<i64>,
    drained: Vec<ReplicaLocation>,
    next_operation: i64,
}

impl Topology {
    /// `None` if `me` must not start a rebalance now.
    pub fn of(image: &Image, me: NodeId, now_ms: i64, settings: &Settings) -> Option<Topology> {
        let planner = image.brokers().next().filter(|lowest| lowest.id == me)?;
        let is_upgrading = image.brokers().any(|broker| broker.features != planner.features);
        if is_upgrading || unavailable_broker(image).is_some() || image.operations().open().is_some() {
            return None;
        }

        let last = image.operations().iter().rfind(|operation| operation.is_automatic());
        let aborted = last.filter(|operation| operation.state != OperationState::Done);
        if aborted.is_some_and(|operation| now_ms.saturating_sub(operation.ended_ms) < settings.backoff_ms) {
            return None;
        }

        if image.topics_by_id().flat_map(|topic| &topic.partitions).any(|partition| partition.is_reassigning()) {
            return None;
        }

        Some(Topology {
            broker_epochs: image.brokers().map(|broker| broker.epoch).collect(),
            drained: image.drained().iter().copied().collect(),
            next_operation: image.operations().next_id(),
        })
    }
}

/// The last topology, and when it appeared or was last planned for.
#[derive(Debug, Default)]
pub struct Readiness(Option<(Topology, Instant)>);

impl Readiness {
    /// True once for each `delay` in which the topology has not changed.
    pub fn poll_due(&mut self, topology: Option<Topology>, now: Instant, delay: Duration) -> bool {
        let unchanged = self.0.as_ref().filter(|(last, _)| Some(last) == topology.as_ref());
        let stable_for = unchanged.map(|(_, since)| now.duration_since(*since));
        if stable_for.is_some_and(|time| time < delay) {
            return false;
        }

        self.0 = topology.map(|topology| (topology, now));
        stable_for.is_some()
    }
}
