//! Writes a new file with holes in place of zeroes, so that the copy of a data file is no larger than the original.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;

const BLOCK_BYTES: usize = 4096;

pub struct SparseFile {
    file: File,
    len: u64,
}

impl SparseFile {
    /// `file` must be empty.
    pub fn new(file: File) -> SparseFile {
        SparseFile { file, len: 0 }
    }
}

impl Write for SparseFile {
    /// Takes the first run of zero blocks, or of other blocks.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let is_zero = |block: &[u8]| block == &[0; BLOCK_BYTES][..];
        let is_hole = bytes.get(..BLOCK_BYTES).is_some_and(is_zero);
        let run = bytes.chunks(BLOCK_BYTES).take_while(|block| is_zero(block) == is_hole).map(<[u8]>::len).sum();

        if is_hole {
            self.file.set_len(self.len + run as u64)?;
        } else {
            self.file.write_all_at(&bytes[..run], self.len)?;
        }
        self.len += run as u64;
        Ok(run)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
