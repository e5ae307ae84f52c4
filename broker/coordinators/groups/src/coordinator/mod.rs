//! The public coordinator: maps groups to partitions and runs their shards on the coordinator runtime.

mod requests;
mod share_requests;
mod state_machine;

use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};

use millrace_coordinator::{Clock, CoordinatorLog, Runtime, group_partition};
use millrace_metadata::{Image, TopicId};
use tokio::sync::watch;

use crate::config::GroupSettings;
use crate::shard::{Shard, UuidSource};
use state_machine::GroupShard;

/// The internal topic that stores groups and offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Creates the source of random member ids for one shard.
pub type UuidFactory = Box<dyn Fn() -> UuidSource + Send + Sync>;

/// The arguments of [`GroupCoordinator::start`].
pub struct Dependencies {
    pub settings: Arc<GroupSettings>,
    /// `offsets.topic.num.partitions`. Once the topic exists, its partition count applies instead.
    pub partitions: i32,
    pub log: Arc<dyn CoordinatorLog>,
    pub clock: Clock,
    pub uuids: UuidFactory,
}

/// The group coordinator of this broker. Cheap to clone.
#[derive(Clone)]
pub struct GroupCoordinator {
    inner: Arc<Inner>,
}

struct Inner {
    runtime: Runtime<GroupShard>,
    partition_count: AtomicI32,
    images: watch::Sender<Arc<Image>>,
}

impl std::fmt::Debug for GroupCoordinator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GroupCoordinator").field("partitions", &self.leader_epochs().len()).finish()
    }
}

impl GroupCoordinator {
    /// Starts without partitions. Needs a tokio runtime.
    pub fn start(Dependencies { settings, partitions, log, clock, uuids }: Dependencies) -> GroupCoordinator {
        let (images, latest) = watch::channel(Arc::default());
        let runtime = Runtime::start(settings, log, clock, move |settings, epoch| {
            Shard::new(settings, uuids(), latest.clone()).at_epoch(epoch)
        });
        GroupCoordinator {
            inner: Arc::new(Inner { runtime, partition_count: AtomicI32::new(partitions.max(1)), images }),
        }
    }

    /// Sets the topics and group configs that consumer groups use.
    pub fn follow_metadata(&self, image: Arc<Image>) {
        self.inner.images.send_replace(image);
    }

    /// The partition of `__consumer_offsets` that stores a group. Stored offsets depend on this mapping.
    ///
    /// It masks the sign bit where Kafka takes the absolute value, so half of the groups map differently. Clients use
    /// FindCoordinator and do not notice.
    pub fn partition_for(&self, group_id: &str) -> i32 {
        group_partition(group_id, self.inner.partition_count.load(Ordering::Relaxed))
    }

    /// Sets the partition count of the topic.
    pub fn set_partitions(&self, partitions: i32) {
        self.inner.partition_count.store(partitions.max(1), Ordering::Relaxed);
    }

    /// See [`Runtime::configure`].
    pub fn configure(&self, settings: GroupSettings) {
        self.inner.runtime.configure(settings);
    }

    /// Loads the groups of a partition that this broker has led since `epoch`. See [`Runtime::load`].
    pub fn on_election(&self, partition: i32, epoch: i32) {
        self.inner.runtime.load(partition, epoch);
    }

    /// Unloads the groups of a partition that this broker no longer leads. See [`Runtime::unload`].
    pub fn on_resignation(&self, partition: i32) {
        self.inner.runtime.unload(partition);
    }

    /// See [`Runtime::follow_leadership`]. `count` is 0 while the topic does not exist.
    pub fn follow_leadership(&self, count: i32, led_since: impl Fn(i32) -> Option<i32>) {
        if count > 0 {
            self.set_partitions(count);
        }
        self.inner.runtime.follow_leadership(count, led_since);
    }

    /// The partitions that this broker leads, with their leader epochs.
    pub fn leader_epochs(&self) -> Vec<(i32, i32)> {
        self.inner.runtime.leader_epochs()
    }

    /// Removes the offsets of deleted topics from the loaded partitions.
    pub fn topics_deleted(&self, mut topics: Vec<String>) {
        topics.sort_unstable();
        for partition in self.inner.runtime.partitions() {
            let _ = partition.run(|shard, _, out| shard.topics_deleted(&topics, out));
        }
    }

    /// Removes the offsets of topics that are not in the metadata, by id. It reads every offset.
    pub fn remove_orphaned_offsets(&self) {
        for partition in self.inner.runtime.partitions() {
            // A partition that is still loading does this when it has loaded.
            let _ = partition.run(|shard, _, out| shard.remove_orphaned_offsets(&mut out.records));
        }
    }

    /// Visits the committed and pending offsets of the loaded groups.
    pub fn visit_offsets(&self, mut visit: impl FnMut((TopicId, i32), i64)) {
        for partition in self.inner.runtime.partitions() {
            let _ = partition.run(|shard, _, _| shard.visit_offsets(&mut visit));
        }
    }

    /// Resolves when every partition that this broker leads is loaded.
    pub fn loaded(&self) -> impl Future<Output = ()> + Send + 'static {
        self.inner.runtime.loaded()
    }

    /// See [`Runtime::shutdown`].
    pub fn shutdown(&self) {
        self.inner.runtime.shutdown();
    }
}

#[cfg(test)]
mod tests;
