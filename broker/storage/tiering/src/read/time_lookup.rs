//! Finds an uploaded record by its timestamp. The summaries in the pages lead to its block.

use std::ops::Range;

use millrace_log::TimestampOffset;
use millrace_log::time_index::{first_at_or_after, max_in_batch};
use millrace_metadata::tiering::Location;
use millrace_records::BatchView;
use millrace_replica::TimeQuery;

use crate::cursor::Cursor;
use crate::error::TieringError;
use crate::format::BLOCK;
use crate::objects::Objects;

/// Looks among the batches of the manifest `root` that overlap `offsets`.
pub async fn find_by_time(
    objects: &Objects,
    root: Option<Location>,
    offsets: Range<i64>,
    query: TimeQuery,
) -> Result<Option<TimestampOffset>, TieringError> {
    let target = match query {
        TimeQuery::AtOrAfter(target) => target,
        TimeQuery::Max => max_timestamp(objects, root, &offsets).await?,
    };
    if target < 0 {
        return Ok(None);
    }

    let mut cursor = Cursor::at_root(objects, root).await?;
    while let Some(entry) = cursor.next_entry(offsets.start).filter(|entry| entry.start < offsets.end) {
        if entry.max_timestamp < target {
            continue;
        }
        if entry.level != BLOCK {
            cursor.open(objects, entry).await?;
            continue;
        }

        let block = objects.block(entry.location).await?;
        let batches = block.batches_from(offsets.start).take_while(|batch| batch.base_offset() < offsets.end);
        let mut candidates = batches.filter(|batch| batch.max_timestamp() >= target);
        if let Some(found) = candidates.find_map(|batch| first_at_or_after(batch, offsets.start, target)) {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// Opens only the entries at the two ends of `offsets`.
async fn max_timestamp(objects: &Objects, root: Option<Location>, offsets: &Range<i64>) -> Result<i64, TieringError> {
    let mut cursor = Cursor::at_root(objects, root).await?;
    let mut max = -1;

    while let Some(entry) = cursor.next_entry(offsets.start).filter(|entry| entry.start < offsets.end) {
        let is_inside = entry.start >= offsets.start && entry.end <= offsets.end;
        if entry.max_timestamp <= max || is_inside {
            max = max.max(entry.max_timestamp);
        } else if entry.level != BLOCK {
            cursor.open(objects, entry).await?;
        } else {
            let block = objects.block(entry.location).await?;
            let batches = block.batches_from(offsets.start).take_while(|batch| batch.base_offset() < offsets.end);
            max = batches.filter_map(|batch| max_timestamp_from(batch, offsets.start)).fold(max, i64::max);
        }
    }
    Ok(max)
}

/// The header's timestamp may be that of a record below `start`.
fn max_timestamp_from(batch: BatchView<'_>, start: i64) -> Option<i64> {
    if batch.base_offset() < start {
        return max_in_batch(batch, start).map(|record| record.timestamp);
    }
    (batch.count() > 0).then(|| batch.max_timestamp())
}
