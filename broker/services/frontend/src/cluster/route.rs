//! Requests to a partition's leader. None is retried after an error.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures::future::BoxFuture;
use millrace_client::leader::{Fetched, Leader, Produced, Read};
use millrace_client::position::{BatchEpochs, Position};
use millrace_metadata::features::{CONFIRMED_POSITIONS, MILLRACE_VERSION};
use millrace_metadata::limits::FRONT_END_WAITING_FETCH_BYTES;
use millrace_metadata::{ErrorCode, TopicImage, upgrade_epochs};
use millrace_wire::extensions::{LeaseTablesRequest, LeaseTablesResponse};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::error::ClusterError;
use super::leaders::Leaders;

/// A read waits this often for records that the leader is loading from the bucket, and this long each time.
const MAX_LOAD_WAITS: usize = 5;
const LOAD_WAIT: Duration = Duration::from_secs(1);
/// For a lookup by time, which may read the bucket. It is below the request timeout of 30 s.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(20);
/// A disk or a bucket does not recover as fast as a leader changes.
const STORAGE_BACKOFF: Duration = Duration::from_millis(500);

/// A partition, with its topic id, leader and leader epoch as of one image. Once any of them changes, requests are
/// [`ClusterError::Retriable`] and need a new route.
#[derive(Clone)]
pub struct Route {
    pub(super) leaders: Arc<Leaders>,
    pub(super) read_limit: Option<Arc<Semaphore>>,
    pub(super) topic: Arc<TopicImage>,
    pub(super) partition: i32,
}

