//! A copy's progress and source-to-destination offset mapping: a file with one JSON line per second.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::error::Error;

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
}

/// The offset map file, created by the first checkpoint.
#[derive(Debug)]
pub struct OffsetMap {
    path: PathBuf,
    /// The checkpoint to resume from; `None` for a new copy.
    pub last: Option<Checkpoint>,
    /// The length of the complete lines if a crash left a partial one. Nothing depends on a partial line.
    whole: Option<u64>,
}

impl OffsetMap {
    /// Reads the file, if it exists, without modifying it.
    ///
    /// # Errors
    /// If it is not an offset map.
    pub fn open(path: &Path) -> Result<OffsetMap, Error> {
        let refused =
            |why: String| Error::failed(format!("{}: {why}", path.display()), "Choose another file with --offset-map.");
        let text = match std::fs::read_to_string(path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
            Err(error) => return Err(refused(error.to_string())),
        };
        let whole = text.rfind('\n').map_or(0, |end| end + 1);
        let last = text[..whole].lines().last().map(serde_json::from_str).transpose();
        let last = last.map_err(|_| refused("is not an offset map".to_owned()))?;
        let whole = (whole < text.len()).then_some(whole as u64);
        Ok(OffsetMap { path: path.to_owned(), last, whole })
    }

    /// Appends a checkpoint.
    pub fn mark(&mut self, mark: Checkpoint) -> Result<(), Error> {
        let refused = |why: String| Error::failed(format!("{}: {why}", self.path.display()), "");
        let mut line = serde_json::to_vec(&mark).map_err(|error| refused(error.to_string()))?;
        line.push(b'\n');
        let add = || {
            let mut file = OpenOptions::new().create(true).append(true).open(&self.path)?;
            if let Some(whole) = self.whole {
                file.set_len(whole)?;
            }
            file.write_all(&line)?;
            file.sync_data()
        };
        add().map_err(|error: std::io::Error| refused(error.to_string()))?;
        (self.last, self.whole) = (Some(mark), None);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partial_last_line_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("map");
        let mark =
            |at| Checkpoint { source: [(0, at)].into(), copy: [(1, at)].into(), until: [(0, 9)].into(), ids: None };
        let mut map = OffsetMap::open(&path).unwrap();
        assert_eq!(map.last, None);
        map.mark(mark(1)).unwrap();
        map.mark(mark(2)).unwrap();
        let whole = std::fs::read(&path).unwrap();
        std::fs::write(&path, &whole[..whole.len() - 3]).unwrap();
        let mut map = OffsetMap::open(&path).unwrap();
        assert_eq!(map.last, Some(mark(1)));
        assert_eq!(std::fs::read(&path).unwrap().len(), whole.len() - 3, "who reads it changes nothing");
        map.mark(mark(3)).unwrap();
        assert_eq!(OffsetMap::open(&path).unwrap().last, Some(mark(3)));
        std::fs::write(&path, "something else\n").unwrap();
        assert!(OffsetMap::open(&path).unwrap_err().to_string().contains("is not an offset map"));
    }
}
