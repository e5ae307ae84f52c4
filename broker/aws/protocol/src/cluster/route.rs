//! Requests to a partition's leader. None is retried.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures::future::BoxFuture;
use millrace_client::leader::{Fetched, Leader, Produced, Read};
use millrace_metadata::limits::FRONT_END_WAITING_FETCH_BYTES;
use millrace_metadata::{Image, TopicImage};
use millrace_wire::extensions::{LeaseTablesRequest, LeaseTablesResponse};

use super::error::ClusterError;
use super::pool::Pool;

/// A partition, with its leader and leader epoch as of one image. Once either changes, requests are
/// [`ClusterError::Retriable`] and need a new route.
#[derive(Clone)]
pub struct Route {
    pub(super) pool: Arc<Pool>,
    pub(super) topic: Arc<TopicImage>,
    pub(super) partition: i32,
}

impl Route {
    /// Appends one batch. Returns its base offset once all in-sync replicas have stored it.
    pub async fn append(&self, batch: BytesMut) -> Result<i64, ClusterError> {
        match self.send(ClusterError::Indeterminate, |leader| Box::pin(leader.produce(batch))).await? {
            Ok(Produced::Committed(offset)) => Ok(offset),
            Ok(Produced::Rejected(error)) => Err(error.into()),
            Ok(Produced::Unknown(error)) | Err(error) => Err(ClusterError::Indeterminate(error.to_string())),
        }
    }

    /// `read.wait` must be well below the request timeout of 30 s.
    pub async fn read(&self, read: Read) -> Result<Fetched, ClusterError> {
        // A read that waits would hold a permit for seconds. It is small instead.
        if !read.wait.is_zero() {
            let fetched =
                self.fetch(Read { max_bytes: read.max_bytes.min(FRONT_END_WAITING_FETCH_BYTES), ..read }).await?;
            let is_batch_withheld = fetched.next_offset == read.from && read.from < fetched.end_offset;
            if !is_batch_withheld {
                return Ok(fetched);
            }
        }

        let _permit = match self.topic.partition(self.partition) {
            Some(state) => self.pool.admit_read(state.leader).await,
            None => None,
        };
        self.fetch(Read { wait: Duration::ZERO, ..read }).await
    }

    async fn fetch(&self, read: Read) -> Result<Fetched, ClusterError> {
        Ok(self.send(ClusterError::Retriable, |leader| Box::pin(leader.fetch(read))).await??)
    }

    /// See [`Leader::offset_at`].
    pub async fn offset_at(&self, timestamp: i64) -> Result<Option<i64>, ClusterError> {
        Ok(self.send(ClusterError::Retriable, |leader| Box::pin(leader.offset_at(timestamp))).await??)
    }

    /// The log start offset.
    pub async fn start(&self) -> Result<i64, ClusterError> {
        self.offset_at(millrace_client::admin::offsets::EARLIEST).await?.ok_or(ClusterError::OutOfRange)
    }

    /// The high watermark.
    pub async fn end(&self) -> Result<i64, ClusterError> {
        self.offset_at(millrace_client::admin::offsets::LATEST).await?.ok_or(ClusterError::OutOfRange)
    }

    /// See [`Leader::log_end`].
    pub async fn log_end(&self) -> Result<i64, ClusterError> {
        Ok(self.send(ClusterError::Retriable, |leader| Box::pin(leader.log_end())).await??)
    }

    pub async fn delete_before(&self, offset: i64) -> Result<(), ClusterError> {
        Ok(self.send(ClusterError::Retriable, |leader| Box::pin(leader.delete_before(offset))).await??)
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
        let partition = self.partition;
        let mut images = self.pool.node.images();
        let state = self.topic.partition(partition);
        let broker = state.and_then(|state| images.borrow().broker(state.leader).cloned());
        let (Some(state), Some(broker)) = (state, broker) else {
            return Err(ClusterError::Retriable(format!("partition {topic}-{partition} has no leader")));
        };

        let is_gone =
            |now: &Arc<Image>| now.broker(broker.id).is_none_or(|now| now.epoch != broker.epoch || now.fenced);
        let mut gone = std::pin::pin!(async { drop(images.wait_for(is_gone).await) });
        let fenced = || format!("broker {}, the leader of {topic}-{partition}, is fenced", broker.id);
        let connection = tokio::select! {
            connection = self.pool.take(broker.id, broker.epoch) => connection.map_err(ClusterError::Retriable)?,
            () = &mut gone => return Err(ClusterError::Retriable(fenced())),
        };
        let response = tokio::select! {
            response = request(Leader { connection: &connection, topic, partition, epoch: state.leader_epoch }) => response,
            () = gone => return Err(abandoned(fenced())),
        };
        self.pool.give_back(broker.id, broker.epoch, connection);
        Ok(response)
    }
}
