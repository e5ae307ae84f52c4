//! A small file that records how much of another file has been synced.
//!
//! A mark advances only after the sync that it describes, and is not synced itself. It is therefore always a lower
//! bound: data that ends before it was damaged, while a torn write can only lie after it. A power cut may lose the
//! latest update, which weakens the check for those seconds and never causes a false alarm.
//!
//! ```text
//! three u64 words ‖ CRC32C u32, little endian
//! ```

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::error::{StoreError, refused};

pub type Words = [u64; 3];
const WORDS_BYTES: usize = size_of::<Words>();

pub struct SyncMark(File);

impl SyncMark {
    /// `None` if the file is missing, as in directories of earlier releases, or unreadable.
    pub fn read(path: &Path) -> Option<Words> {
        let mut bytes = [0; WORDS_BYTES + 4];
        File::open(path).ok()?.read_exact_at(&mut bytes, 0).ok()?;
        decode(&bytes)
    }

    pub fn create(path: &Path, words: Words) -> Result<SyncMark, StoreError> {
        SyncMark::open_and_write(path, words)
            .map_err(|error| refused(path, format!("failed to write {}: {error}", path.display())))
    }

    fn open_and_write(path: &Path, words: Words) -> io::Result<SyncMark> {
        let file = OpenOptions::new().create(true).truncate(false).write(true).open(path)?;
        file.write_all_at(&encode(words), 0)?;
        Ok(SyncMark(file))
    }

    pub fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    pub fn set(&self, words: Words) {
        // After a failure the previous value is still a lower bound.
        let _ = self.0.write_all_at(&encode(words), 0);
    }
}

pub fn decode(bytes: &[u8]) -> Option<Words> {
    let words = bytes.as_chunks().0.first_chunk()?.map(u64::from_le_bytes);
    (encode(words) == bytes).then_some(words)
}

fn encode(words: Words) -> [u8; WORDS_BYTES + 4] {
    let mut bytes = [0; WORDS_BYTES + 4];
    let (body, checksum) = bytes.split_at_mut(WORDS_BYTES);
    body.copy_from_slice(words.map(u64::to_le_bytes).as_flattened());
    checksum.copy_from_slice(&crc_fast::crc32_iscsi(body).to_le_bytes());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_mark_reads_as_absent() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("mark");
        SyncMark::create(&path, [1, 2, 3]).unwrap().set([u64::MAX, 5, 6]);
        assert_eq!(SyncMark::read(&path), Some([u64::MAX, 5, 6]));
        let intact = std::fs::read(&path).unwrap();
        for at in 0..intact.len() {
            let mut flipped = intact.clone();
            flipped[at] ^= 1;
            for damaged in [&flipped, &intact[..at]] {
                std::fs::write(&path, damaged).unwrap();
                assert_eq!(SyncMark::read(&path), None, "byte {at}");
            }
        }
    }
}
