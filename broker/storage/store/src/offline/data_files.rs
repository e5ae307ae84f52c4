//! Finds the batches of data files without RocksDB, so that a damaged index or block costs no intact batch.
//!
//! Rows are uncompressed and have full keys (`sst/block.rs`). A write-once file also has its journal frames.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use millrace_kv::{StoreError, refused};

use super::group::Group;
use super::sst_index::IndexedBlocks;
use crate::api::{BatchMeta, PlogId, RetentionClass};
use crate::disk::aligned::ALIGN;
use crate::disk::directory::LINKS_DIR;
use crate::journal::frame::{GROUP_ALIGN, Kind, batch_meta};
use crate::rows::Reader;
use crate::sst::block::KEY_BYTES;

/// What RocksDB appends to a data key: row type 1 and sequence number 0.
const KEY_SUFFIX: [u8; 8] = [1, 0, 0, 0, 0, 0, 0, 0];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BatchKey {
    pub file: u64,
    pub log: PlogId,
    pub last_offset: i64,
}

/// Bytes of a file that hold a batch, possibly damaged.
pub(super) struct Found {
    key: BatchKey,
    range: Range<usize>,
    /// `None` if the batch may be used only where an extent row references it.
    meta: Option<BatchMeta>,
}

#[derive(Default)]
pub(super) struct DataFiles {
    /// Device and inode of the files that were read.
    scanned: HashSet<(u64, u64)>,
    batches: BTreeMap<BatchKey, Vec<(Arc<Path>, Found)>>,
}

impl DataFiles {
    /// Scans all data files of a store. [`LINKS_DIR`] may still have a file whose link in `db/` is lost.
    pub(super) fn add_all(&mut self, store: &Path) -> Result<(), StoreError> {
        let tables = list(store, "db").filter(|path| path.extension().is_some_and(|extension| extension == "sst"));
        tables.chain(list(store, LINKS_DIR)).try_for_each(|path| self.add(&path))
    }

    /// Scans a file, unless it is missing or was scanned before.
    pub(super) fn add(&mut self, path: &Path) -> Result<(), StoreError> {
        let Ok(metadata) = path.metadata() else { return Ok(()) };
        if !metadata.is_file() || !self.scanned.insert((metadata.dev(), metadata.ino())) {
            return Ok(());
        }

        let path: Arc<Path> = path.into();
        for found in find_batches(&read_range(&path, 0..metadata.len() as usize)?) {
            self.batches.entry(found.key).or_insert_with(|| Vec::with_capacity(1)).push((path.clone(), found));
        }
        Ok(())
    }

    /// The copies of a batch, unverified.
    pub(super) fn copies(&self, key: BatchKey) -> Result<Vec<Bytes>, StoreError> {
        let copies = self.batches.get(&key).into_iter().flatten();
        copies.map(|(path, found)| read_range(path, found.range.clone())).collect()
    }

    pub(super) fn numbers(&self) -> BTreeSet<u64> {
        self.batches.keys().map(|key| key.file).collect()
    }

    /// The batches that may be live, those of the newest file first.
    pub(super) fn batches(&self) -> impl Iterator<Item = (BatchKey, BatchMeta)> {
        self.batches.values().flatten().rev().filter_map(|(_, found)| Some((found.key, found.meta?)))
    }
}

fn list(store: &Path, dir: &str) -> impl Iterator<Item = PathBuf> {
    std::fs::read_dir(store.join(dir)).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Reads part of a file, with zeros in place of bad sectors.
fn read_range(path: &Path, range: Range<usize>) -> Result<Bytes, StoreError> {
    let file = File::open(path).map_err(|error| unreadable(path, &error))?;

    let mut bytes = vec![0; range.len()];
    for (page, position) in bytes.chunks_mut(ALIGN).zip(range.step_by(ALIGN)) {
        match file.read_exact_at(page, position as u64) {
            Err(error) if error.raw_os_error() == Some(libc::EIO) => {}
            read => read.map_err(|error| unreadable(path, &error))?,
        }
    }
    Ok(bytes.into())
}

fn unreadable(path: &Path, error: &io::Error) -> StoreError {
    refused(path, format!("cannot read the file: {error}"))
}

/// Skips the contents of each batch, because a record's value may look like a row.
pub(super) fn find_batches(file: &Bytes) -> Vec<Found> {
    let mut batches = Vec::new();
    let mut compacted = Vec::new();
    let index = IndexedBlocks::read(file);
    let mut other_frame_bytes = 0;
    let mut position = 0;

    while position < file.len() {
        let is_aligned = position.is_multiple_of(GROUP_ALIGN as usize);
        if is_aligned
            && let Some(group) = Group::at(file, position)
            && let Some(frames) = group.frames()
        {
            for (entry, range) in frames {
                // An erased batch has only zeroes.
                let is_present = file.get(range.clone()).is_some_and(|body| body.iter().any(|byte| *byte != 0));
                if entry.kind == Kind::Append && is_present {
                    let key = BatchKey { file: group.header.segment, log: entry.log, last_offset: entry.last };
                    let is_compacted = entry.class == RetentionClass::Compact;
                    other_frame_bytes += if is_compacted { 0 } else { range.len() };
                    let list = if is_compacted { &mut compacted } else { &mut batches };
                    list.push(Found { key, range, meta: Some(entry.batch_meta()) });
                }
            }
            position = group.end();
        } else if let Some(mut row) = row_at(file, position) {
            // The row's length is certain only if the batch header confirms it.
            position = if row.meta.is_some() { row.range.end } else { row.range.start };
            // A hole has erased the directory of this frame, which may be of a compacted log.
            if index.as_ref().is_some_and(|index| !index.contains(row.range.start)) {
                row.meta = None;
            }
            batches.push(row);
        } else {
            position += 1;
        }
    }

    // In the file of another class, these frames were dead from the start, and can outlive their tombstones.
    // The index tells them apart. Without it, the bytes of the other frames suggest the class.
    let is_mostly_other = other_frame_bytes > file.len() / 2;
    for found in &mut compacted {
        let is_dead = match &index {
            Some(index) => !index.contains(found.range.start),
            None => is_mostly_other,
        };
        if is_dead {
            found.meta = None;
        }
    }
    batches.extend(compacted);
    batches
}

fn row_at(file: &[u8], position: usize) -> Option<Found> {
    let mut reader = Reader(file[position..].strip_prefix(&[0, KEY_BYTES as u8])?);
    let len = usize::try_from(reader.varint()?).ok()?;
    let key = BatchKey {
        file: u64::from_be_bytes(reader.take()?),
        log: u64::from_be_bytes(reader.take()?),
        last_offset: i64::from_be_bytes(reader.take()?),
    };

    let rest = reader.0.strip_prefix(&KEY_SUFFIX)?;
    let meta = batch_meta(rest.get(..len)?).filter(|meta| meta.last_offset == key.last_offset);
    let start = file.len() - rest.len();
    Some(Found { key, range: start..start + len, meta })
}
