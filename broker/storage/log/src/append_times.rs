//! When batches without timestamps were appended. Kafka ages them by their segment file's modification time
//! (`LogSegment.largestTimestamp`).
//!
//! An append records nothing. The periodic checks notice such batches and store marks instead, so an age is never
//! overestimated. A mark names its leader epoch, and is ignored once a truncation has replaced its batch.

use millrace_metadata::config::TopicConfig;
use millrace_store::{BatchMeta, KvBatch, StoreError};

use crate::partition_log::PartitionLog;
use crate::rows;

/// Marks per log. Beyond it the closest ones merge, which delays expiry by a few percent of the retention time.
const MARKS_MAX: usize = 64;

/// Every batch below `end` was appended by `time_ms`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Mark {
    end: i64,
    /// Of the batch that ends at `end`.
    leader_epoch: i32,
    /// ms since 1970.
    time_ms: i64,
}

/// The marks of one log, by ascending offset.
#[derive(Debug, Default)]
pub(crate) struct AppendTimes(Vec<Mark>);

impl AppendTimes {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// An offset below which every batch was appended before `time_ms`.
    pub fn end_before(&self, time_ms: i64) -> i64 {
        self.0.iter().rfind(|mark| mark.time_ms < time_ms).map_or(0, |mark| mark.end)
    }

    /// Adds the newest mark. Of those before `horizon_ms`, only the last still decides anything.
    fn push(&mut self, mark: Mark, horizon_ms: i64) {
        let expired_end = self.end_before(horizon_ms);
        self.0.retain(|known| known.end >= expired_end);
        self.0.push(mark);
        if self.0.len() > MARKS_MAX {
            let closest = (1..self.0.len() - 1).min_by_key(|at| self.gap_around_ms(*at)).unwrap_or_default();
            self.0.remove(closest);
        }
    }

    fn gap_around_ms(&self, at: usize) -> i64 {
        self.0[at + 1].time_ms.saturating_sub(self.0[at - 1].time_ms)
    }
}

fn decode_mark(&[end, epoch, time_ms]: &[i64; 3]) -> Option<Mark> {
    Some(Mark { end, leader_epoch: epoch.try_into().ok()?, time_ms })
}

/// The longest limit on the age of a batch; negative if there is none.
fn longest_age_ms(config: &TopicConfig) -> i64 {
    let copy_lag_ms = config.remote.copy_lag(config.retention()).map_or(-1, |lag| lag.ms);
    config.retention().ms.max(config.local_retention().ms).max(copy_lag_ms)
}

impl PartitionLog {
    /// Notes the time if the log starts or ends with a batch without timestamps. Followers call this instead of
    /// [`PartitionLog::apply_retention`], so that a new leader knows the ages too. May block on disk.
    pub fn note_append_times(&self, high_watermark: i64, now_ms: i64) -> Result<(), StoreError> {
        self.append_times_if_needed(high_watermark, now_ms).map(drop)
    }

    /// The updated marks, or none if retention does not need them: a batch between two with timestamps expires with the
    /// later one.
    pub(crate) fn append_times_if_needed(&self, high_watermark: i64, now_ms: i64) -> Result<AppendTimes, StoreError> {
        let config = self.config();
        let log_start = self.log_start();
        if longest_age_ms(&config) >= 0 && high_watermark > log_start {
            for offset in [high_watermark - 1, log_start] {
                if self.batch_from(offset)?.is_some_and(|batch| batch.max_timestamp < 0) {
                    return Ok(self.append_times(high_watermark, now_ms)?.unwrap_or_default());
                }
            }
        }
        Ok(AppendTimes::default())
    }

    /// Marks the batches below `high_watermark` as appended by now, and returns all marks. `None` until the cluster's
    /// feature level allows storing them.
    pub(crate) fn append_times(&self, high_watermark: i64, now_ms: i64) -> Result<Option<AppendTimes>, StoreError> {
        let location = self.location();
        let config = self.config();
        let log_start = self.log_start();
        if !location.dir.stores_append_times() {
            return Ok(None);
        }

        let rows = location.dir.rows()?;
        let plog = location.plog.id();
        let stored = rows::get_append_times(&*rows, plog)?;
        let mut times =
            AppendTimes(stored.iter().filter_map(decode_mark).filter(|mark| mark.end > log_start).collect());

        // A truncation removes a suffix, so an intact mark vouches for those before it.
        while let Some(last) = times.0.last()
            && self.batch_from(last.end - 1)?.is_none_or(|batch| batch.leader_epoch != last.leader_epoch)
        {
            times.0.pop();
        }

        let marked_end = times.0.last().map_or(log_start, |mark| mark.end);
        if high_watermark > marked_end
            && let Some(batch) = self.batch_from(high_watermark - 1)?
        {
            let horizon_ms = now_ms.saturating_sub(longest_age_ms(&config).max(config.min_compaction_lag_ms));
            times.push(
                Mark { end: batch.last_offset + 1, leader_epoch: batch.leader_epoch, time_ms: now_ms },
                horizon_ms,
            );
        }

        let encoded: Vec<_> = times.0.iter().map(|mark| [mark.end, mark.leader_epoch.into(), mark.time_ms]).collect();
        // A full disk must not keep retention from freeing space. Not synced: a lost mark only delays expiry.
        if encoded != stored && !location.dir.store()?.is_full() {
            let mut out = KvBatch::default();
            rows::put_append_times(&mut out, plog, &encoded);
            rows::write_unless_full(&*rows, out)?;
        }
        Ok(Some(times))
    }

    /// The first batch that ends at or after `offset`.
    fn batch_from(&self, offset: i64) -> Result<Option<BatchMeta>, StoreError> {
        Ok(self.index(offset, 1)?.pop())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_are_bounded_and_delay_expiry_only_slightly() {
        const RETENTION_MS: i64 = 2_000;
        let mut times = AppendTimes::default();
        // One batch per millisecond.
        for now in 1..10_000 {
            times.push(Mark { end: now, leader_epoch: 0, time_ms: now }, now - RETENTION_MS);
            assert!(times.0.len() <= MARKS_MAX);
            let (exact, found) = ((now - RETENTION_MS - 1).max(0), times.end_before(now - RETENTION_MS));
            assert!((exact - RETENTION_MS / 16..=exact).contains(&found), "{found} at {now}");
        }
    }
}
