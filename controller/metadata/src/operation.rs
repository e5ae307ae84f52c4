//! Operations: long-running cluster changes that the active controller performs step by step.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use crate::enums::named;
use crate::ids::{DirId, NodeId};
use crate::named_config::{RevisionId, display_revision};
use crate::partition::PartitionImage;

/// The requester of the rebalances that the cluster starts by itself. No principal has this form.
pub const AUTO_REBALANCE: &str = "auto.rebalance.enable";

/// A broker, or one of its log directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaLocation {
    pub broker: NodeId,
    /// `None` for the whole broker.
    pub dir: Option<DirId>,
}

impl ReplicaLocation {
    /// Whether a replica of the partition is here, or may be: a broker chooses a directory before it reports it.
    pub fn has_replica(&self, partition: &PartitionImage) -> bool {
        match (partition.dir_of(self.broker), self.dir) {
            (None, _) => false,
            (Some(_), None) => true,
            (Some(assigned), Some(dir)) => assigned == dir || assigned == DirId::UNASSIGNED,
        }
    }
}

/// The target replicas of a partition. The first is the preferred leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placement {
    pub topic: String,
    pub partition: i32,
    pub replicas: Vec<NodeId>,
}

/// Concurrency and bandwidth limits of a rebalance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RebalanceLimits {
    /// Partitions that move concurrently, at least 1.
    pub concurrency: i32,
    /// The inbound and the outbound replication throttle of each broker; 0 for no limit (KIP-73).
    pub bytes_per_second: i64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OperationKind {
    /// Rolls this revision, or no configuration, out to one broker at a time.
    Apply { to: Option<RevisionId> },
    /// Moves all replicas away in batches and blocks new ones. `path` is the directory's path on its broker. `held`
    /// lists the topics that are currently throttled.
    Drain { location: ReplicaLocation, path: String, bytes_per_second: i64, throttled_topics: Vec<String> },
    /// Reassigns `partitions` partitions according to a plan. `left` holds the unfinished placements and is updated
    /// when the operation ends.
    Rebalance { partitions: i32, left: Arc<[Placement]>, pace: RebalanceLimits },
}

impl OperationKind {
    pub fn name(&self) -> &'static str {
        match self {
            OperationKind::Apply { .. } => "apply",
            OperationKind::Drain { .. } => "drain",
            OperationKind::Rebalance { .. } => "rebalance",
        }
    }

    /// Whether both operations have the same goal.
    pub fn has_same_goal(&self, other: &OperationKind) -> bool {
        match (self, other) {
            (OperationKind::Drain { location, .. }, OperationKind::Drain { location: other, .. }) => location == other,
            _ => self == other,
        }
    }

    /// The revision, broker or partition count that the operation targets, if any.
    pub fn target(&self) -> Option<String> {
        match self {
            OperationKind::Apply { to } => to.as_ref().map(RevisionId::to_string),
            OperationKind::Drain { location: ReplicaLocation { broker, dir: None }, .. } => Some(broker.to_string()),
            OperationKind::Drain { location, path, .. } => Some(format!("{}:{path}", location.broker)),
            OperationKind::Rebalance { partitions, .. } => Some(partitions.to_string()),
        }
    }
}

impl fmt::Display for OperationKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OperationKind::Apply { to } => write!(f, "apply {}", display_revision(to.as_ref())),
            OperationKind::Drain { location: ReplicaLocation { broker, dir: None }, .. } => {
                write!(f, "drain broker {broker}")
            }
            OperationKind::Drain { location, path, .. } => {
                write!(f, "drain {path} of broker {}", location.broker)
            }
            OperationKind::Rebalance { partitions, .. } => write!(f, "rebalance {partitions} partition(s)"),
        }
    }
}

/// Brokers that an operation does not wait for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IgnoredBrokers {
    None,
    One(NodeId),
    AllExcept(BTreeSet<NodeId>),
}

impl IgnoredBrokers {
    pub fn contains(&self, broker: NodeId) -> bool {
        match self {
            IgnoredBrokers::None => false,
            IgnoredBrokers::One(one) => *one == broker,
            IgnoredBrokers::AllExcept(needed) => !needed.contains(&broker),
        }
    }
}

