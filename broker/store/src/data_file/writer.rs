//! Writes an SST file and ingests it into RocksDB.

use std::fs::{File, OpenOptions};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use millrace_kv::StoreError;
use millrace_kv::rocks::write_failed;
use rocksdb::{IngestExternalFileOptions, SstFileWriter};

use super::deleter::FileDeleter;
use crate::db::engine::Engine;
use crate::db::page_cache;
use crate::disk::io;
use crate::journal::pool::Pool;
use crate::schema::{FileId, data_key};

/// Writeback starts in steps of this many bytes, one step behind the writer. Journal syncs wait for each step: measured
/// at 200 MB/s, 2.7 ms (p90) with 1 MiB steps and 1.4 ms with these.
const WRITEBACK_STEP: u64 = 256 << 10;

/// Throttles a file write, which shares the disk with the journal. Each writeback step takes at least `step`, unless a
/// thread is waiting.
#[derive(Clone, Copy)]
pub(crate) struct Pacing<'a> {
    pub pool: &'a Pool,
    pub step: Duration,
}

impl<'a> Pacing<'a> {
    /// Spreads a file of `bytes` over `time`.
    pub(crate) fn over(pool: &'a Pool, time: Duration, bytes: u64) -> Pacing<'a> {
        let steps = u32::try_from(bytes / WRITEBACK_STEP).unwrap_or(u32::MAX).max(1);
        Pacing { pool, step: time / steps }
    }

    /// Takes at least `time` per MiB.
    pub(crate) fn per_mib(pool: &'a Pool, time: Duration) -> Pacing<'a> {
        Pacing::over(pool, time, 1 << 20)
    }
}

/// An SST file being written. Rows must arrive in key order.
pub(crate) struct SstFile<'a> {
    writer: SstFileWriter<'a>,
    path: PathBuf,
    writeback: Option<Writeback<'a>>,
    /// Byte ranges to evict from the page cache.
    evictions: Vec<Range<u64>>,
    /// The start of such a range, while its end is unknown.
    evict_from: Option<u64>,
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
        let writeback = OpenOptions::new().write(true).open(path).ok().map(|file| Writeback::new(file, pacing));
        let mut file = SstFile { writer, path: path.to_owned(), writeback, evictions: Vec::new(), evict_from: None };
        let out = fill(&mut file)?;
        file.writer.finish().map_err(|e| write_failed(path, &e))?;
        file.evictions.extend(file.evict_from.map(|from| from..file.writer.file_size()));
        if let Some(writeback) = &file.writeback {
            for bytes in file.evictions.drain(..) {
                page_cache::evict(&writeback.file, bytes);
            }
        }
        Ok(out)
    }

    /// Adds a row. With `evict`, it leaves the page cache when the file is finished.
    pub(crate) fn put(&mut self, key: &[u8], value: &[u8], evict: bool) -> Result<(), StoreError> {
        self.writer.put(key, value).map_err(|e| write_failed(&self.path, &e))?;
        if evict != self.evict_from.is_some() {
            // RocksDB has written the preceding rows, but not this one.
            let at = self.writer.file_size();
            match self.evict_from.take() {
                None => self.evict_from = Some(at),
                Some(from) => self.evictions.push(from..at),
            }
        }

        if let Some(writeback) = &mut self.writeback {
            writeback.wrote(value.len() as u64);
        }
        Ok(())
    }
}

/// Moves a finished file into its bucket, replacing any file with that number that a crash left. Durable with RocksDB's
/// next synced write at the latest.
pub(crate) fn ingest(
    deleter: &FileDeleter,
    engine: &Engine,
    (bucket, file): FileId,
    path: &Path,
) -> Result<(), StoreError> {
    remove(engine, (bucket, file))?;
    let mut options = IngestExternalFileOptions::default();
    // RocksDB falls back to a copy only after some of the errors that link(2) reports.
    options.set_move_files(deleter.link((bucket, file), path));
    options.set_snapshot_consistency(false);

    // Files never overlap, so each fits the last level. RocksDB would otherwise check that by reading the next file,
    // and fail if that one is damaged.
    options.set_ingest_behind(true);

    let family = engine.family(&bucket.name())?;
    let ingested = engine.db.ingest_external_file_cf_opts(&family, &options, vec![path]);
    ingested.map_err(|e| {
        deleter.schedule((bucket, file));
        write_failed(path, &e)
    })
}

/// Removes a file from its bucket, if present. RocksDB unlinks it after the last reader finishes.
pub(crate) fn remove(engine: &Engine, (bucket, file): FileId) -> Result<(), StoreError> {
    let family = engine.family(&bucket.name())?;
    let from = data_key(file, 0, 0);
    let to = data_key(file, u64::MAX, i64::MAX);
    engine.db.delete_file_in_range_cf(&family, from, to).map_err(|e| write_failed(engine.path(), &e))
}

struct Writeback<'a> {
    file: File,
    pacing: Pacing<'a>,
    /// When the next step may begin.
    due: Instant,
    written: u64,
    submitted: u64,
}

impl<'a> Writeback<'a> {
    fn new(file: File, pacing: Pacing<'a>) -> Self {
        Writeback { file, pacing, due: Instant::now(), written: 0, submitted: 0 }
    }

    fn wrote(&mut self, bytes: u64) {
        self.written += bytes;
        // RocksDB buffers up to one step itself.
        while self.written - self.submitted >= 2 * WRITEBACK_STEP {
            self.sync_range(self.submitted, libc::SYNC_FILE_RANGE_WRITE);
            if self.submitted >= WRITEBACK_STEP {
                let wait =
                    libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
                self.sync_range(self.submitted - WRITEBACK_STEP, wait);
            }
            self.submitted += WRITEBACK_STEP;
            self.due += self.pacing.step;
            self.pacing.pool.throttle(self.due);
        }
    }

    fn sync_range(&self, at: u64, flags: libc::c_uint) {
        io::sync_range(&self.file, at..at + WRITEBACK_STEP, flags);
    }
}

/// Removes a temporary file, if it exists.
pub(crate) fn remove_leftover(path: &Path) -> Result<(), StoreError> {
    match std::fs::remove_file(path) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(StoreError::Poisoned {
            path: path.display().to_string(),
            what: format!("failed to remove the file: {e}"),
        }),
        _ => Ok(()),
    }
}
