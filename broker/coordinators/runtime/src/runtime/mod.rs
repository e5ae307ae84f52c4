//! Runs one state machine per partition: each has a lock and a writer task, and all share one timer task.
//!
//! ```text
//! request ─▶ lock ─▶ transition ─▶ queue the records, defer the responses that depend on them ─▶ unlock
//!                                      │
//! writer task: take the whole queue ─▶ append ─▶ committed ─▶ send the deferred responses
//! ```
//! Records that are queued during an append form the next batch.

mod decode;
mod handle;
mod load;
mod partition;
mod queue;
mod timers;
mod writer;

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_metadata::ErrorCode;
use millrace_tasks::critical;
use parking_lot::{Mutex, RwLock};
use tokio::task::JoinHandle;

pub use handle::{PartitionHandle, Uncommitted};

use crate::state_machine::{RuntimeConfig, StateMachine};
use crate::storage::CoordinatorLog;
use crate::timers::{Clock, Now};
use partition::Partition;
use timers::TimerWakeup;

/// Runs a [`StateMachine`] for each partition of an internal topic that this broker leads.
pub struct Runtime<S: StateMachine> {
    shared: Arc<Shared<S>>,
    /// The latest writer task of each partition, finished or not.
    writers: Mutex<BTreeMap<i32, JoinHandle<()>>>,
    timer_task: JoinHandle<()>,
}

type Factory<S> = Box<dyn Fn(Arc<<S as StateMachine>::Config>, i32) -> S + Send + Sync>;

struct Shared<S: StateMachine> {
    config: RwLock<Arc<S::Config>>,
    log: Arc<dyn CoordinatorLog>,
    clock: Clock,
    new_state: Factory<S>,
    partitions: RwLock<BTreeMap<i32, Arc<Partition<S>>>>,
    timers: TimerWakeup,
}

impl<S: StateMachine> Shared<S> {
    fn now(&self) -> Now {
        (self.clock)()
    }

    fn runtime_config(&self) -> RuntimeConfig {
        S::runtime_config(&self.config.read())
    }

    fn partitions(&self) -> Vec<Arc<Partition<S>>> {
        self.partitions.read().values().cloned().collect()
    }
}

impl<S: StateMachine> Runtime<S> {
    /// Starts without partitions. `new_state` creates the empty state for each load, given the leader epoch. Needs a
    /// tokio runtime.
    pub fn start(
        config: Arc<S::Config>,
        log: Arc<dyn CoordinatorLog>,
        clock: Clock,
        new_state: impl Fn(Arc<S::Config>, i32) -> S + Send + Sync + 'static,
    ) -> Runtime<S> {
        let shared = Arc::new(Shared {
            config: RwLock::new(config),
            log,
            clock,
            new_state: Box::new(new_state),
            partitions: RwLock::default(),
            timers: TimerWakeup::default(),
        });
        let timer_task = tokio::spawn(critical("coordinator-timers", timers::run(Arc::downgrade(&shared))));
        Runtime { shared, writers: Mutex::default(), timer_task }
    }

    /// Applies new settings to later transitions. Cheap if they are unchanged.
    pub fn configure(&self, config: S::Config) {
        if **self.shared.config.read() == config {
            return;
        }
        let config = Arc::new(config);
        *self.shared.config.write() = config.clone();
        for partition in self.shared.partitions.read().values() {
            partition.configure(config.clone());
        }
    }

    /// Starts loading a partition that this broker has led continuously since `epoch`. Does nothing if the runtime
    /// already has the partition, so call [`unload`](Self::unload) first if another broker may have led in between.
    pub fn load(&self, index: i32, epoch: i32) {
        let mut partitions = self.shared.partitions.write();
        if partitions.contains_key(&index) {
            return;
        }

        let partition = Arc::new(Partition::new(index, epoch));
        partitions.insert(index, partition.clone());
        let mut writers = self.writers.lock();
        let previous = writers.remove(&index);
        let run = writer::run(Arc::downgrade(&self.shared), partition);

        let task = tokio::spawn(async move {
            // The previous writer's in-flight appends must reach the log before it is read.
            if let Some(previous) = previous {
                drop(previous.await);
            }
            critical("coordinator-writer", run).await;
        });
        writers.insert(index, task);
    }

    /// Drops the state of a partition that this broker no longer leads. Waiting requests get NOT_COORDINATOR.
    pub fn unload(&self, index: i32) {
        if let Some(partition) = self.shared.partitions.write().remove(&index) {
            partition.close();
        }
    }

    /// Loads and unloads partitions to match `led_since`, which gives the epoch since which this broker has led each of
    /// the topic's `count` partitions.
    pub fn follow_leadership(&self, count: i32, led_since: impl Fn(i32) -> Option<i32>) {
        for (index, epoch) in self.leader_epochs() {
            if index >= count || led_since(index) != Some(epoch) {
                self.unload(index);
            }
        }

        for index in 0..count {
            if let Some(epoch) = led_since(index) {
                self.load(index, epoch);
            }
        }
    }

    /// The index and leader epoch of each partition that is loaded or loading.
    pub fn leader_epochs(&self) -> Vec<(i32, i32)> {
        self.shared.partitions.read().values().map(|partition| (partition.index, partition.epoch)).collect()
    }

    /// Fails with NOT_COORDINATOR unless the partition is loaded or loading.
    pub fn partition(&self, index: i32) -> Result<PartitionHandle<'_, S>, ErrorCode> {
        let partition = self.shared.partitions.read().get(&index).cloned().ok_or(ErrorCode::NotCoordinator)?;
        Ok(PartitionHandle::new(&self.shared, partition))
    }

    /// Every partition that is loaded or loading, by index.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionHandle<'_, S>> {
        self.shared.partitions().into_iter().map(|partition| PartitionHandle::new(&self.shared, partition))
    }

    /// Resolves when each of the current partitions has finished loading or was unloaded.
    pub fn loaded(&self) -> impl Future<Output = ()> + Send + use<S> {
        let partitions = self.shared.partitions();
        async move {
            for partition in partitions {
                partition.loaded().await;
            }
        }
    }

    /// Unloads all partitions and stops the timer task. In-flight appends may still commit.
    pub fn shutdown(&self) {
        for (index, _) in self.leader_epochs() {
            self.unload(index);
        }
        self.timer_task.abort();
    }
}