named! {
    OperationState {
        /// Waiting for the previous operation or for a healthy cluster.
        Planned = "planned",
        Running = "running",
        /// Rolling back at a user's request.
        Cancelling = "cancelling",
        /// Rolling back after a failure.
        Failing = "rolling back",
        Done = "done",
        Cancelled = "cancelled",
        Failed = "failed",
    }
}

impl OperationState {
    /// Whether this is a terminal state.
    pub fn is_finished(self) -> bool {
        matches!(self, OperationState::Done | OperationState::Cancelled | OperationState::Failed)
    }
}

named! {
    /// The state of one broker in a rolling operation.
    StepState {
        Waiting = "waiting",
        Changing = "changing",
        Changed = "changed",
        Reverting = "going back",
        Reverted = "as before",
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    pub broker: NodeId,
    pub state: StepState,
    /// When the step entered this state, in ms since the Unix epoch.
    pub since_ms: i64,
}

/// Times are in ms since the Unix epoch, or 0 if the event has not happened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Operation {
    /// Starts at 1 and increases in the order of submission, which is the order of execution.
    pub id: i64,
    pub kind: OperationKind,
    pub state: OperationState,
    /// A paused operation starts no new step.
    pub paused: bool,
    /// In planned order. Empty unless this is a rolling operation.
    pub steps: Vec<Step>,
    /// The number of replicas at the start of a drain; 0 for other kinds.
    pub replicas: i32,
    /// Why the operation failed, or empty.
    pub reason: String,
    /// The requesting principal, such as `User:alice`.
    pub requester: String,
    pub created_ms: i64,
    pub started_ms: i64,
    pub ended_ms: i64,
}

impl Operation {
    /// Whether the cluster started it by itself.
    pub fn is_automatic(&self) -> bool {
        self.requester == AUTO_REBALANCE
    }

    /// The revision that this operation currently assigns to the broker, if any.
    pub fn revision_for(&self, broker: NodeId) -> Option<&Option<RevisionId>> {
        let OperationKind::Apply { to } = &self.kind else { return None };
        let step = self.steps.iter().find(|step| step.broker == broker)?;
        if matches!(step.state, StepState::Changing | StepState::Changed) { Some(to) } else { None }
    }
}

/// The unfinished and the most recently finished operations, by id.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Operations(BTreeMap<i64, Arc<Operation>>);

impl Operations {
    /// The first unfinished operation. All others wait for it, except one that replaces a lost broker.
    pub fn open(&self) -> Option<&Arc<Operation>> {
        self.0.values().find(|operation| !operation.state.is_finished())
    }

    pub fn get(&self, id: i64) -> Option<&Arc<Operation>> {
        self.0.get(&id)
    }

    /// In ascending id order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Arc<Operation>> {
        self.0.values()
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The latest operation is never removed, so ids are never reused.
    pub fn next_id(&self) -> i64 {
        self.0.last_key_value().map_or(1, |(id, _)| id.saturating_add(1))
    }

    pub(crate) fn set(&mut self, operation: &Operation) {
        self.0.insert(operation.id, Arc::new(operation.clone()));
    }

    pub(crate) fn remove(&mut self, id: i64) {
        self.0.remove(&id);
    }
}

/// A request to start or control an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OperationCommand {
    /// The requesting principal, such as `User:alice`.
    pub requester: String,
    pub action: OperationAction,
    /// Creates the operation paused; it starts when it is resumed.
    pub paused: bool,
}

/// See [`OperationCommand`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OperationAction {
    Apply(RevisionId),
    /// Applies the previous revision.
    RollBack,
    /// `path` is the directory's path on its broker. See [`RebalanceLimits`] for `bytes_per_second`.
    Drain {
        holder: ReplicaLocation,
        path: String,
        bytes_per_second: i64,
    },
    /// Allows new replicas again.
    Undrain(ReplicaLocation),
    Rebalance {
        plan: Vec<Placement>,
        pace: RebalanceLimits,
    },
    Pause(i64),
    Resume(i64),
    Cancel(i64),
}

#[doc(hidden)]
pub use crate::compat::in_operation::*;
