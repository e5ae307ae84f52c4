//! The share coordinator: maps share partitions to partitions of `__share_group_state`, and runs their shards on the
//! coordinator runtime.

mod entry;
#[cfg(fuzzing)]
pub mod fuzz;
mod records;
mod shard;

use std::sync::{Arc, OnceLock};

use millrace_coordinator::{Clock, CoordinatorLog, Runtime, java_string_hash};
use millrace_metadata::names::SHARE_GROUP_STATE;
use millrace_metadata::{ApiError, ErrorCode, Image, TopicId};
use tokio::sync::watch;

pub use shard::CoordinatorSettings;

use crate::state::{ShareKey, ShareState, StateRequest};
use shard::Shard;

/// The share coordinator of this broker. Cheap to clone.
#[derive(Clone)]
pub struct ShareCoordinator(Arc<Inner>);

struct Inner {
    log: Arc<dyn CoordinatorLog>,
    clock: Clock,
    images: watch::Sender<Arc<Image>>,
    /// Started when the state topic appears.
    runtime: OnceLock<Runtime<Shard>>,
}

impl ShareCoordinator {
    pub fn new(log: Arc<dyn CoordinatorLog>, clock: Clock) -> ShareCoordinator {
        ShareCoordinator(Arc::new(Inner { log, clock, images: watch::Sender::default(), runtime: OnceLock::new() }))
    }

    /// The partition of the state topic that stores a share partition, as in Kafka; `None` before the topic exists.
    pub fn partition_for(image: &Image, key: &ShareKey) -> Option<i32> {
        let count = image.topic(SHARE_GROUP_STATE)?.partitions.len() as i32;
        java_string_hash(&key.to_string()).checked_abs().unwrap_or(0).checked_rem(count)
    }

    /// Loads and unloads shards to match `image`. See [`Runtime::follow_leadership`]. Needs a tokio runtime.
    pub fn follow(
        &self,
        image: &Arc<Image>,
        settings: impl Fn() -> CoordinatorSettings,
        led_since: impl Fn(i32) -> Option<i32>,
    ) {
        let Inner { log, clock, images, runtime } = &*self.0;
        let before = images.send_replace(image.clone());
        let count = image.topic(SHARE_GROUP_STATE).map_or(0, |topic| topic.partitions.len() as i32);
        if count == 0 && runtime.get().is_none() {
            return;
        }

        let runtime = runtime.get_or_init(|| {
            let images = images.subscribe();
            Runtime::start(Arc::new(settings()), log.clone(), clock.clone(), move |settings, _| {
                Shard::new(settings, images.clone())
            })
        });
        runtime.configure(settings());
        if before.topic_id(SHARE_GROUP_STATE) != image.topic_id(SHARE_GROUP_STATE) {
            runtime.follow_leadership(0, |_| None);
        }
        runtime.follow_leadership(count, led_since);
    }

    /// Deletes the state of topics that the last image lacks. A shard that is loading does so afterwards.
    pub fn drop_deleted_topics(&self) {
        for partition in self.0.runtime.get().into_iter().flat_map(Runtime::partitions) {
            let _ = partition.run(|shard, _, out| shard.drop_deleted_topics(&mut out.records));
        }
    }

    /// Runs a request, and waits until the state that it read or wrote is committed.
    ///
    /// # Errors
    /// After `NOT_COORDINATOR` and `COORDINATOR_NOT_AVAILABLE` the request may have taken effect.
    pub async fn execute(&self, key: &ShareKey, request: &StateRequest) -> Result<ShareState, ApiError> {
        let index = Self::partition_for(&self.0.images.borrow(), key);
        let (runtime, index) = self.0.runtime.get().zip(index).ok_or(ErrorCode::NotCoordinator)?;
        let mut partition = runtime.partition(index)?;
        if *request != StateRequest::Summary {
            partition = partition.writable()?;
        }
        let started =
            partition.run_committed(|shard, now, out| Ok(shard.execute(key, request, now.wall_ms, &mut out.records)));
        started?.wait().await?
    }

    /// The states of all loaded share partitions, without their batches. For metrics.
    pub fn summaries(&self) -> Vec<(ShareKey, ShareState)> {
        let mut all = Vec::new();
        for partition in self.0.runtime.get().into_iter().flat_map(Runtime::partitions) {
            let _ = partition.run(|shard, _, _| {
                all.extend(shard.entries.iter().map(|(key, entry)| (key.clone(), entry.summary.clone())))
            });
        }
        all
    }

    /// See [`Runtime::loaded`].
    pub async fn loaded(&self) {
        if let Some(runtime) = self.0.runtime.get() {
            runtime.loaded().await;
        }
    }

    /// Visits each loaded share partition, with the offset after the last one that has a state.
    pub fn visit_offsets(&self, mut visit: impl FnMut((TopicId, i32), i64)) {
        for partition in self.0.runtime.get().into_iter().flat_map(Runtime::partitions) {
            let _ = partition.run(|shard, _, _| {
                for (key, entry) in &shard.entries {
                    visit((key.topic, key.partition), entry.end_offset());
                }
            });
        }
    }

    /// See [`Runtime::shutdown`].
    pub fn shutdown(&self) {
        if let Some(runtime) = self.0.runtime.get() {
            runtime.shutdown();
        }
    }
}

#[cfg(test)]
mod tests;
