//! A copy's progress and source-to-destination offset mapping: a file with one JSON line per write.

use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::error::Error;

/// How a serialized [`Checkpoint`] begins.
const LINE_START: &str = r#"{"source":"#;

/// A checkpoint: all records before the `source` offsets lie before the `copy` offsets.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// By partition.
    pub source: BTreeMap<i32, i64>,
    pub copy: BTreeMap<i32, i64>,
    /// The source end offsets of the current run.
    pub until: BTreeMap<i32, i64>,
    /// The source and destination topic IDs, since names can be reused.
    #[serde(default)]
    pub ids: Option<(Uuid, Uuid)>,
    /// False in the maps of releases up to 0.2.0, which wrote to the copy without storing `pending` first.
    #[serde(default)]
    pub write_ahead: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending: Option<PendingWrite>,
    /// For a compacted source: when the last complete run began, or else the first one. In ms since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_ms: Option<u64>,
    /// A run has passed a gap that may have been a tombstone. Every later run fails too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub missed_tombstones: bool,
}

/// The write that follows a checkpoint. It has one batch per partition, which the copy has wholly or not at all.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingWrite {
    /// The source offsets after its records.
    pub source: BTreeMap<i32, i64>,
    /// The copy's partition count at the time.
    pub partitions: i32,
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// The base sequence of each batch, by partition of the copy.
    pub sequences: BTreeMap<i32, i32>,
}

/// The offset map file, created by the first checkpoint.
#[derive(Debug)]
pub struct OffsetMap {
    path: PathBuf,
    /// Locked, so that only one run writes to the copy.
    file: Option<File>,
    /// The checkpoint to resume from; `None` for a new copy.
    pub last: Option<Checkpoint>,
    /// The length of the complete lines if a crash left a partial one. Nothing depends on a partial line.
    whole: Option<u64>,
}

impl OffsetMap {
    /// As [`OffsetMap::open`], for a run that adds checkpoints.
    pub fn lock(path: &Path) -> Result<OffsetMap, Error> {
        let file = match File::options().append(true).open(path) {
            Ok(file) => Some(locked(file, path)?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(unusable(path, error)),
        };
        Ok(OffsetMap { file, ..OffsetMap::open(path)? })
    }

    /// Reads the file, if it exists, without modifying it.
    ///
    /// # Errors
    /// If it is not an offset map.
    pub fn open(path: &Path) -> Result<OffsetMap, Error> {
        let text = match std::fs::read_to_string(path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
            Err(error) => return Err(unusable(path, error)),
        };
        let whole = text.rfind('\n').map_or(0, |end| end + 1);
        // Otherwise the first checkpoint would replace someone's file of one line. A power cut can leave zeros.
        let start = text.trim_end_matches('\0');
        if whole == 0 && !start.starts_with(LINE_START) && !LINE_START.starts_with(start) {
            return Err(unusable(path, "is not an offset map"));
        }

        let last = text[..whole].lines().last().map(serde_json::from_str).transpose();
        let last = last.map_err(|_| unusable(path, "is not an offset map"))?;
        let whole = (whole < text.len()).then_some(whole as u64);
        Ok(OffsetMap { path: path.to_owned(), file: None, last, whole })
    }

    /// Appends a checkpoint.
    pub fn mark(&mut self, mark: Checkpoint) -> Result<(), Error> {
        let path = &self.path;
        let mut line = serde_json::to_vec(&mark).map_err(|error| unusable(path, error))?;
        line.push(b'\n');

        let file = match &mut self.file {
            Some(file) => file,
            None => self.file.insert(locked(create(path).map_err(|error| unusable(path, error))?, path)?),
        };
        if let Some(whole) = self.whole.take() {
            file.set_len(whole).map_err(|error| unusable(path, error))?;
        }
        file.write_all(&line).and_then(|()| file.sync_data()).map_err(|error| unusable(path, error))?;
        self.last = Some(mark);
        Ok(())
    }
}

/// Fails if another run has created the file in the meantime.
fn create(path: &Path) -> io::Result<File> {
    let file = File::options().create_new(true).append(true).open(path)?;
    File::open(path.with_file_name("."))?.sync_all()?;
    Ok(file)
}

fn locked(file: File, path: &Path) -> Result<File, Error> {
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::Error(error)) => Err(unusable(path, error)),
        Err(TryLockError::WouldBlock) => Err(Error::failed(
            format!("another `millrace topic copy` is using {}", path.display()),
            "Wait for it or end it, then repeat the command.",
        )),
    }
}

fn unusable(path: &Path, why: impl std::fmt::Display) -> Error {
    Error::failed(format!("{}: {why}", path.display()), "Check the file, or choose another with --offset-map.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partial_last_line_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("map");
        let mark = |at| Checkpoint {
            source: [(0, at)].into(),
            copy: [(1, at)].into(),
            until: [(0, 9)].into(),
            ..Checkpoint::default()
        };
        let mut map = OffsetMap::lock(&path).unwrap();
        assert_eq!(map.last, None);
        map.mark(mark(1)).unwrap();
        map.mark(mark(2)).unwrap();
        let whole = std::fs::read(&path).unwrap();
        std::fs::write(&path, &whole[..whole.len() - 3]).unwrap();
        drop(map);
        let mut map = OffsetMap::lock(&path).unwrap();
        assert_eq!(map.last, Some(mark(1)));
        assert_eq!(std::fs::read(&path).unwrap().len(), whole.len() - 3, "who reads it changes nothing");
        map.mark(mark(3)).unwrap();
        assert_eq!(OffsetMap::open(&path).unwrap().last, Some(mark(3)));
        std::fs::write(&path, "something else\n").unwrap();
        assert!(OffsetMap::open(&path).unwrap_err().to_string().contains("is not an offset map"));
    }
}
