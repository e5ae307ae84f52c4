//! RocksDB options, scans and error conversion that both stores use.

use std::io;
use std::path::Path;

use rocksdb::{
    BlockBasedOptions, Cache, DBCompressionType, DBRecoveryMode, DBWithThreadMode, ErrorKind, MultiThreaded, Options,
};

use crate::error::{StoreError, corrupt};

pub type Db = DBWithThreadMode<MultiThreaded>;

const STATE_BLOCK: usize = 8 << 10;
/// RocksDB's limit on open files, independent of the number of logs and the data size.
pub const MAX_OPEN_FILES: i32 = 384;

/// Receives a row's key and value, and returns whether to continue.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8]) -> Result<bool, StoreError> + 'a;

pub fn base_options(write_buffer: usize) -> Options {
    // String-only options come first: parsing copies `Options` without the references that the setters keep alive.
    let strings = "avoid_flush_during_shutdown=true;avoid_flush_during_recovery=true;\
                   skip_checking_sst_file_sizes_on_db_open=true";
    let mut o = Options::default().get_options_from_string(strings).unwrap_or_default();
    o.create_if_missing(true);
    o.create_missing_column_families(true);
    o.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    o.set_track_and_verify_wals_in_manifest(true);
    o.set_max_total_wal_size(4 * write_buffer as u64);
    o.set_bytes_per_sync(1 << 20);
    o.set_max_background_jobs(2);
    o.set_max_subcompactions(1);
    o.set_max_open_files(MAX_OPEN_FILES);
    o.set_advise_random_on_open(false);
    o.set_avoid_unnecessary_blocking_io(true);
    o.set_skip_stats_update_on_db_open(true);
    o.set_stats_dump_period_sec(0);
    o.set_stats_persist_period_sec(0);
    o.set_keep_log_file_num(3);
    o.set_max_log_file_size(4 << 20);
    o.set_enable_write_thread_adaptive_yield(false);
    o.set_allow_concurrent_memtable_write(false);
    o.set_max_manifest_file_size(16 << 20);
    o
}

pub fn state_options(o: &mut Options, write_buffer: usize, cache: &Cache) {
    let mut table = BlockBasedOptions::default();
    table.set_block_size(STATE_BLOCK);
    table.set_block_cache(cache);
    table.set_bloom_filter(10.0, false);
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    o.set_block_based_table_factory(&table);
    o.set_write_buffer_size(write_buffer);
    o.set_max_write_buffer_number(2);
    o.set_arena_block_size(64 << 10);
    o.set_compression_type(DBCompressionType::Lz4);
    o.set_target_file_size_base(8 << 20);
    o.set_max_bytes_for_level_base(32 << 20);
}

pub fn scan_rows(
    mut rows: rocksdb::DBRawIteratorWithThreadMode<'_, Db>,
    from: &[u8],
    visit: &mut Visit<'_>,
    failed: impl FnOnce(&rocksdb::Error) -> StoreError,
) -> Result<(), StoreError> {
    rows.seek(from);
    while let Some((key, value)) = rows.item() {
        if !visit(key, value)? {
            return Ok(());
        }
        rows.next();
    }
    rows.status().map_err(|e| failed(&e))
}

/// Decodes the errno, which the `rocksdb` crate exposes only as text.
fn io_kind(error: &rocksdb::Error) -> io::ErrorKind {
    let text = error.as_ref();
    if text.contains("No space left") || text.contains("NoSpace") {
        io::ErrorKind::StorageFull
    } else if text.contains("Disk quota exceeded") {
        io::ErrorKind::QuotaExceeded
    } else if text.contains("No such file or directory") {
        io::ErrorKind::NotFound
    } else {
        io::ErrorKind::Other
    }
}

/// RocksDB resumes after a full disk, but not after an exceeded quota.
pub fn write_failed(path: &Path, error: &rocksdb::Error) -> StoreError {
    let path = path.display().to_string();
    if io_kind(error) == io::ErrorKind::StorageFull {
        StoreError::Full { path, free: 0, needed: 0 }
    } else {
        StoreError::Poisoned { path, what: error.to_string() }
    }
}

pub fn read_failed(path: &Path, error: &rocksdb::Error) -> StoreError {
    let what = format!("cannot read: {error}");
    // A lack of descriptors passes, and must not start a repair.
    if what.contains("Too many open files") {
        return StoreError::Refused { path: path.display().to_string(), what };
    }
    corrupt(path, what)
}

pub fn open_failed(path: &Path, error: &rocksdb::Error) -> StoreError {
    if error.kind() == ErrorKind::Corruption || io_kind(error) == io::ErrorKind::NotFound {
        return corrupt(path, format!("RocksDB is damaged: {error}"));
    }
    let what = if matches!(io_kind(error), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) {
        "no space left to open the database; free some space, or choose another directory".to_owned()
    } else {
        format!("cannot open the database: {error}")
    };
    StoreError::Refused { path: path.display().to_string(), what }
}

/// Total and available bytes of the file system that holds `path`.
pub fn disk_space(path: &Path) -> io::Result<(u64, u64)> {
    let stat = rustix::fs::statvfs(path)?;
    Ok((stat.f_blocks * stat.f_frsize, stat.f_bavail * stat.f_frsize))
}