impl Route {
    /// Appends one batch. Returns its base offset once all in-sync replicas have stored it.
    pub fn append(&self, batch: BytesMut) -> BoxFuture<'_, Result<i64, ClusterError>> {
        Box::pin(async move {
            base_offset(self.send(ClusterError::Indeterminate, |leader| Box::pin(leader.produce(batch))).await?)
        })
    }

    /// As [`Route::append`], but [`ClusterError::Conflict`] unless the log ends at `end`.
    pub fn append_at(&self, end: i64, batch: BytesMut) -> BoxFuture<'_, Result<i64, ClusterError>> {
        Box::pin(async move {
            base_offset(self.send(ClusterError::Indeterminate, |leader| Box::pin(leader.produce_at(end, batch))).await?)
        })
    }

    /// `read.wait` must be well below the request timeout of 30 s.
    ///
    /// Records that the bucket does not return in time are [`ClusterError::Retriable`], and never an empty result.
    pub fn read(&self, read: Read) -> BoxFuture<'_, Result<Fetched, ClusterError>> {
        Box::pin(async move { Ok(self.read_with_epochs(read).await?.0) })
    }

    /// See [`Route::read`].
    pub fn read_with_epochs(&self, read: Read) -> BoxFuture<'_, Result<(Fetched, BatchEpochs), ClusterError>> {
        Box::pin(async move {
            let mut wait = read.wait;
            for _ in 0..=MAX_LOAD_WAITS {
                let (fetched, epochs) = self.read_once(Read { wait, ..read }).await?;
                if !fetched.is_pending(read.from) || !self.is_tiered() {
                    return Ok((fetched, epochs));
                }
                wait = LOAD_WAIT;
            }
            Err(self.slow_bucket())
        })
    }

    /// As [`Route::read`], but from the log start offset if retention has deleted `read.from`. `None` if the offset is
    /// beyond the end, because an unclean election has truncated the log.
    pub async fn read_retained(&self, read: Read) -> Result<Option<Fetched>, ClusterError> {
        Ok(self.read_retained_with_epochs(read).await?.map(|(fetched, _)| fetched))
    }

    /// See [`Route::read_retained`].
    pub async fn read_retained_with_epochs(&self, read: Read) -> Result<Option<(Fetched, BatchEpochs)>, ClusterError> {
        match self.read_with_epochs(read).await {
            Err(ClusterError::OutOfRange) => {}
            result => return result.map(Some),
        }

        let from = self.start().await?.max(read.from);
        if from == read.from && from > self.end().await? {
            return Ok(None);
        }
        match self.read_with_epochs(Read { from, ..read }).await {
            Err(ClusterError::OutOfRange) => Err(ClusterError::Retriable(format!("offset {from} has just expired"))),
            result => result.map(Some),
        }
    }

    async fn read_once(&self, read: Read) -> Result<(Fetched, BatchEpochs), ClusterError> {
        // A read that waits, for a new record or for the bucket, would hold a permit for seconds. It is small instead.
        if !read.wait.is_zero() {
            let small = Read { max_bytes: read.max_bytes.min(FRONT_END_WAITING_FETCH_BYTES), ..read };
            let (fetched, epochs) = self.check_storage(self.fetch(small).await?).await?;
            if !fetched.is_pending(read.from) {
                return Ok((fetched, epochs));
            }
        }

        let own_permit = match &self.read_limit {
            Some(limit) => limit.acquire().await.ok(),
            None => None,
        };
        let permit = match self.topic.partition(self.partition) {
            Some(state) => self.leaders.admit_read(state.leader).await,
            None => None,
        };
        let response = self.fetch(Read { wait: Duration::ZERO, ..read }).await?;

        drop(permit);
        drop(own_permit);
        self.check_storage(response).await
    }

    async fn fetch(&self, read: Read) -> Result<Result<(Fetched, BatchEpochs), millrace_client::Error>, ClusterError> {
        self.send(ClusterError::Retriable, |leader| Box::pin(leader.fetch_with_epochs(read))).await
    }

    /// See [`Leader::offset_at`].
    pub fn offset_at(&self, timestamp: i64) -> BoxFuture<'_, Result<Option<i64>, ClusterError>> {
        Box::pin(async move {
            let sent = self.send(ClusterError::Retriable, |leader| Box::pin(leader.offset_at(timestamp)));
            let response = if timestamp >= 0 && self.is_tiered() {
                timeout(LOOKUP_TIMEOUT, sent).await.map_err(|_| self.slow_bucket())?
            } else {
                sent.await
            };
            self.check_storage(response?).await
        })
    }

    fn is_tiered(&self) -> bool {
        self.leaders.host.images().borrow().is_tiered(&self.topic.name)
    }

    fn slow_bucket(&self) -> ClusterError {
        ClusterError::Retriable(format!(
            "tiered storage has not returned the records of {}-{} in time; retry",
            self.topic.name, self.partition
        ))
    }

    /// Names the bucket in the errors that it causes, and delays their retry.
    async fn check_storage<T>(&self, response: Result<T, millrace_client::Error>) -> Result<T, ClusterError> {
        match response.as_ref().err().and_then(millrace_client::Error::code) {
            Some(ErrorCode::RequestTimedOut) if self.is_tiered() => Err(self.slow_bucket()),
            Some(ErrorCode::KafkaStorageError) if self.is_tiered() => {
                sleep(STORAGE_BACKOFF).await;
                Err(ClusterError::Retriable(format!(
                    "the leader of {}-{} cannot read tiered storage or its disk; retry, and run `millrace doctor`",
                    self.topic.name, self.partition
                )))
            }
            _ => Ok(response?),
        }
    }

    /// The log start offset.
    pub async fn start(&self) -> Result<i64, ClusterError> {
        self.offset_at(millrace_client::admin::offsets::EARLIEST).await?.ok_or(ClusterError::OutOfRange)
    }

    /// The high watermark.
    pub async fn end(&self) -> Result<i64, ClusterError> {
        self.offset_at(millrace_client::admin::offsets::LATEST).await?.ok_or(ClusterError::OutOfRange)
    }

    /// The last stable offset. A reader that starts there gets the records of open transactions once they commit.
    pub fn stable_end(&self) -> BoxFuture<'_, Result<i64, ClusterError>> {
        Box::pin(async move { Ok(self.send(ClusterError::Retriable, |leader| Box::pin(leader.stable_end())).await??) })
    }

    /// See [`Leader::log_end`].
    pub fn log_end(&self) -> BoxFuture<'_, Result<i64, ClusterError>> {
        Box::pin(async move { Ok(self.send(ClusterError::Retriable, |leader| Box::pin(leader.log_end())).await??) })
    }

    /// The leader epoch of positions in this route's log. `None` below their feature level.
    pub fn epoch(&self) -> Option<i32> {
        let level = self.leaders.host.images().borrow().level(MILLRACE_VERSION);
        self.topic.partition(self.partition).filter(|_| level >= CONFIRMED_POSITIONS).map(|state| state.leader_epoch)
    }

    /// A rollback may lie between any lower leader epoch and the current one.
    pub fn history_start(&self) -> Option<i32> {
        self.topic.partition(self.partition).map(|state| state.history_start())
    }

    /// The leader epoch of the positions from before their feature level.
    pub fn upgrade_epoch(&self) -> Option<i32> {
        upgrade_epochs::find(&self.leaders.host.images().borrow(), self.topic.id, self.partition)
    }

    /// An offset that a request on this route has returned.
    pub fn position(&self, offset: i64) -> Position {
        Position { offset, epoch: self.epoch() }
    }

    /// The same position in this route's log. Its offset is lower if an unclean election or a restore has truncated the log
    /// below it. It takes a request only after a change of the leader epoch.
    pub async fn confirm(&self, position: Position) -> Result<Position, ClusterError> {
        let current = self.epoch();
        let epoch = position.epoch.or_else(|| self.upgrade_epoch());
        let Some(epoch) = epoch.filter(|_| epoch != current) else {
            return Ok(Position { offset: position.offset, epoch: current });
        };
        if Some(epoch) > current {
            return Err(ClusterError::Retriable(format!("this broker does not know the leader epoch {epoch} yet")));
        }

        let end = self.send(ClusterError::Retriable, |leader| Box::pin(leader.epoch_end(epoch))).await??;
        Ok(self.position(position.offset.min(end)))
    }

    pub fn delete_before(&self, offset: i64) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(async move {
            Ok(self.send(ClusterError::Retriable, |leader| Box::pin(leader.delete_before(offset))).await??)
        })
    }

    /// For the partition of the lease tables. A lost response is [`ClusterError::Indeterminate`].
    pub async fn lease_tables(&self, request: LeaseTablesRequest) -> Result<LeaseTablesResponse, ClusterError> {
        let sent = self.send(ClusterError::Indeterminate, |leader| {
            Box::pin(async move { leader.connection.send(&request).await })
        });
        sent.await?.map_err(|error| ClusterError::Indeterminate(error.to_string()))
    }

    /// Gives up with `abandoned` as soon as the leader is fenced or restarts.
    pub(super) async fn send<T>(
        &self,
        abandoned: fn(String) -> ClusterError,
        request: impl for<'a> FnOnce(Leader<'a>) -> BoxFuture<'a, T>,
    ) -> Result<T, ClusterError> {
        let topic = &*self.topic.name;
        let topic_id = Some(self.topic.id);
        let partition = self.partition;
        let Some(state) = self.topic.partition(partition).filter(|state| state.has_leader()) else {
            return Err(ClusterError::Retriable(format!("partition {topic}-{partition} has no leader")));
        };

        let Leaders { host, pool, .. } = &*self.leaders;
        let lease = pool.lease(state.leader, host.images(), &|| host.connect(state.leader)).await?;
        let sent = lease.run(|connection| async move {
            request(Leader { connection: &connection, topic, topic_id, partition, epoch: state.leader_epoch }).await
        });
        sent.await
            .map_err(|_| abandoned(format!("broker {}, the leader of {topic}-{partition}, is fenced", state.leader)))
    }
}

fn base_offset(produced: Result<Produced, millrace_client::Error>) -> Result<i64, ClusterError> {
    match produced {
        Ok(Produced::Committed(offset)) => Ok(offset),
        Ok(Produced::Rejected(error)) => Err(error.into()),
        Ok(Produced::Unknown(error)) | Err(error) => Err(ClusterError::Indeterminate(error.to_string())),
    }
}
