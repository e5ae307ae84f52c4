//! A file beside the metadata directory that detects an older copy of the directory.
//!
//! ```text
//! directory id (16 bytes) ‖ index u64 ‖ !index u64
//! ```
//! The index is committed and durable in this log, so an intact log never ends below it. The file is not synced: after
//! a power cut it holds an earlier index, or is invalid and ignored.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use millrace_metadata::DirId;

pub struct CommitMark {
    file: File,
    id: DirId,
    index: u64,
}

impl CommitMark {
    pub fn path(dir: &Path) -> PathBuf {
        dir.with_extension("committed")
    }

    /// The index recorded for the log with this directory id.
    pub fn read(dir: &Path, id: DirId) -> Option<u64> {
        let bytes = std::fs::read(CommitMark::path(dir)).ok()?;
        let index = u64::from_be_bytes(*bytes.get(16..)?.first_chunk()?);
        if bytes == encode(id, index) { Some(index) } else { None }
    }

    /// `None` if the file cannot be created, which does not prevent a start on a full disk.
    pub fn open(dir: &Path, id: DirId) -> Option<CommitMark> {
        let file = File::options().create(true).write(true).truncate(false).open(CommitMark::path(dir));
        let file = file.inspect_err(|error| tracing::warn!(%error, "failed to open the metadata log's commit mark"));
        Some(CommitMark { file: file.ok()?, id, index: CommitMark::read(dir, id).unwrap_or_default() })
    }

    /// A failed write leaves an earlier index, and the next call tries again.
    pub fn advance(&mut self, index: u64) {
        if index > self.index && self.file.write_all_at(&encode(self.id, index), 0).is_ok() {
            self.index = index;
        }
    }
}

fn encode(id: DirId, index: u64) -> Vec<u8> {
    [&id.0[..], &index.to_be_bytes(), &(!index).to_be_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_intact_mark_of_the_same_log_is_read() {
        let parent = tempfile::tempdir().unwrap();
        let (dir, id) = (parent.path().join("metadata"), DirId([7; 16]));
        let mut mark = CommitMark::open(&dir, id).unwrap();
        assert_eq!(CommitMark::read(&dir, id), None);
        for index in [9, 4] {
            mark.advance(index);
        }
        assert_eq!((CommitMark::read(&dir, id), CommitMark::read(&dir, DirId([8; 16]))), (Some(9), None));
        mark.file.write_all_at(&[1], 17).unwrap();
        assert_eq!(CommitMark::read(&dir, id), None);
    }
}
