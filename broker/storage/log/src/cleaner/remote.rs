//! Compaction of uploaded batches. The caller reads and writes them.

use std::ops::Range;

use bytes::Bytes;
use millrace_metadata::config::TopicConfig;
use millrace_metadata::tiering::RemoteCleaning;
use millrace_records::{BatchView, DecodeError};

use super::aborted::Aborted;
use super::filter::{BatchFilter, LastWrite, Progress, unpack};
use super::key_map::KeyMap;
use crate::remote_state::RemoteState;
use crate::transactions::CompletedTxn;

/// One pass: [`RemotePass::map_keys`] for the dirty batches, then [`RemotePass::filter`] for all from the log start.
pub struct RemotePass {
    filter: BatchFilter,
    is_partial: bool,
}

impl RemotePass {
    /// `dirty` must end at a batch boundary. Tombstones and markers from `expiry_offset` on stay.
    pub fn new(
        config: &TopicConfig,
        state: &RemoteState,
        dirty: Range<i64>,
        expiry_offset: i64,
        map_bytes: usize,
        now_ms: i64,
    ) -> RemotePass {
        let filter = BatchFilter {
            keys: KeyMap::new(dirty.start, (dirty.end - dirty.start).max(0) as usize, map_bytes),
            survivors: None,
            dirty_start: dirty.start,
            until: dirty.end,
            aborted: Aborted::new(Vec::new()),
            producers: state.producers.iter().map(|(id, producer)| (id, LastWrite::of(producer))).collect(),
            now_ms,
            last_offset: dirty.end,
            expiry_offset,
            delete_retention_ms: config.delete_retention_ms,
            max_message_bytes: usize::try_from(config.max_message_bytes).unwrap_or(0),
            follows_evicted: false,
            progress: Progress::default(),
        };
        RemotePass { filter, is_partial: false }
    }

    /// The pass leaves the records from this offset on untouched.
    pub fn until(&self) -> i64 {
        self.filter.until
    }

    /// Whether the key map could not hold all dirty keys.
    pub fn is_partial(&self) -> bool {
        self.is_partial
    }

    /// Lowers [`RemotePass::until`]. Call it before the keys from `offset` on are mapped.
    pub fn stop_at(&mut self, offset: i64) {
        self.filter.until = self.filter.until.min(offset);
    }

    /// Keeps the records from `offset` on, because clients expect a log to end with a record.
    pub fn keep_from(&mut self, offset: i64) {
        self.filter.last_offset = offset;
    }

    /// Sets the aborted transactions that overlap the next batches.
    pub fn set_aborted(&mut self, aborted: &[CompletedTxn]) {
        self.filter.aborted = Aborted::new(aborted.to_vec());
    }

    /// Whether consumers get records from the batch.
    pub fn has_records(&self, batch: BatchView<'_>) -> bool {
        batch.count() > 0 && !batch.is_control() && !self.filter.aborted.contains(batch)
    }

    /// Notes the keys of the next dirty batch. A full key map lowers [`RemotePass::until`].
    pub fn map_keys(&mut self, batch: BatchView<'_>) -> Result<(), DecodeError> {
        if !self.has_records(batch) || batch.base_offset() >= self.until() {
            return Ok(());
        }

        let filter = &mut self.filter;
        let unpacked = unpack(batch, filter.max_message_bytes)?;
        filter.keys.hash(unpacked.records(), &mut filter.progress.records)?;
        for record in &filter.progress.records {
            let offset = batch.base_offset() + i64::from(record.offset_delta);
            if offset >= filter.dirty_start
                && let Some(key) = record.key
                && !filter.keys.insert(key, offset)
            {
                filter.until = offset;
                self.is_partial = true;
                break;
            }
        }
        Ok(())
    }

    /// What remains of the next batch, whose header is `batch`.
    pub fn filter(&mut self, batch: BatchView<'_>, bytes: &Bytes) -> Result<Option<Bytes>, DecodeError> {
        self.filter.apply(batch, bytes)
    }

    pub fn finish(self) -> RemoteCleaning {
        let BatchFilter { until, now_ms, progress, .. } = self.filter;
        RemoteCleaning {
            clean_end: until,
            cleaned_ms: now_ms,
            next_horizon_ms: progress.next_horizon_ms,
            expiry_offset: progress.first_scheduled.unwrap_or(until),
        }
    }
}

#[cfg(test)]
mod tests {
    use millrace_records::{BatchBuilder, Marker};

    use super::*;

    const NOW_MS: i64 = 1_000_000;

    #[test]
    fn only_a_full_key_map_leaves_the_pass_partial() {
        let mut records = BatchBuilder::new();
        for key in 0..100_u8 {
            records.append(1, Some(&[key]), Some(b"value"));
        }
        let batch = records.finish();

        for (map_bytes, is_partial) in [(400, true), (40_000, false)] {
            let mut pass =
                RemotePass::new(&TopicConfig::default(), &RemoteState::default(), 0..200, 0, map_bytes, NOW_MS);
            pass.map_keys(BatchView::new(&batch).unwrap()).unwrap();
            pass.stop_at(100);
            assert_eq!(pass.is_partial(), is_partial);
        }
    }

    #[test]
    fn a_horizon_from_a_disk_starts_again_in_the_bucket() {
        let config = TopicConfig { delete_retention_ms: 500, ..TopicConfig::default() };
        let mut tombstone = BatchBuilder::new();
        tombstone.append(1, Some(b"key"), None);
        let marker =
            |committed| Marker { producer_id: 1, producer_epoch: 0, coordinator_epoch: 0, committed }.encode(1);

        for mut written in [tombstone.finish(), marker(true), marker(false)] {
            millrace_records::batch::set_offset_and_epoch(&mut written, 5, -1);
            let unpacked = unpack(BatchView::new(&written).unwrap(), 1_000).unwrap();
            let cleaned = unpacked.retain(&[true], Some(2)).unwrap().freeze();

            for (dirty_start, horizon) in [(0, Some(NOW_MS + 500)), (5, Some(NOW_MS + 500)), (6, None)] {
                let mut pass = RemotePass::new(&config, &RemoteState::default(), dirty_start..10, 10, 1_000, NOW_MS);
                let kept = pass.filter(BatchView::new(&cleaned).unwrap(), &cleaned).unwrap();
                assert_eq!(kept.map(|bytes| BatchView::new(&bytes).unwrap().delete_horizon().unwrap()), horizon);
            }
        }
    }
}
