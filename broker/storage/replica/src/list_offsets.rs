//! ListOffsets (`Partition.fetchOffsetForTimestamp`).

use millrace_log::{LogError, TimestampOffset};

use crate::error::ReadError;
use crate::partition::Partition;
use crate::read::{Isolation, run_blocking};
use crate::remote_log::TimeQuery;

/// The target of a ListOffsets lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetSpec {
    /// −1: the end of what the reader may see.
    Latest,
    /// −2: the log start.
    Earliest,
    /// −3: the record with the largest timestamp.
    MaxTimestamp,
    /// −4: the first offset on this broker's disk.
    EarliestLocal,
    /// −5: the last uploaded offset.
    LatestTiered,
    /// −6: the first offset that waits for an upload (KIP-1023).
    EarliestPendingUpload,
    /// The first record with this timestamp (ms since 1970) or a later one.
    Timestamp(i64),
}

/// One partition of a ListOffsets.
#[derive(Debug, Clone, Copy)]
pub struct OffsetQuery {
    pub spec: OffsetSpec,
    pub isolation: Isolation,
    /// −1: not checked.
    pub current_leader_epoch: i32,
    /// Respond even as a follower (replica id −2).
    pub any_replica: bool,
}

/// The result of a ListOffsets lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListedOffset {
    /// −1 unless it was looked up by time.
    pub timestamp: i64,
    pub offset: i64,
    /// Leader epoch of the offset, −1 if unknown.
    pub leader_epoch: i32,
}

impl Partition {
    /// `None` if no offset matches. A lookup by time may wait for the bucket.
    pub async fn list_offset(&self, query: OffsetQuery) -> Result<Option<ListedOffset>, ReadError> {
        match self.check_leader(query.current_leader_epoch) {
            Err(ReadError::NotLeader) if query.any_replica => {}
            result => result?,
        }

        if query.isolation == Isolation::ReadCommitted && self.log().last_stable_offset(0).is_none() {
            self.load_state().await?;
        }
        let limit = match query.isolation {
            Isolation::ReadUncommitted => self.high_watermark(),
            Isolation::ReadCommitted => self.last_stable_offset(),
            Isolation::LogEnd => self.log_end_offset(),
        };
        let behind = query.isolation != Isolation::LogEnd && self.epoch_start() > self.high_watermark();

        let found = match query.spec {
            OffsetSpec::Latest if behind => return Err(ReadError::OffsetNotAvailable),
            OffsetSpec::Latest => {
                let leader_epoch = self.leader_epoch();
                return Ok(Some(ListedOffset { timestamp: -1, offset: limit, leader_epoch }));
            }
            OffsetSpec::Earliest => return self.with_epoch(self.log_start_offset()).await.map(Some),
            OffsetSpec::EarliestLocal => return self.with_epoch(self.local_start_offset()).await.map(Some),
            OffsetSpec::LatestTiered => return Ok(self.last_uploaded()),
            OffsetSpec::EarliestPendingUpload if !self.log().config().remote.is_enabled => return Ok(None),
            OffsetSpec::EarliestPendingUpload => {
                return self.with_epoch(self.log().remote_head().map_or(0, |head| head.end)).await.map(Some);
            }
            OffsetSpec::MaxTimestamp => self.find_by_time(TimeQuery::Max).await?,
            OffsetSpec::Timestamp(target) => self.find_by_time(TimeQuery::AtOrAfter(target)).await?,
        };

        match found {
            Some(TimestampOffset { timestamp, offset, leader_epoch }) if offset < limit => {
                Ok(Some(ListedOffset { timestamp, offset, leader_epoch }))
            }
            _ if behind => Err(ReadError::OffsetNotAvailable),
            _ => Ok(None),
        }
    }

    /// The leader epoch of the record at `offset`, or of the first record if that one is deleted. A follower's result
    /// may belong to another history.
    pub async fn epoch_of(&self, offset: i64) -> Result<i32, ReadError> {
        Ok(self.with_epoch(offset).await?.leader_epoch)
    }

    async fn load_state(&self) -> Result<(), ReadError> {
        let log = self.log().clone();
        run_blocking(move || Ok(log.load()?)).await
    }

    /// `offset`, or the log start offset if that is higher. Changes threads only to load the log's state, because a
    /// request can name thousands of partitions.
    async fn with_epoch(&self, offset: i64) -> Result<ListedOffset, ReadError> {
        let offset = offset.max(self.log_start_offset());
        if self.log().try_epoch_of(self.led_epoch(), offset).is_none() {
            self.load_state().await?;
        }

        // A truncation can discard the state again. Clients retry.
        let leader_epoch = self.log().try_epoch_of(self.led_epoch(), offset).ok_or(ReadError::OffsetNotAvailable)?;
        Ok(ListedOffset { timestamp: -1, offset, leader_epoch })
    }

    fn last_uploaded(&self) -> Option<ListedOffset> {
        let head =
            self.log().remote_head().filter(|head| head.root.is_some() && self.log().config().remote.is_enabled)?;
        Some(ListedOffset { timestamp: -1, offset: head.end - 1, leader_epoch: head.last_epoch })
    }

    /// Searches the disk first, and then whatever has left it by then.
    async fn find_by_time(&self, query: TimeQuery) -> Result<Option<TimestampOffset>, ReadError> {
        let log = self.log().clone();
        let local = run_blocking(move || {
            loop {
                let start = log.log_start();
                let found = match query {
                    TimeQuery::Max => log.max_timestamp(),
                    TimeQuery::AtOrAfter(target) => log.offset_for_timestamp(target),
                };
                // If a deletion or an eviction has removed the candidate, the search skips the other local ones.
                let is_outdated =
                    log.log_start() != start && matches!(found, Ok(None) | Err(LogError::OffsetOutOfRange { .. }));
                if !is_outdated {
                    return Ok(found?);
                }
            }
        });
        let local = local.await?;

        let evicted = self.log_start_offset()..self.local_start_offset();
        let min_timestamp = match query {
            TimeQuery::Max => local.map_or(0, |local| local.timestamp),
            TimeQuery::AtOrAfter(target) => target,
        };
        let head = self.log().remote_head().filter(|head| !evicted.is_empty() && head.max_timestamp >= min_timestamp);
        let Some(head) = head else { return Ok(local) };

        let log = self.log().clone();
        if run_blocking(move || Ok(log.max_evicted_timestamp(evicted.end)?)).await? < min_timestamp {
            return Ok(local);
        }

        let remote = self.remote_log()?.find(head, evicted, query).await.map_err(|error| ReadError::Remote(error.0))?;
        Ok(remote.filter(|remote| remote.timestamp >= min_timestamp).or(local))
    }
}
