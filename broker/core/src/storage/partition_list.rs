//! `store/PARTITIONS`: which log belongs to which partition, one JSON object per line.
//!
//! The broker never reads it. It gives the offline tools topic names, and replaces rows that RocksDB has lost.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use millrace_metadata::Image;
use millrace_replica::{LogDir, ReplicaManager};
use millrace_store::PlogId;
use serde::{Deserialize, Serialize};

use super::layout::STORE;

pub const FILE: &str = "PARTITIONS";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub log: PlogId,
    pub generation: u64,
    pub topic_id: String,
    pub partition: i32,
    pub topic: Option<String>,
    /// The metadata neither knew nor had deleted the partition.
    pub unknown: bool,
}

/// `image` must be at least as new as the logs.
pub fn of_dir(replicas: &ReplicaManager, image: &Image, dir: &Arc<LogDir>) -> impl Iterator<Item = Entry> {
    let unknown: BTreeSet<_> = replicas.unknown_logs().into_iter().map(|(key, _)| key).collect();
    let slots = replicas.logs().slots().into_iter().filter(|(_, slot)| Arc::ptr_eq(&slot.dir, dir));
    slots.map(move |(key, slot)| Entry {
        log: slot.plog,
        generation: slot.generation(),
        topic_id: key.0.to_string(),
        partition: key.1,
        topic: image.topic_name(&key.0).map(str::to_owned),
        unknown: unknown.contains(&key),
    })
}

pub fn encode(entries: impl Iterator<Item = Entry>) -> io::Result<Vec<u8>> {
    let mut out = Vec::new();
    for entry in entries {
        serde_json::to_writer(&mut out, &entry)?;
        out.push(b'\n');
    }
    Ok(out)
}

pub fn write(dir: &Path, entries: impl Iterator<Item = Entry>) -> io::Result<()> {
    let path = dir.join(STORE).join(FILE);
    let temporary = path.with_extension("new");
    std::fs::write(&temporary, encode(entries)?)?;
    std::fs::rename(temporary, path)
}

/// The readable entries.
pub fn read(dir: &Path) -> Vec<Entry> {
    let bytes = std::fs::read(dir.join(STORE).join(FILE)).unwrap_or_default();
    bytes.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok()).collect()
}
