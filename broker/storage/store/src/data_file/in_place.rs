//! Turns a write-once journal segment into an SST file, without copying the batches that are in SST blocks.

use std::fs::OpenOptions;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use millrace_kv::StoreError;

use super::holes::joined;
use super::writer::io_failed;
use crate::api::{Batch, PlogId};
use crate::db::page_cache;
use crate::disk::aligned::ALIGN;
use crate::journal::frame;
use crate::journal::segment::{Segment, SegmentBatch};
use crate::rows::{Place, data_key};
use crate::sst::block::{internal_key, prefix_len};
use crate::sst::table::Table;

/// Collects the index of a segment's live batches. The groups stay unchanged, so the segment can still be replayed.
pub(crate) struct InPlace<'a> {
    segment: &'a Segment,
    table: Table,
    trust_batch_crc: bool,
    /// Byte ranges to evict from the page cache.
    evictions: Vec<Range<u64>>,
    /// The bytes of all batches in the file.
    bytes: u64,
}

impl<'a> InPlace<'a> {
    pub(crate) fn new(segment: &'a Segment, trust_batch_crc: bool) -> InPlace<'a> {
        let table = Table::at(segment.position.next_multiple_of(ALIGN as u64));
        InPlace { segment, table, trust_batch_crc, evictions: Vec::new(), bytes: segment.batch_bytes }
    }

    /// Adds a batch of the segment. Batches must arrive in key order. With `evict`, one that stays leaves the
    /// page cache when the file is finished.
    pub(crate) fn put(&mut self, log: PlogId, batch: &Batch, at: SegmentBatch, evict: bool) -> Place {
        let SegmentBatch { slot, stays, .. } = at;
        let key = internal_key(data_key(self.segment.number, log, batch.last_offset));
        let checksum = frame::whole_crc(&batch.bytes, self.trust_batch_crc && stays);
        if !stays {
            self.bytes += batch.bytes.len() as u64;
            return Place { slot: self.table.put(&key, &batch.bytes), checksum, journal_copy: Some(slot) };
        }

        let len = batch.bytes.len() as u32;
        let block = self.table.link(&key, len, slot.position() - prefix_len(len) as u64);
        if evict {
            self.evictions.push(block);
        }
        Place { slot, checksum, journal_copy: None }
    }

    /// Appends the copied batches and the index to the segment, and syncs it. Returns the bytes of all batches in it.
    pub(crate) fn finish(self) -> Result<u64, StoreError> {
        let (end, position) = self.table.finish();
        let path = &self.segment.source.path;
        write_end(path, &end, position, self.evictions).map_err(|error| io_failed(path, &error))?;
        Ok(self.bytes)
    }
}

fn write_end(path: &Path, end: &[u8], position: u64, evictions: Vec<Range<u64>>) -> io::Result<()> {
    let file = OpenOptions::new().write(true).open(path)?;
    file.write_all_at(end, position)?;
    file.set_len(position + end.len() as u64)?;
    file.sync_data()?;

    // The kernel evicts only whole folios.
    for bytes in joined(evictions, ALIGN as u64) {
        page_cache::evict(&file, bytes);
    }
    Ok(())
}
