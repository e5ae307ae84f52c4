//! Opens RocksDB, and gives access to its column families.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use millrace_kv::rocks::{Db, Visit, base_options, open_failed, read_failed, scan_rows, state_options, write_failed};
use millrace_kv::sync_ledger::SyncLedger;
use millrace_kv::{KvBatch, KvOp, StoreError, corrupt};
use rocksdb::{
    BlockBasedOptions, BoundColumnFamily, Cache, ColumnFamilyDescriptor, DBCompressionType, ErrorKind, Options,
    ReadOptions, ReadTier, WriteBatch,
};

use super::data_files::DataFiles;
use super::file_system;
use super::shared_batches::SharedBatches;
use crate::disk::directory::VERIFY_MARK;
use crate::options::DATA_BLOCK;
use crate::rows::FileId;
use crate::stats::EngineStats;

pub(crate) const META: &str = "meta";
pub(crate) const ROWS: &str = "rows";
const STATE_CACHE: usize = 16 << 20;
/// Cache for recently read data blocks, in bytes. Blocks pinned by responses in flight are additional.
const DATA_CACHE: usize = 4 << 20;
/// The store opens up to 200 more files itself.
const MAX_OPEN_FILES: i32 = 256;
const STATE_WRITE_BUFFER: usize = 4 << 20;

/// An open RocksDB of a log store.
pub(crate) struct Engine {
    pub db: Db,
    pub files: DataFiles,
    pub(super) shared: SharedBatches,
    pub data_options: Options,
    path: PathBuf,
    caches: [Cache; 2],
    /// `None` if the database is read-only.
    ledger: Option<SyncLedger>,
    /// The first checksum failure in `meta` or `rows`.
    pub index_damage: OnceLock<StoreError>,
}

pub(crate) enum Access {
    Write(SyncLedger),
    /// Changes no file.
    Read,
}

fn data_options(cache: &Cache) -> Options {
    let mut table = BlockBasedOptions::default();
    table.set_block_size(DATA_BLOCK);
    // The page cache does the caching. This cache exists because RocksDB pins a block only if it is cached, and copies
    // the value otherwise.
    table.set_block_cache(cache);
    table.set_block_restart_interval(1);
    table.set_index_block_restart_interval(8);

    // See `DataFiles::ingest`. Parsing comes first: it copies `Options` without the references that the setters keep alive.
    let mut o = Options::default().get_options_from_string("cf_allow_ingest_behind=true").unwrap_or_default();
    o.set_env(&file_system::ENV);
    o.set_block_based_table_factory(&table);
    o.set_compression_type(DBCompressionType::None);
    o.set_disable_auto_compactions(true);
    o.set_write_buffer_size(64 << 10);
    o.set_arena_block_size(4 << 10);
    o.set_level_zero_file_num_compaction_trigger(1 << 20);
    o.set_level_zero_slowdown_writes_trigger(1 << 20);
    o.set_level_zero_stop_writes_trigger(1 << 20);
    o.set_advise_random_on_open(false);
    o
}

impl Engine {
    /// Opens the database, and returns the names of its column families. Only [`Access::Write`] creates it.
    pub(crate) fn open(path: &Path, access: Access) -> Result<(Engine, Vec<String>), StoreError> {
        let mut base = base_options(STATE_WRITE_BUFFER);
        base.set_env(&file_system::ENV);
        base.set_max_open_files(MAX_OPEN_FILES);
        let ledger = match access {
            Access::Write(ledger) => Some(ledger),
            Access::Read => None,
        };
        let cache = Cache::new_lru_cache(STATE_CACHE);
        let blocks = Cache::new_lru_cache(DATA_CACHE);
        let data = data_options(&blocks);
        let mut names = if path.join("CURRENT").exists() {
            Db::list_cf(&base, path).map_err(|e| open_failed(path, &e))?
        } else {
            vec!["default".into()]
        };
        if ledger.is_some() && !names.iter().any(|name| name.starts_with("d.")) {
            // The store has never held data. The first start creates these, or the next one if that was interrupted.
            let missing = [META, ROWS].map(String::from).into_iter().filter(|name| !names.contains(name));
            names.extend(missing.collect::<Vec<_>>());
        }

        let families = names.iter().map(|name| {
            let mut o = if name.starts_with("d.") { data.clone() } else { Options::default() };
            if !name.starts_with("d.") {
                state_options(&mut o, STATE_WRITE_BUFFER, &cache);
            }
            ColumnFamilyDescriptor::new(name, o)
        });

        let db = match ledger {
            Some(_) => Db::open_cf_descriptors(&base, path, families),
            None => Db::open_cf_descriptors_read_only(&base, path, families, false),
        };
        let db = db.map_err(|e| open_failed(path, &e))?;
        let files = DataFiles::new(path);
        let shared = SharedBatches::default();
        let path = path.to_owned();
        let index_damage = OnceLock::new();
        Ok((
            Engine { db, files, shared, data_options: data, path, caches: [cache, blocks], ledger, index_damage },
            names,
        ))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// A property that RocksDB does not report is 0.
    pub(crate) fn stats(&self) -> EngineStats {
        EngineStats {
            cache_bytes: self.caches.iter().map(|cache| cache.get_usage() as u64).sum(),
            // Batches arrive as SST files and bypass the memtable.
            memtable_bytes: [META, ROWS].into_iter().filter_map(|name| self.memtable_bytes(name)).sum(),
            compactions: self.int_property("rocksdb.num-running-compactions"),
            flushes: self.int_property("rocksdb.num-running-flushes"),
        }
    }

    fn memtable_bytes(&self, name: &str) -> Option<u64> {
        let family = self.family(name).ok()?;
        self.db.property_int_value_cf(&family, "rocksdb.cur-size-all-mem-tables").ok()?
    }

    fn int_property(&self, name: &str) -> u64 {
        self.db.property_int_value(name).ok().flatten().unwrap_or_default()
    }

    pub(crate) fn family(&self, name: &str) -> Result<Arc<BoundColumnFamily<'_>>, StoreError> {
        self.db.cf_handle(name).ok_or_else(|| corrupt(&self.path, format!("column family {name} is missing")))
    }

