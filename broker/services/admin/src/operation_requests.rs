//! The requests that move replicas, and that pause, resume or cancel an operation. `operations::alter` sends them.

use millrace_wire::extensions::{AlterOperationsRequest, PartitionPlacement, operation_action};

use crate::placement::Placement;

/// The default replication limit to and from each broker, in MB/s.
pub const DEFAULT_THROTTLE_MB: u64 = 25;
const MB: u64 = 1_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    Pause,
    Resume,
    Cancel,
}

/// Converts a limit in MB/s to bytes per second. 0 is unlimited.
pub fn throttle_rate(megabytes: u64) -> Option<u64> {
    Some(megabytes.saturating_mul(MB)).filter(|rate| *rate > 0)
}

/// The rate as operations encode it: 0 for unlimited.
pub fn encode_rate(rate: Option<u64>) -> i64 {
    rate.map_or(0, |rate| i64::try_from(rate).unwrap_or(i64::MAX))
}

/// Moves `at_once` partitions at a time. `rate` is in bytes per second, and `None` is unlimited.
pub fn rebalance(plan: &[Placement], at_once: u16, rate: Option<u64>) -> AlterOperationsRequest {
    let placement = |placed: &Placement| PartitionPlacement {
        topic: placed.topic.clone(),
        partition: placed.partition,
        replicas: placed.replicas.clone(),
    };

    AlterOperationsRequest {
        action: operation_action::REBALANCE,
        plan: plan.iter().map(placement).collect(),
        at_once: at_once.into(),
        bytes_per_second: encode_rate(rate),
        ..Default::default()
    }
}

pub fn change(id: i64, change: Change) -> AlterOperationsRequest {
    let action = match change {
        Change::Pause => operation_action::PAUSE,
        Change::Resume => operation_action::RESUME,
        Change::Cancel => operation_action::CANCEL,
    };
    AlterOperationsRequest { action, number: id, ..Default::default() }
}
