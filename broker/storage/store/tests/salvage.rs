//! An offline reader returns every intact live batch, and no dead one.

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use millrace_store::*;

use crate::common::*;

fn files(s: &OnDisk, dir: &str, name_part: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(s.path().join(dir)).unwrap().map(Result::unwrap);
    let named = entries.filter(|entry| entry.file_name().to_str().unwrap().contains(name_part));
    let paths: Vec<_> = named.map(|entry| entry.path()).collect();
    assert!(!paths.is_empty(), "no {name_part} in {dir}");
    paths
}

/// The readable batches of log 1 while `damage` is applied to a file.
fn read_damaged(s: &OnDisk, path: &Path, damage: impl FnOnce(&mut Vec<u8>)) -> Vec<Bytes> {
    let intact = fs::read(path).unwrap();
    let mut damaged = intact.clone();
    damage(&mut damaged);
    fs::write(path, damaged).unwrap();

    let store = OfflineStore::open(s.path()).unwrap();
    let read = store.logs[&1].batches.iter().filter_map(|batch| store.read(1, batch).ok()).collect();
    fs::write(path, intact).unwrap();
    read
}

fn append(s: &OnDisk, id: PlogId, class: RetentionClass, sizes: &[usize]) -> Vec<Bytes> {
    let log = s.store().open(id, class, Recorder::new()).unwrap();
    let mut written = Vec::new();
    for size in sizes {
        let batch = batch(log.bounds().end, 1, *size);
        written.push(batch.bytes.clone());
        log.append(batch).unwrap();
        s.store().sync().unwrap();
    }
    written
}

/// The file in `dir` that has `batch`, and its position there.
fn locate(s: &OnDisk, dir: &str, batch: &[u8]) -> (PathBuf, usize) {
    let position = |path: &Path| fs::read(path).unwrap().windows(batch.len()).position(|window| window == batch);
    files(s, dir, ".s").into_iter().find_map(|path| position(&path).map(|at| (path, at))).unwrap()
}

#[test]
fn a_data_file_needs_neither_index_nor_footer() {
    let mut s = OnDisk::new();
    let written = append(&s, 1, DAY, &[40_000, 100, 40_000].repeat(8));
    s.ingest();
    assert!(s.store().stats().written_once_bytes > 0);
    s.close();

    for path in files(&s, "db", ".sst") {
        let read = read_damaged(&s, &path, |bytes| {
            // The end of a write-once file also has the rows of its small batches.
            let is_write_once = bytes.starts_with(b"MRj1");
            bytes.truncate(if is_write_once { bytes.len() / ALIGN * ALIGN } else { bytes.len() - 500 });
        });
        assert!(read == written, "{}: {} batches", path.display(), read.len());
    }
}

#[test]
fn a_damaged_block_costs_only_the_damaged_batch() {
    let mut s = OnDisk::new();
    let mut written = append(&s, 1, DAY, &[100; 5]);
    s.ingest();
    s.close();

    let (path, at) = locate(&s, "db", &written.remove(2));
    assert_eq!(read_damaged(&s, &path, |bytes| bytes[at + 80] ^= 1), written);
}

#[test]
fn a_damaged_byte_in_a_compacted_log_is_corrected() {
    let mut s = OnDisk::new();
    let mut written = append(&s, 1, RetentionClass::Compact, &[70; 3]);
    s.ingest();
    written.extend(append(&s, 1, RetentionClass::Compact, &[70; 3]));
    s.close();

    // In the journal, the group's header and directory precede the batch.
    for (dir, batch, before) in [("db", 1, 0), ("journal", 4, 120)] {
        let (path, start) = locate(&s, dir, &written[batch]);
        for at in (start - before..start + 70).step_by(3) {
            assert_eq!(read_damaged(&s, &path, |bytes| bytes[at] ^= 0x5a), written, "{dir}, byte {at}");
        }
    }
}

/// The cleaner has removed a batch of log 1 from a file that log 2 keeps alive. Returns the live batches.
fn compact(s: &OnDisk) -> Vec<Bytes> {
    append(s, 2, RetentionClass::Compact, &[1000]);
    let mut written = append(s, 1, RetentionClass::Compact, &[100; 3]);
    s.ingest();

    let log = s.store().open(1, RetentionClass::Compact, Recorder::new()).unwrap();
    assert!(log.replace(&log.index(0, 3).unwrap(), &[batch(0, 1, 100), batch(2, 1, 100)]).unwrap());
    written.remove(1);
    written
}

#[test]
fn a_damaged_manifest_or_wal_revives_no_batch() {
    for has_flushed_rows in [false, true] {
        let mut s = OnDisk::new();
        let mut live = compact(&s);
        if has_flushed_rows {
            s.get().snapshot().unwrap();
        }
        live.extend(append(&s, 1, RetentionClass::Compact, &[100]));
        s.ingest();
        s.crash();

        for path in [files(&s, "db", "MANIFEST"), files(&s, "db", "CURRENT")].concat() {
            assert_eq!(read_damaged(&s, &path, Vec::clear), live, "{}", path.display());
        }
        for path in [files(&s, "db", "MANIFEST"), files(&s, "db", ".log")].concat() {
            let len = path.metadata().unwrap().len() as usize;
            for at in [0, 4, 5, 6, len / 3, len / 2, len * 3 / 4].into_iter().filter(|at| *at < len) {
                assert_eq!(read_damaged(&s, &path, |bytes| bytes[at] ^= 4), live, "{}, byte {at}", path.display());
            }
        }
    }
}

#[test]
fn older_rows_still_exclude_dead_batches() {
    let mut s = OnDisk::new();
    let mut live = compact(&s);
    s.close();
    s.reopen();
    for _ in 0..3 {
        live.extend(append(&s, 1, RetentionClass::Compact, &[100]));
        s.ingest();
    }
    s.crash();

    let newest = files(&s, "db", ".log").into_iter().max().unwrap();
    assert_eq!(read_damaged(&s, &newest, Vec::clear), live);
}
