//! Background work beside a damaged data file.

use std::fs;

use millrace_store::*;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::common::*;

const BATCH_BYTES: usize = 20_000;

/// Log 1 has two batches in a file of the cleaner, whose keys follow those of every new file. The first is damaged.
fn with_damaged_first_block() -> OnDisk {
    let mut s = OnDisk::format_1();
    let (log, _) = open(&s, 1);
    let batches = [batch(0, 1, BATCH_BYTES), batch(1, 1, BATCH_BYTES)];
    batches.iter().for_each(|batch| log.append(batch.clone()).unwrap());
    s.ingest();
    assert!(log.replace(&log.index(0, 2).unwrap(), &batches).unwrap());
    s.reclaim();
    s.close();

    let paths = fs::read_dir(s.path().join("db")).unwrap().map(|entry| entry.unwrap().path());
    let newest = paths.filter(|path| path.extension().is_some_and(|extension| extension == "sst")).max().unwrap();
    let mut bytes = fs::read(&newest).unwrap();
    bytes[200] ^= 1;
    fs::write(newest, bytes).unwrap();

    s.reopen();
    assert!(open(&s, 1).0.read(spec(0, 1)).is_err());
    s
}

#[test]
fn ingestion_continues_before_and_after_a_repair() {
    let s = with_damaged_first_block();
    let (log, _) = open(&s, 1);
    log.append(batch(2, 1, 100)).unwrap();
    s.ingest();

    s.get().repair(&s.get().damage()[0], &[batch(0, 1, BATCH_BYTES).bytes]).unwrap();
    log.append(batch(3, 1, 100)).unwrap();
    s.ingest();
    assert_eq!(bases(&*log, 0), [0, 1, 2, 3]);
}

/// Changes a limit of the whole process, which nextest gives to each test.
#[test]
fn a_lack_of_descriptors_is_no_damage() {
    let mut s = OnDisk::new();
    open(&s, 1).0.append(batch(0, 1, BATCH_BYTES)).unwrap();
    s.get().roll().unwrap();
    s.close();
    s.reopen();
    let (log, _) = open(&s, 1);

    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: Some(0), ..limit }).unwrap();
    let read = log.read(spec(0, 1));
    setrlimit(Resource::Nofile, limit).unwrap();

    assert!(matches!(read, Err(StoreError::Refused { .. })), "{:?}", read.map(|chunk| chunk.bytes));
    assert!(s.get().damage().is_empty());
    assert_eq!(bases(&*log, 0), [0]);
}

#[test]
fn deleting_a_log_ends_the_report_of_its_damage() {
    let s = with_damaged_first_block();
    assert_eq!(s.get().damage().len(), 1);
    open(&s, 1).0.delete().unwrap();
    assert!(s.get().damage().is_empty());

    let (copy, _) = open(&s, 2);
    copy.append(batch(0, 1, 100)).unwrap();
    s.ingest();
    s.reclaim();
    assert_eq!(s.get().stats().bucket_bytes, 100);
}
