//! What must hold for the prebuilt RocksDB archive and for one compiled from source.

use std::fs;
use std::path::Path;

use millrace_kv::KvStore;

/// RocksDB's info log starts with its build's properties and every option.
fn info_log(dir: &Path) -> String {
    drop(KvStore::open(dir).unwrap());
    fs::read_to_string(dir.join("LOG")).unwrap()
}

#[test]
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
fn crc32c_uses_the_cpu_instruction() {
    let log = info_log(tempfile::tempdir().unwrap().path());
    assert!(log.contains("Fast CRC32 supported: Supported on"), "{log}");
}

/// The bindings come from the crate's headers, so the archive must have the same version.
#[test]
fn the_archive_has_the_version_in_cargo_lock() {
    let package = include_str!("../../../Cargo.lock").split("name = \"librocksdb-sys\"").nth(1).unwrap();
    let (_, version) = package.split('"').nth(1).unwrap().split_once('+').unwrap();
    let log = info_log(tempfile::tempdir().unwrap().path());
    assert!(log.contains(&format!("RocksDB version: {version}\n")), "{log}");
}
