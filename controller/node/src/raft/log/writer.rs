//! The thread that performs all Raft log writes, in order. It groups queued writes so that they share one fsync.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use millrace_kv::{Kv, KvBatch, StoreError};
use millrace_tasks::critical_thread;
use openraft::storage::IOFlushed;
use tokio::sync::oneshot;

use crate::raft::Types;
use crate::raft::single_node::SingleNode;

/// Writes per group.
const GROUP_MAX: usize = 256;
const STACK_BYTES: usize = 256 << 10;
/// Backoff before retrying a write on a full disk.
const DISK_FULL_BACKOFF: Duration = Duration::from_millis(200);

/// How the completion of a write is reported.
pub enum Completion {
    Raft(IOFlushed<Types>),
    Caller(oneshot::Sender<io::Result<()>>),
    Silent,
    /// As `Silent`. Dropping the job wakes the receiver, whatever the outcome.
    Dropped {
        _sender: oneshot::Sender<()>,
    },
}

pub struct Job {
    pub batch: KvBatch,
    pub durable: bool,
    pub done: Completion,
    /// The last log index that this write makes durable; reported before `done`.
    pub flushed: Option<u64>,
}

/// Sends jobs to the writer thread, which exits when the last handle is dropped.
#[derive(Clone)]
pub struct Writer {
    jobs: Sender<Job>,
}

impl Writer {
    /// `written` is called after each successful job, in order, with the log index that it made durable.
    pub fn start(
        kv: Arc<dyn Kv>,
        alone: SingleNode,
        written: impl FnMut(Option<u64>) + Send + 'static,
    ) -> io::Result<Writer> {
        // Unbounded, because Raft allows at most `log_stage_capacity` unflushed appends and awaits its other writes.
        let (jobs, queue) = channel();
        std::thread::Builder::new()
            .name("raft-log".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(move || critical_thread("raft-log", || run(&*kv, &alone, &queue, written)))?;
        Ok(Writer { jobs })
    }

    pub fn submit(&self, job: Job) -> io::Result<()> {
        self.jobs.send(job).map_err(|_| io::Error::other("the metadata log is closed"))
    }

    /// Returns once the thread has handled all earlier jobs.
    pub async fn drain(&self) {
        let (sender, dropped) = oneshot::channel();
        let done = Completion::Dropped { _sender: sender };
        if self.submit(Job { batch: KvBatch::default(), durable: false, done, flushed: None }).is_ok() {
            dropped.await.ok();
        }
    }

    /// Returns once the batch is durable.
    pub async fn write(&self, batch: KvBatch) -> io::Result<()> {
        let (done, end) = oneshot::channel();
        self.submit(Job { batch, durable: true, done: Completion::Caller(done), flushed: None })?;
        end.await.map_err(|_| io::Error::other("the metadata log is closed"))?
    }
}

/// A single-node quorum retries on a full disk: the failed write had no effect, and a broker in the same process keeps
/// serving meanwhile.
fn write(kv: &dyn Kv, alone: &SingleNode, batch: KvBatch, durable: bool) -> Result<(), StoreError> {
    let mut waits = false;
    while alone.is_set() {
        match kv.write(batch.clone(), durable) {
            Err(error @ StoreError::Full { .. }) => {
                if !waits {
                    tracing::error!(%error, "metadata changes are waiting for disk space; free some space");
                }
                waits = true;
                std::thread::sleep(DISK_FULL_BACKOFF);
            }
            done => return done,
        }
    }

    kv.write(batch, durable)
}

fn run(kv: &dyn Kv, alone: &SingleNode, queue: &Receiver<Job>, mut written: impl FnMut(Option<u64>)) {
    // After a failed write the store's state is unknown, so every later write fails until a restart.
    let mut failure: Option<String> = None;
    // Writes that nobody waits for and that met a full disk. Raft would learn of their failure only with its next
    // write, possibly long after the disk has space again, so they are repeated with that write.
    let mut deferred = KvBatch::default();

    while let Ok(first) = queue.recv() {
        let mut group: Vec<Job> = std::iter::once(first).chain(queue.try_iter()).take(GROUP_MAX).collect();
        let mut batch = std::mem::take(&mut deferred);
        let durable = group.iter().any(|job| job.durable);
        for job in group.iter_mut() {
            batch.ops.append(&mut job.batch.ops);
        }

        let may_defer = group.iter().all(|job| matches!(job.done, Completion::Silent | Completion::Dropped { .. }));
        let deferrable = if may_defer { Some(batch.clone()) } else { None };

        if failure.is_none()
            && let Err(error) = write(kv, alone, batch, durable)
        {
            if let (StoreError::Full { .. }, Some(batch)) = (&error, deferrable) {
                deferred = batch;
                continue;
            }
            tracing::error!(%error, "failed to write the metadata log; the controller is stopping");
            failure = Some(error.to_string());
        }

        for job in group {
            let result = match &failure {
                Some(what) => Err(io::Error::other(what.clone())),
                None => Ok(()),
            };
            if result.is_ok() {
                written(job.flushed);
            }
            match job.done {
                Completion::Raft(callback) => callback.io_completed(result),
                Completion::Caller(sender) => drop(sender.send(result)),
                Completion::Silent | Completion::Dropped { .. } => {}
            }
        }
    }
}
