//! How far a copy is, and where each place of the topic lies in its copy: lines of JSON in a file, one for each second.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::error::Error;

/// Everything before these offsets of the topic lies before those offsets of its copy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// By partition.
    pub source: BTreeMap<i32, i64>,
    pub copy: BTreeMap<i32, i64>,
    /// What is copied now ends before these offsets of the topic.
    pub until: BTreeMap<i32, i64>,
    /// Ids of the topic and of its copy: others may have their names one day.
    #[serde(default)]
    pub ids: Option<(Uuid, Uuid)>,
}

/// The file. It is made by the first line.
#[derive(Debug)]
pub struct OffsetMap {
    path: PathBuf,
    /// Where the copy goes on; none if it only begins.
    pub last: Option<Mark>,
    /// Length of the whole lines, if a crash cut off the one behind them. It was never relied on.
    whole: Option<u64>,
}

impl OffsetMap {
    /// Reads the file, if there is one, and leaves it as it is.
    ///
    /// # Errors
    /// If it is something else.
    pub fn open(path: &Path) -> Result<OffsetMap, Error> {
        let refused =
            |why: String| Error::failed(format!("{}: {why}", path.display()), "--offset-map names another file.");
        let text = match std::fs::read_to_string(path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
            Err(error) => return Err(refused(error.to_string())),
        };
        let whole = text.rfind('\n').map_or(0, |end| end + 1);
        let last = text[..whole].lines().last().map(serde_json::from_str).transpose();
        let last = last.map_err(|_| refused("is no map of offsets".to_owned()))?;
        let whole = (whole < text.len()).then_some(whole as u64);
        Ok(OffsetMap { path: path.to_owned(), last, whole })
    }

    /// Adds a line.
    pub fn mark(&mut self, mark: Mark) -> Result<(), Error> {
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
    fn a_line_that_was_cut_off_does_not_count() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("map");
        let mark = |at| Mark { source: [(0, at)].into(), copy: [(1, at)].into(), until: [(0, 9)].into(), ids: None };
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
        assert!(OffsetMap::open(&path).unwrap_err().to_string().contains("is no map"));
    }
}
