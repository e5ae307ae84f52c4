//! How a replica reads the records that are only in the bucket.

use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use millrace_log::{CompletedTxn, PartitionKey, TimestampOffset};
use millrace_metadata::tiering::RemoteHead;
use millrace_store::ReadSpec;

/// Why the bucket could not be read.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct RemoteError(pub Arc<str>);

/// The delayed fetches of one partition.
pub(crate) trait DelayedFetches: Debug + Send + Sync {
    /// Also wakes those that have read and are about to wait.
    fn wake(&self);
}

/// A read below the local start offset.
#[derive(Debug, Clone)]
pub struct RemoteRead {
    pub partition: PartitionKey,
    pub head: Arc<RemoteHead>,
    pub spec: ReadSpec,
    pub(crate) fetches: Arc<dyn DelayedFetches>,
}

impl RemoteRead {
    /// Makes the fetches that wait for the partition read again.
    pub fn wake_fetches(&self) {
        self.fetches.wake();
    }
}

#[derive(Debug, Clone, Default)]
pub struct RemoteBatches {
    pub batches: Vec<Bytes>,
    /// The aborted transactions that overlap them.
    pub aborted: Vec<CompletedTxn>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeQuery {
    /// The first record with this timestamp or a later one.
    AtOrAfter(i64),
    /// The first record with the largest timestamp.
    Max,
}

pub trait RemoteLog: Send + Sync {
    /// Never waits. `None` means that the batches are being loaded; [`RemoteRead::wake_fetches`] follows.
    fn read(&self, read: RemoteRead) -> Option<Result<RemoteBatches, RemoteError>>;

    /// Looks among the records at `offsets`.
    fn find(
        &self,
        head: Arc<RemoteHead>,
        offsets: Range<i64>,
        query: TimeQuery,
    ) -> BoxFuture<'static, Result<Option<TimestampOffset>, RemoteError>>;
}
