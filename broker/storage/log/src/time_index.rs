//! Finds the exact offset for a timestamp: extents and batch metadata narrow the search to one batch, whose records are
//! then scanned. Kafka: `UnifiedLog.fetchOffsetByTimestamp`, `LogSegment.findOffsetByTimestamp`.

use millrace_records::batch::BatchView;
use millrace_records::compression::StreamSource;
use millrace_records::record::{SliceSource, Source, skip_record};
use millrace_store::{BatchMeta, Extent, ReadSpec};

use crate::error::LogError;
use crate::partition_log::PartitionLog;

/// Extents or batch index entries per lookup.
const CHUNK: usize = 1024;

/// A record found by its timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampOffset {
    /// ms since 1970.
    pub timestamp: i64,
    pub offset: i64,
    /// Leader epoch of its batch.
    pub leader_epoch: i32,
}

impl PartitionLog {
    /// The first record at or after the log start whose timestamp is at least `target`; may block on disk.
    pub fn offset_for_timestamp(&self, target: i64) -> Result<Option<TimestampOffset>, LogError> {
        let start = self.log_start();
        let mut from = start;
        loop {
            let extents = self.extents(from, CHUNK)?;
            for extent in &extents {
                if extent.max_timestamp < target || extent.last_offset < start {
                    continue;
                }
                if let Some(found) = self.search(*extent, start, target)? {
                    return Ok(Some(found));
                }
            }

            match extents.last() {
                Some(last) if extents.len() == CHUNK => from = last.last_offset + 1,
                _ => return Ok(None),
            }
        }
    }

    /// The record with the largest timestamp, the first one if several have it (KIP-734); may block on disk.
    pub fn max_timestamp(&self) -> Result<Option<TimestampOffset>, LogError> {
        let start = self.log_start();
        let mut from = start;
        let mut trimmed = None;
        let mut best: Option<Extent> = None;
        loop {
            let extents = self.extents(from, CHUNK)?;
            for extent in extents.iter().filter(|e| e.last_offset >= start && e.max_timestamp >= 0) {
                if extent.first_offset < start {
                    // Its max timestamp may be that of a deleted record.
                    trimmed = self.max_in_extent(*extent, start)?;
                } else if best.is_none_or(|b| extent.max_timestamp > b.max_timestamp) {
                    best = Some(*extent);
                }
            }
            match extents.last() {
                Some(last) if extents.len() == CHUNK => from = last.last_offset + 1,
                _ => break,
            }
        }

        let Some(best) = best else { return Ok(trimmed) };
        Ok(newer(trimmed, self.max_in_extent(best, start)?))
    }

    fn max_in_extent(&self, extent: Extent, start: i64) -> Result<Option<TimestampOffset>, LogError> {
        let mut trimmed = None;
        let mut top: Option<BatchMeta> = None;
        self.each_meta(extent, start, &mut |meta| {
            if meta.base_offset < start {
                trimmed = self.search_batch(meta, start, |batch| max_in_batch(batch, start))?;
            } else if meta.max_timestamp >= 0 && top.is_none_or(|t| meta.max_timestamp > t.max_timestamp) {
                top = Some(meta);
            }
            Ok(true)
        })?;

        let Some(top) = top else { return Ok(trimmed) };
        let found = self.search_batch(top, start, |batch| first_at_or_after(batch, start, top.max_timestamp))?;
        Ok(newer(trimmed, found))
    }

    fn search(&self, extent: Extent, start: i64, target: i64) -> Result<Option<TimestampOffset>, LogError> {
        let mut found = None;
        self.each_meta(extent, start, &mut |meta| {
            if meta.max_timestamp >= target {
                found = self.search_batch(meta, start, |batch| first_at_or_after(batch, start, target))?;
            }
            Ok(found.is_none())
        })?;
        Ok(found)
    }

    /// Visits the batches of `extent` that end at or after `start`, until `visit` returns false.
    fn each_meta(
        &self,
        extent: Extent,
        start: i64,
        visit: &mut dyn FnMut(BatchMeta) -> Result<bool, LogError>,
    ) -> Result<(), LogError> {
        let mut from = extent.first_offset.max(start);
        while from <= extent.last_offset {
            let metas = self.index(from, CHUNK)?;
            let Some(last) = metas.last() else {
                return Ok(());
            };
            from = last.last_offset + 1;
            for meta in metas {
                if meta.base_offset > extent.last_offset || !visit(meta)? {
                    return Ok(());
                }
            }
        }

        Ok(())
    }

    fn search_batch(
        &self,
        meta: BatchMeta,
        start: i64,
        find: impl FnOnce(BatchView<'_>) -> Option<TimestampOffset>,
    ) -> Result<Option<TimestampOffset>, LogError> {
        let from = meta.base_offset.max(start);
        let spec = ReadSpec { from, until: meta.last_offset + 1, max_bytes: 1, at_least_one: true, copy: false };
        let chunk = self.read(spec)?;
        let Some(batch) = chunk.batches.first().and_then(|b| BatchView::new(b)) else {
            return Ok(None);
        };
        Ok(find(batch))
    }
}

/// The record with the larger timestamp, or `first` if they are equal.
fn newer(first: Option<TimestampOffset>, second: Option<TimestampOffset>) -> Option<TimestampOffset> {
    second.filter(|second| first.is_none_or(|first| second.timestamp > first.timestamp)).or(first)
}

/// The first record with offset ≥ `start` and timestamp ≥ `target`. Returns `None` for a malformed batch, which
/// validation rules out.
pub fn first_at_or_after(batch: BatchView<'_>, start: i64, target: i64) -> Option<TimestampOffset> {
    let mut found = None;
    each_record(batch, |record| {
        if record.timestamp >= target && record.offset >= start {
            found = Some(record);
        }
        found.is_none()
    });
    found
}

/// The first record with the largest timestamp among those with offset ≥ `start`.
pub fn max_in_batch(batch: BatchView<'_>, start: i64) -> Option<TimestampOffset> {
    let mut max = None;
    each_record(batch, |record| {
        if record.timestamp >= 0 && record.offset >= start {
            max = newer(max, Some(record));
        }
        true
    });
    max
}

/// Visits the records until `visit` returns false or one is malformed.
fn each_record(batch: BatchView<'_>, visit: impl FnMut(TimestampOffset) -> bool) {
    match batch.codec() {
        0 => visit_records(&mut SliceSource::new(batch.payload()), batch, visit),
        codec => {
            // Validation enforced the decompression limit on append.
            if let Ok(mut source) = StreamSource::new(codec, batch.payload(), u64::MAX) {
                visit_records(&mut source, batch, visit);
            }
        }
    }
}

fn visit_records(source: &mut impl Source, batch: BatchView<'_>, mut visit: impl FnMut(TimestampOffset) -> bool) {
    for _ in 0..batch.count() {
        let Ok(record) = skip_record(source) else { return };
        let offset = batch.base_offset() + i64::from(record.offset_delta);
        let timestamp = batch.record_timestamp(record.timestamp_delta);
        if !visit(TimestampOffset { timestamp, offset, leader_epoch: batch.leader_epoch() }) {
            return;
        }
    }
}
