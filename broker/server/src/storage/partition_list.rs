//! `store/PARTITIONS`: which log belongs to which partition, one JSON object per line.
//!
//! The broker never reads it. It gives the offline tools topic names, and replaces rows that RocksDB has lost.

use std::io::{self, BufWriter, Write};
use std::path::Path;

use millrace_store::PlogId;
use serde::{Deserialize, Serialize};

use super::layout::STORE;

const FILE: &str = "PARTITIONS";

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

pub fn write(dir: &Path, entries: impl Iterator<Item = Entry>) -> io::Result<()> {
    let path = dir.join(STORE).join(FILE);
    let temporary = path.with_extension("new");
    let mut out = BufWriter::new(std::fs::File::create(&temporary)?);
    for entry in entries {
        serde_json::to_writer(&mut out, &entry)?;
        out.write_all(b"\n")?;
    }
    out.flush()?;
    std::fs::rename(temporary, path)
}

/// The readable entries.
pub fn read(dir: &Path) -> Vec<Entry> {
    let bytes = std::fs::read(dir.join(STORE).join(FILE)).unwrap_or_default();
    bytes.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok()).collect()
}
