//! Turns a write-once journal segment into an SST file, without copying its large batches.

use std::fs::OpenOptions;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use millrace_kv::StoreError;

use crate::api::{Batch, PlogId};
use crate::db::page_cache;
use crate::disk::aligned::ALIGN;
use crate::journal::segment::Segment;
use crate::schema::data_key;
use crate::sst::block::internal_key;
use crate::sst::table::TableEnd;

/// A batch for the file.
pub(crate) struct Row<'a> {
    pub log: PlogId,
    pub batch: &'a Batch,
    /// The position of its own block in the segment. Without one, it is copied.
    pub block: Option<u64>,
    /// It leaves the page cache when the file is finished.
    pub evict: bool,
}

/// Appends the index of `rows`, which must be in key order, to the segment and syncs it. The groups stay unchanged, so the
/// segment can still be replayed. Returns the bytes of all batches in the file.
pub(crate) fn finish<'a>(segment: &Segment, rows: impl Iterator<Item = Row<'a>>) -> Result<u64, StoreError> {
    let start = segment.position.next_multiple_of(ALIGN as u64);
    let mut table = TableEnd::at(start);
    let mut evictions = Vec::new();
    let mut bytes = segment.batch_bytes;

    for Row { log, batch, block, evict } in rows {
        let key = internal_key(data_key(segment.number, log, batch.last_offset));
        match block {
            Some(position) => {
                let range = table.link(&key, batch.bytes.len() as u32, position);
                evictions.extend(evict.then_some(range));
            }
            None => {
                table.put(&key, &batch.bytes);
                bytes += batch.bytes.len() as u64;
            }
        }
    }

    let end = table.finish();
    let path = &segment.source.path;
    let write = || {
        let file = OpenOptions::new().write(true).open(path)?;
        file.write_all_at(&end, start)?;
        file.set_len(start + end.len() as u64)?;
        file.sync_data()?;
        for bytes in joined(evictions) {
            page_cache::evict(&file, bytes);
        }
        Ok(bytes)
    };

    write().map_err(|error| failed(path, &error))
}

/// Joins ranges that have less than a page between them, because the kernel evicts only whole folios.
fn joined(mut ranges: Vec<Range<u64>>) -> Vec<Range<u64>> {
    ranges.sort_unstable_by_key(|range| range.start);
    ranges.dedup_by(|next, last| {
        let is_adjacent = next.start < last.end + ALIGN as u64;
        if is_adjacent {
            last.end = next.end;
        }
        is_adjacent
    });
    ranges
}

fn failed(path: &Path, error: &io::Error) -> StoreError {
    let path = path.display().to_string();
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => StoreError::Full { path, free: 0, needed: 0 },
        _ => StoreError::Poisoned { path, what: format!("failed to write the index: {error}") },
    }
}
