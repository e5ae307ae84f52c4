//! The definition of a cluster's state, which the active controller also exports as a metric.

use serde::Serialize;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    Ok,
    /// Every partition has a leader, but a broker, a voter or a replica is missing.
    Degraded,
    /// Some partitions have no leader.
    Unavailable,
    /// There is no active controller, so the metadata may be stale.
    NoController,
    /// It could not be determined whether there is an active controller.
    Unknown,
}

/// What is missing in a cluster that has an active controller.
#[derive(Debug, Clone, Copy, Default)]
pub struct Missing {
    pub brokers: usize,
    pub voters: usize,
    pub offline_partitions: usize,
    pub under_replicated_partitions: usize,
}

impl State {
    pub fn of(missing: Missing) -> State {
        if missing.offline_partitions > 0 {
            State::Unavailable
        } else if missing.brokers + missing.voters + missing.under_replicated_partitions > 0 {
            State::Degraded
        } else {
            State::Ok
        }
    }

    /// As in JSON.
    pub fn name(self) -> &'static str {
        match self {
            State::Ok => "ok",
            State::Degraded => "degraded",
            State::Unavailable => "unavailable",
            State::NoController => "no_controller",
            State::Unknown => "unknown",
        }
    }
}

/// Whether a partition with a leader lacks an in-sync replica. One that a reassignment adds is not missing.
pub fn is_under_replicated<Id: PartialEq>(replicas: &[Id], in_sync: &[Id], is_added: impl Fn(&Id) -> bool) -> bool {
    replicas.iter().any(|id| !in_sync.contains(id) && !is_added(id))
}
