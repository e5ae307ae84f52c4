//! Collects ISR changes for AlterPartition and handles the controller's responses (`AlterPartitionManager.scala`).

use millrace_metadata::ErrorCode;
use millrace_metadata::command::{IsrChange, IsrState, PerPartition};

use crate::isr::IsrContext;
use crate::manager::ReplicaManager;
use crate::partition::Partition;
use crate::shared::ReplicationSettings;

/// Maximum changes per request.
const MAX_CHANGES: usize = 5_000;

/// How to handle a failed proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ErrorAction {
    /// The ISR stays unchanged.
    Discard,
    /// The local state is outdated; wait for the next metadata image.
    AwaitMetadata,
    Retry,
}

/// Kafka: `Partition.handleAlterPartitionError`.
fn error_action(error: ErrorCode) -> ErrorAction {
    match error {
        ErrorCode::OperationNotAttempted | ErrorCode::IneligibleReplica => ErrorAction::Discard,
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::UnknownTopicId
        | ErrorCode::InvalidUpdateVersion
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::NewLeaderElected
        | ErrorCode::InvalidRequest => ErrorAction::AwaitMetadata,
        // Any other error may be transient.
        _ => ErrorAction::Retry,
    }
}

impl ReplicaManager {
    /// Resolves when there is an ISR change to propose. Only one task may wait at a time.
    pub async fn wait_for_isr_changes(&self) {
        self.shared().isr.non_empty().await;
    }

    /// Takes the ISR changes to send in AlterPartition. Each is in flight until its response, and its partition
    /// proposes no other meanwhile. `now_ms` is monotonic.
    pub fn isr_changes(&self, now_ms: i64) -> Vec<IsrChange> {
        self.shared().advance_clock(now_ms);
        let brokers = self.shared().brokers();
        let keys = self.shared().isr.take(MAX_CHANGES);

        let mut changes = Vec::new();
        for (topic, index) in keys {
            let Ok(partition) = self.partition_by_id(&topic, index) else { continue };
            // The lock keeps the leader epoch and the proposal from belonging to different partition states.
            let state = partition.locked_state();
            let Some((isr, partition_epoch)) = partition.progress().propose(&brokers) else { continue };
            // A leader is always recovered: after an unclean election its own log is authoritative
            // (`Partition.makeLeader`).
            let leader_epoch = state.leader_epoch;
            let recovering = false;
            changes.push(IsrChange { topic, partition: index, leader_epoch, partition_epoch, isr, recovering });
        }

        changes
    }

    /// Handles the response to `sent`; an accepted change takes effect with its metadata image. With `None`, the
    /// request failed or its outcome is unknown. The changes then stay pending, which keeps acknowledged records safe
    /// either way, and are retried. True if there is something to retry after a backoff.
    pub fn handle_isr_response(&self, sent: Vec<IsrChange>, response: Option<PerPartition<IsrState>>) -> bool {
        let response = response.unwrap_or_default();
        let mut retry = false;
        for change in &sent {
            let key = (change.topic, change.partition);
            let Ok(partition) = self.partition_by_id(&key.0, key.1) else {
                continue;
            };

            let result = response.iter().find(|(k, _)| *k == key).map(|(_, result)| result);
            match result {
                Some(Ok(state)) => {
                    partition.progress().with_isr_tracker(|tracker, _| tracker.on_accepted(state));
                }
                Some(Err(error)) => {
                    let topic = partition.topic();
                    let index = partition.index();
                    let code = error.code;
                    tracing::info!(%topic, partition = index, ?code, "the controller rejected an ISR change");
                    retry |= self.handle_isr_error(&partition, change, error_action(error.code));
                }
                None => retry |= self.handle_isr_error(&partition, change, ErrorAction::Retry),
            }
        }

        retry
    }

    fn handle_isr_error(&self, partition: &Partition, change: &IsrChange, action: ErrorAction) -> bool {
        let leader_epoch = change.leader_epoch;
        let partition_epoch = change.partition_epoch;
        let retry = partition.progress().with_isr_tracker(|tracker, _| match action {
            ErrorAction::AwaitMetadata => false,
            ErrorAction::Discard => tracker.on_rejected(leader_epoch, partition_epoch),
            ErrorAction::Retry => tracker.on_retriable_error(leader_epoch, partition_epoch),
        });
        if retry == Some(true) {
            self.shared().isr.push(partition.key());
        }
        retry == Some(true)
    }

    /// Proposes ISR changes for all partitions led here: removes followers that have lagged for
    /// `replica.lag.time.max.ms` and adds those that have caught up. Call it every half of that time.
    pub fn tick(&self, now_ms: i64) {
        self.shared().advance_clock(now_ms);
        self.evaluate_isr();
    }

    pub(crate) fn evaluate_isr(&self) {
        for partition in self.partitions().iter().filter(|partition| partition.is_leader()) {
            partition.evaluate_isr();
        }
    }

    /// Updates the replication settings. May block on disk if the number of fetchers changes.
    pub fn set_replication(&self, settings: ReplicationSettings) {
        let before = self.replication().fetchers_per_leader;
        self.shared().set_settings(settings);
        if settings.fetchers_per_leader != before {
            self.rebalance_fetchers();
        }
    }

    pub fn replication(&self) -> ReplicationSettings {
        self.shared().settings()
    }
}

impl Partition {
    pub(crate) fn evaluate_isr(&self) {
        let shared = self.shared();
        let brokers = shared.brokers();
        let cx = IsrContext {
            now_ms: shared.now_ms(),
            lag_time_max_ms: shared.settings().lag_time_max_ms,
            brokers: &brokers,
        };
        if self.progress().evaluate_isr(&cx) {
            shared.isr.push(self.key());
        }
    }
}