    pub(crate) fn get(&self, family: &str, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.db.get_cf(&self.family(family)?, key).map_err(|e| self.record_error(&e, read_failed))
    }

    pub(crate) fn get_meta(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.get(META, key)
    }

    /// Visits the rows of `family` in `[from, to)` until `visit` returns false.
    pub(crate) fn scan(&self, family: &str, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), StoreError> {
        self.scan_tier(family, from..to, ReadTier::All, visit)
    }

    /// As [`Engine::scan`]. With [`ReadTier::BlockCache`] it fails where it would read the disk.
    pub(super) fn scan_tier(
        &self,
        family: &str,
        keys: Range<&[u8]>,
        tier: ReadTier,
        visit: &mut Visit<'_>,
    ) -> Result<(), StoreError> {
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(keys.end);
        options.set_read_tier(tier);
        let rows = self.db.raw_iterator_cf_opt(&self.family(family)?, options);
        scan_rows(rows, keys.start, visit, |e| self.record_error(e, read_failed))
    }

    /// Reads all of `rows`, and `meta` up to key `meta_end`, to verify their checksums.
    pub(crate) fn verify_index(&self, meta_end: &[u8]) -> Result<(), StoreError> {
        self.scan(ROWS, &[], &[0xff], &mut |_, _| Ok(true))?;
        self.scan(META, &[], meta_end, &mut |_, _| Ok(true))
    }

    pub(crate) fn write(&self, batch: WriteBatch, sync: bool) -> Result<(), StoreError> {
        let ledger = self.ledger.as_ref().ok_or(StoreError::Closed)?;
        // A checksum failure in a compaction surfaces here.
        ledger.write(&self.db, batch, sync).map_err(|e| self.record_error(&e, write_failed))
    }

    /// Converts an error of `meta` or `rows`, and records it if it is a checksum failure.
    fn record_error(&self, error: &rocksdb::Error, convert: fn(&Path, &rocksdb::Error) -> StoreError) -> StoreError {
        if error.kind() == ErrorKind::Corruption && self.ledger.is_some() && self.index_damage.get().is_none() {
            // Without the marker file a restart would not find the damage, so none is requested.
            if std::fs::write(self.path.with_file_name(VERIFY_MARK), "").is_ok() {
                self.index_damage.get_or_init(|| read_failed(&self.path, error));
            }
        }
        convert(&self.path, error)
    }

    /// The path of a data file, or of the database if the manifest lacks the file.
    pub(crate) fn path_of(&self, file: FileId) -> PathBuf {
        self.files.path(&self.db, file).unwrap_or_else(|_| self.path.clone())
    }

    pub(crate) fn add_ops(&self, batch: &mut WriteBatch, ops: KvBatch) -> Result<(), StoreError> {
        let rows = self.family(ROWS)?;
        for op in ops.ops {
            match op {
                KvOp::Put(key, value) => batch.put_cf(&rows, key, value),
                KvOp::Delete(key) => batch.delete_cf(&rows, key),
                KvOp::DeleteRange(from, to) if from < to => batch.delete_range_cf(&rows, from, to),
                KvOp::DeleteRange(..) => {}
            }
        }
        Ok(())
    }
}
