//! Implements the runtime's [`StateMachine`] for a shard whose responses go to client connections.

use std::sync::Arc;
use std::time::Duration;

use millrace_coordinator::{DeferredResponse, Event, LogError, Marker, Now, ReplayRecord, RuntimeConfig, StateMachine};
use millrace_metadata::ErrorCode;
use tokio::sync::oneshot;
use tracing::{debug, info, warn};

use crate::config::GroupSettings;
use crate::effects::{Effects, Response, Waiters};
use crate::shard::{ReplayError, Shard};
use crate::types::{JoinResponse, SyncResponse};

pub type GroupShard = Shard<Channels>;

/// Waiters that are channels to the tasks serving the connections.
pub struct Channels;

impl Waiters for Channels {
    type Join = oneshot::Sender<JoinResponse>;
    type Sync = oneshot::Sender<SyncResponse>;
}

impl DeferredResponse for Response<Channels> {
    fn send(self, result: Result<(), ErrorCode>) {
        // Sending fails only if the client stopped waiting.
        match (self, result) {
            (Response::Join(to, response), Ok(())) => drop(to.send(response)),
            (Response::Join(to, response), Err(error)) => drop(to.send(JoinResponse::error(error, response.member_id))),
            (Response::Sync(to, response), Ok(())) => drop(to.send(response)),
            (Response::Sync(to, _), Err(error)) => drop(to.send(SyncResponse::error(error))),
        }
    }
}

// `Shard::name` resolves to the inherent method, which is generic over the waiters.
impl StateMachine for GroupShard {
    type Config = GroupSettings;
    type Response = Response<Channels>;
    type ReplayError = ReplayError;

    fn runtime_config(settings: &GroupSettings) -> RuntimeConfig {
        RuntimeConfig {
            commit_timeout: Duration::from_millis(settings.commit_timeout_ms),
            max_batch_bytes: settings.max_batch_bytes,
            expiration_interval_ms: settings.retention_check_interval_ms,
        }
    }

    fn configure(&mut self, settings: Arc<GroupSettings>) {
        Shard::configure(self, settings);
    }

    fn replay(&mut self, record: ReplayRecord, now: Now) -> Result<(), ReplayError> {
        match record.transactional_producer {
            None => Shard::replay(self, record.key, record.value, now.wall_ms),
            Some(producer) => self.replay_transactional(producer, record.key, record.value, now.wall_ms),
        }
    }

    fn replay_history(&mut self, predates_rollback: bool) {
        Shard::replay_history(self, predates_rollback);
    }

    fn replay_marker(&mut self, marker: Marker) {
        self.apply_marker(marker, 0);
    }

    fn on_loaded(&mut self, now: Now, out: &mut Effects<Channels>) {
        self.loaded(now, out);
    }

    fn tick(&mut self, now: Now, out: &mut Effects<Channels>) {
        Shard::tick(self, now, out);
    }

    fn next_deadline(&self) -> Option<i64> {
        Shard::next_deadline(self)
    }

    fn expire(&mut self, now: Now, out: &mut Effects<Channels>) {
        Shard::expire(self, now, out);
    }

    fn on_unload(&mut self, out: &mut Effects<Channels>) {
        self.reject_all(ErrorCode::NotCoordinator, out);
    }

    fn log_event(partition: i32, event: Event<'_, Self>) {
        match event {
            Event::RecordSkipped { offset, error } => warn!(partition, offset, %error, "skipped an invalid record"),
            Event::Loaded { state, bytes } => debug!(partition, groups = state.group_count(), bytes, "loaded groups"),
            // Expected whenever leadership moves, including at shutdown.
            Event::Failed(LogError::NotLeader) => info!(partition, "unloaded groups after losing leadership"),
            Event::Failed(error) => warn!(partition, %error, "reloading groups after a failed load or append"),
        }
    }
}
