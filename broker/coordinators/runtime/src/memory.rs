//! An in-memory log for tests and benchmarks.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::{BufMut, Bytes, BytesMut};
use futures::future::{BoxFuture, FutureExt};
use millrace_records::BatchView;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::storage::{Bounds, CoordinatorLog, LogError};

#[derive(Default)]
struct Partition {
    start: i64,
    end: i64,
    /// By base offset.
    batches: BTreeMap<i64, Bytes>,
}

/// A [`CoordinatorLog`] whose operations can be paused or made to fail.
pub struct MemoryLog {
    partitions: Mutex<BTreeMap<i32, Partition>>,
    /// Appends and reads complete only while this is true.
    running: watch::Sender<bool>,
    /// [`CoordinatorLog::committed`] completes only while this is true.
    committing: watch::Sender<bool>,
    /// The next append fails with this error and writes nothing.
    failure: Mutex<Option<LogError>>,
    under_min_isr: AtomicBool,
    /// The leader epoch of each partition for which a test set one.
    epochs: Mutex<BTreeMap<i32, i32>>,
}

impl Default for MemoryLog {
    fn default() -> Self {
        MemoryLog {
            partitions: Mutex::default(),
            running: watch::Sender::new(true),
            committing: watch::Sender::new(true),
            failure: Mutex::default(),
            under_min_isr: AtomicBool::default(),
            epochs: Mutex::default(),
        }
    }
}

impl MemoryLog {
    /// Delays the completion of appends and reads until [`resume`](Self::resume).
    pub fn pause(&self) {
        self.running.send_replace(false);
    }

    pub fn resume(&self) {
        self.running.send_replace(true);
    }

    /// Sets whether the high watermark has reached the log end offset.
    pub fn set_committing(&self, on: bool) {
        self.committing.send_replace(on);
    }

    /// Makes appends at any other leader epoch fail.
    pub fn set_epoch(&self, partition: i32, epoch: i32) {
        self.epochs.lock().insert(partition, epoch);
    }

    pub fn set_under_min_isr(&self, under_min_isr: bool) {
        self.under_min_isr.store(under_min_isr, Ordering::Relaxed);
    }

    /// Makes the next append fail.
    pub fn fail_next(&self, error: LogError) {
        *self.failure.lock() = Some(error);
    }

    /// The number of batches in a partition.
    pub fn batches(&self, partition: i32) -> usize {
        self.partitions.lock().get(&partition).map_or(0, |p| p.batches.len())
    }

    fn running(&self) -> BoxFuture<'static, ()> {
        wait_until_open(&self.running)
    }
}

fn wait_until_open(gate: &watch::Sender<bool>) -> BoxFuture<'static, ()> {
    let mut gate = gate.subscribe();
    // Also resolves when the log is dropped.
    async move { drop(gate.wait_for(|open| *open).await) }.boxed()
}

impl CoordinatorLog for MemoryLog {
    fn append(&self, partition: i32, epoch: i32, mut batch: BytesMut) -> BoxFuture<'static, Result<i64, LogError>> {
        let running = self.running();
        if self.epochs.lock().get(&partition).is_some_and(|current| *current != epoch) {
            return std::future::ready(Err(LogError::NotLeader)).boxed();
        }

        let rejected = if self.under_min_isr.load(Ordering::Relaxed) {
            Some(LogError::NotEnoughReplicas)
        } else {
            self.failure.lock().take()
        };
        if let Some(error) = rejected {
            return std::future::ready(Err(error)).boxed();
        }

        let mut partitions = self.partitions.lock();
        let partition = partitions.entry(partition).or_default();
        let base = partition.end;
        partition.end += BatchView::new(&batch).map_or(0, |view| i64::from(view.last_offset_delta()) + 1);
        (&mut batch[..]).put_i64(base);
        partition.batches.insert(base, batch.freeze());
        async move {
            running.await;
            Ok(base)
        }
        .boxed()
    }

    fn has_min_isr(&self, _: i32) -> bool {
        !self.under_min_isr.load(Ordering::Relaxed)
    }

    fn committed(&self, _partition: i32, _offset: i64) -> BoxFuture<'static, Result<(), LogError>> {
        let committing = wait_until_open(&self.committing);
        async move {
            committing.await;
            Ok(())
        }
        .boxed()
    }

    fn read(&self, partition: i32, offset: i64) -> BoxFuture<'static, Result<Vec<Bytes>, LogError>> {
        let running = self.running();
        let partitions = self.partitions.lock();
        let batches = match partitions.get(&partition) {
            Some(partition) => {
                let first = partition.batches.range(..=offset).next_back().map_or(offset, |(base, _)| *base);
                partition.batches.range(first..).take(2).map(|(_, batch)| batch.clone()).collect()
            }
            None => Vec::new(),
        };
        async move {
            running.await;
            Ok(batches)
        }
        .boxed()
    }

    fn bounds(&self, partition: i32) -> Result<Bounds, LogError> {
        let mut partitions = self.partitions.lock();
        let partition = partitions.entry(partition).or_default();
        let bytes = partition.batches.values().map(|batch| batch.len() as u64).sum();
        Ok(Bounds { start_offset: partition.start, end_offset: partition.end, bytes })
    }
}

impl MemoryLog {
    /// Advances the log start offset.
    pub fn delete_before(&self, partition: i32, offset: i64) {
        let mut partitions = self.partitions.lock();
        let partition = partitions.entry(partition).or_default();
        partition.start = offset;
        let first = partition.batches.range(..=offset).next_back().map_or(offset, |(base, _)| *base);
        partition.batches = partition.batches.split_off(&first);
    }
}
