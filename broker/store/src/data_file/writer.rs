//! Writes one SST file for ingestion and hands it to RocksDB.

use std::fs::{File, OpenOptions};
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use millrace_kv::StoreError;
use millrace_kv::rocks::write_failed;
use rocksdb::{IngestExternalFileOptions, SstFileWriter};

use super::deleter::Remains;
use crate::db::engine::Engine;
use crate::db::page_cache;
use crate::journal::pool::Pool;
use crate::schema::{FileId, data_key};

/// Dirty pages are handed to the device in steps of this many bytes, one step behind the writer. The journal waits behind
/// each of them: measured at 200 MB/s, 2.7 ms (p90) with steps of 1 MiB and 1.4 ms with these.
const WRITEBACK_STEP: u64 = 256 << 10;

/// How a file is written beside the journal, which shares the disk with it: each step takes at least `step`, unless
/// somebody waits for the file.
#[derive(Clone, Copy)]
pub(crate) struct Pacing<'a> {
    pub pool: &'a Pool,
    pub step: Duration,
}

impl<'a> Pacing<'a> {
    /// For a file of `bytes` that may take `time`.
    pub(crate) fn over(pool: &'a Pool, time: Duration, bytes: u64) -> Pacing<'a> {
        let steps = u32::try_from(bytes / WRITEBACK_STEP).unwrap_or(u32::MAX).max(1);
        Pacing { pool, step: time / steps }
    }

    /// For a file of which each MiB takes at least `time`.
    pub(crate) fn per_mib(pool: &'a Pool, time: Duration) -> Pacing<'a> {
        Pacing::over(pool, time, 1 << 20)
    }
}

/// A file that is being filled with rows in key order.
pub(crate) struct SstFile<'a> {
    writer: SstFileWriter<'a>,
    path: PathBuf,
    pace: Option<Pace<'a>>,
    /// Parts that are not to stay in the page cache …
    passing: Vec<Range<u64>>,
    /// … and where one begins that goes on.
    passes_from: Option<u64>,
}

impl<'a> SstFile<'a> {
    /// `path` must not exist.
    pub(crate) fn with<T>(
        engine: &Engine,
        path: &Path,
        pacing: Pacing<'_>,
        fill: impl FnOnce(&mut SstFile<'_>) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let writer = SstFileWriter::create(&engine.data_options);
        writer.open(path).map_err(|e| write_failed(path, &e))?;
        let pace = OpenOptions::new().write(true).open(path).ok().map(|file| Pace::new(file, pacing));
        let mut file = SstFile { writer, path: path.to_owned(), pace, passing: Vec::new(), passes_from: None };
        let out = fill(&mut file)?;
        file.writer.finish().map_err(|e| write_failed(path, &e))?;
        file.passing.extend(file.passes_from.map(|from| from..file.writer.file_size()));
        if let Some(pace) = &file.pace {
            file.passing.drain(..).for_each(|bytes| page_cache::evict(&pace.file, bytes));
        }
        Ok(out)
    }

    /// Adds a row. One that `passes` leaves the page cache when the file is finished.
    pub(crate) fn put(&mut self, key: &[u8], value: &[u8], passes: bool) -> Result<(), StoreError> {
        self.writer.put(key, value).map_err(|e| write_failed(&self.path, &e))?;
        if passes != self.passes_from.is_some() {
            // RocksDB has written what came before this row, and not the row itself.
            let at = self.writer.file_size();
            match self.passes_from.take() {
                None => self.passes_from = Some(at),
                Some(from) => self.passing.push(from..at),
            }
        }
        if let Some(pace) = &mut self.pace {
            pace.wrote(value.len() as u64);
        }
        Ok(())
    }
}

/// Moves a finished file into its bucket under its number, in the place of what a crash may have left there; durable
/// with the next synced write of RocksDB at the latest.
pub(crate) fn ingest(
    remains: &Remains,
    engine: &Engine,
    (bucket, file): FileId,
    path: &Path,
) -> Result<(), StoreError> {
    remove(engine, (bucket, file))?;
    let mut options = IngestExternalFileOptions::default();
    // RocksDB falls back to a copy only after some of the errors that link(2) reports.
    options.set_move_files(remains.keep((bucket, file), path));
    options.set_snapshot_consistency(false);
    let family = engine.family(&bucket.name())?;
    let taken = engine.db.ingest_external_file_cf_opts(&family, &options, vec![path]);
    taken.map_err(|e| {
        remains.add((bucket, file));
        write_failed(path, &e)
    })
}

/// Removes a file from its bucket, if it is there. Its space returns when the last reader is done.
pub(crate) fn remove(engine: &Engine, (bucket, file): FileId) -> Result<(), StoreError> {
    let family = engine.family(&bucket.name())?;
    let (from, to) = (data_key(file, 0, 0), data_key(file, u64::MAX, i64::MAX));
    engine.db.delete_file_in_range_cf(&family, from, to).map_err(|e| write_failed(engine.path(), &e))
}

struct Pace<'a> {
    file: File,
    pacing: Pacing<'a>,
    /// When the next step may begin.
    due: Instant,
    written: u64,
    handed: u64,
}

impl<'a> Pace<'a> {
    fn new(file: File, pacing: Pacing<'a>) -> Self {
        Pace { file, pacing, due: Instant::now(), written: 0, handed: 0 }
    }

    fn wrote(&mut self, bytes: u64) {
        self.written += bytes;
        // RocksDB holds back up to a step in its own buffer.
        while self.written - self.handed >= 2 * WRITEBACK_STEP {
            self.sync_range(self.handed, libc::SYNC_FILE_RANGE_WRITE);
            if self.handed >= WRITEBACK_STEP {
                let wait =
                    libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
                self.sync_range(self.handed - WRITEBACK_STEP, wait);
            }
            self.handed += WRITEBACK_STEP;
            self.due += self.pacing.step;
            self.pacing.pool.linger(self.due);
        }
    }

    fn sync_range(&self, at: u64, flags: libc::c_uint) {
        // SAFETY: the descriptor is open. The result does not matter: this only spreads out the work of the sync
        // that follows, and that one reports errors.
        let _ = unsafe {
            libc::sync_file_range(self.file.as_raw_fd(), at as libc::off64_t, WRITEBACK_STEP as libc::off64_t, flags)
        };
    }
}

/// Removes what an earlier attempt left.
pub(crate) fn remove_leftover(path: &Path) -> Result<(), StoreError> {
    match std::fs::remove_file(path) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
            Err(StoreError::Poisoned { path: path.display().to_string(), what: format!("cannot remove: {e}") })
        }
        _ => Ok(()),
    }
}
