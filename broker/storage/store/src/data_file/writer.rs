//! Writes a data file in key order.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Instant;

use crc_fast::crc32_iscsi;
use millrace_kv::StoreError;

use super::holes::joined;
use super::pacing::{Pacing, WRITEBACK_STEP};
use crate::db::page_cache;
use crate::disk::io::sync_range;
use crate::rows::Place;
use crate::sst::block::internal_key;
use crate::sst::table::Table;

/// An SST file being written. Rows must arrive in key order.
pub(crate) struct SstFile<'a> {
    table: Table,
    path: &'a Path,
    writeback: Writeback<'a>,
    /// Byte ranges to evict from the page cache.
    evictions: Vec<Range<u64>>,
}

impl SstFile<'_> {
    /// Creates, fills and syncs the file at `path`, which must not exist. `fill` must add at least one row.
    pub(crate) fn with<T, E: From<StoreError>>(
        path: &Path,
        pacing: Pacing<'_>,
        fill: impl FnOnce(&mut SstFile<'_>) -> Result<T, E>,
    ) -> Result<T, E> {
        let failed = |error| io_failed(path, &error);
        let file = File::create_new(path).map_err(failed)?;
        // Waiting for writeback consumes its error, but only on the descriptor that waits.
        let synced = File::open(path).map_err(failed)?;

        let writeback = Writeback { file, pacing, due: Instant::now(), submitted: 0 };
        let mut sst = SstFile { table: Table::at(0), path, writeback, evictions: Vec::new() };
        let filled = fill(&mut sst)?;

        let (end, position) = sst.table.finish();
        sst.writeback.file.write_all_at(&end, position).map_err(failed)?;
        synced.sync_data().map_err(failed)?;
        for bytes in joined(sst.evictions, 0) {
            page_cache::evict(&synced, bytes);
        }
        Ok(filled)
    }

    /// Adds a row. With `evict`, it leaves the page cache when the file is finished.
    pub(crate) fn put(&mut self, key: [u8; 24], value: &[u8], evict: bool) -> Result<Place, StoreError> {
        let slot = self.table.put(&internal_key(key), value);
        if evict {
            self.evictions.push(slot.range(value.len() as u32));
        }

        self.table
            .flush(WRITEBACK_STEP as usize, |bytes, position| self.writeback.write(bytes, position))
            .map_err(|error| io_failed(self.path, &error))?;
        Ok(Place { slot, checksum: crc32_iscsi(value), journal_copy: None })
    }
}

struct Writeback<'a> {
    file: File,
    pacing: Pacing<'a>,
    /// When the next step may begin.
    due: Instant,
    submitted: u64,
}

impl Writeback<'_> {
    fn write(&mut self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, position)?;

        let written = position + bytes.len() as u64;
        while written - self.submitted >= WRITEBACK_STEP {
            self.sync_step(self.submitted, libc::SYNC_FILE_RANGE_WRITE);
            if self.submitted >= WRITEBACK_STEP {
                let wait =
                    libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
                self.sync_step(self.submitted - WRITEBACK_STEP, wait);
            }

            self.submitted += WRITEBACK_STEP;
            self.due += self.pacing.step;
            self.pacing.pool.throttle(self.due);
        }
        Ok(())
    }

    fn sync_step(&self, at: u64, flags: libc::c_uint) {
        sync_range(&self.file, at..at + WRITEBACK_STEP, flags);
    }
}

pub(super) fn io_failed(path: &Path, error: &io::Error) -> StoreError {
    let path = path.display().to_string();
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => StoreError::Full { path, free: 0, needed: 0 },
        _ => StoreError::Poisoned { path, what: format!("failed to write the data file: {error}") },
    }
}

/// Removes a temporary file, if it exists.
pub(crate) fn remove_leftover(path: &Path) -> Result<(), StoreError> {
    match std::fs::remove_file(path) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => Err(StoreError::Poisoned {
            path: path.display().to_string(),
            what: format!("failed to remove the file: {e}"),
        }),
        _ => Ok(()),
    }
}
