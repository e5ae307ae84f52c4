//! What `KvStore` keeps across restarts, and the damage that it detects.

use millrace_kv::{Kv, KvBatch, KvStore, StoreError};

#[test]
fn synced_writes_survive_a_restart_and_the_directory_is_locked() {
    let dir = tempfile::tempdir().unwrap();
    let kv = KvStore::open(dir.path().join("raft")).unwrap();
    for i in 0..100u32 {
        let mut b = KvBatch::default();
        b.put(i.to_be_bytes(), vec![1; 100]);
        kv.write(b, true).unwrap();
    }
    let mut b = KvBatch::default();
    b.delete_range(10u32.to_be_bytes(), 20u32.to_be_bytes());
    kv.write(b, true).unwrap();
    assert!(matches!(KvStore::open(dir.path().join("raft")), Err(StoreError::Refused { .. })));
    drop(kv);
    let kv = KvStore::open(dir.path().join("raft")).unwrap();
    let mut n = 0;
    kv.scan(&[], &[0xff], &mut |_, _| {
        n += 1;
        true
    })
    .unwrap();
    assert_eq!(n, 90);
}

#[test]
fn wal_damage_after_a_clean_close_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    let open = || KvStore::open(dir.path());
    let put = |kv: &KvStore, key: u32| {
        let mut b = KvBatch::default();
        b.put(key.to_be_bytes(), vec![1; 100]);
        kv.write(b, key.is_multiple_of(2)).unwrap();
    };
    let kv = open().unwrap();
    (0..100).for_each(|key| put(&kv, key));
    drop(kv);
    let files = std::fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().path());
    let log = files.filter(|path| path.extension().is_some_and(|e| e == "log")).max().unwrap();
    let whole = std::fs::read(&log).unwrap();
    let mut damaged = whole.clone();
    damaged[whole.len() / 2] ^= 1;
    std::fs::write(&log, damaged).unwrap();
    for _ in 0..2 {
        assert!(matches!(open(), Err(StoreError::Corrupt { .. })), "a partial WAL must not open");
    }
    std::fs::write(&log, whole).unwrap();
    let kv = open().unwrap();
    assert!(kv.get(&99u32.to_be_bytes()).unwrap().is_some());
    put(&kv, 100);
    drop(kv);
    assert!(open().unwrap().get(&100u32.to_be_bytes()).unwrap().is_some());
}
