//! Sorts more entries than fit into memory: sorted runs go to a temporary file, and are merged as they are read.
//!
//! ```text
//! run:    blocks
//! block:  entries of N words u64 ‖ CRC32C u32, little endian
//! ```

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use crc_fast::crc32_iscsi;
use millrace_store::LogStore;

/// The merge holds one block per run. A block is this fraction of a run, and has at most [`MAX_BLOCK_ENTRIES`].
const BLOCKS_PER_RUN: usize = 64;
const MAX_BLOCK_ENTRIES: usize = 1024;
const CHECKSUM_BYTES: usize = 4;
/// The file stays this many bytes below half of the disk space that it leaves available.
const DISK_MARGIN: u64 = 1 << 20;

pub struct Sorter<'a, const N: usize> {
    store: &'a dyn LogStore,
    file: File,
    entries: Vec<[u64; N]>,
    run_entries: usize,
    /// The bytes of each run in the file.
    runs: Vec<Range<u64>>,
}

impl<'a, const N: usize> Sorter<'a, N> {
    /// Holds at most `max_bytes` of entries in memory.
    pub fn new(store: &'a dyn LogStore, max_bytes: usize) -> io::Result<Self> {
        let run_entries = (max_bytes / size_of::<[u64; N]>()).max(1);
        let file = store.temporary_file()?;
        Ok(Sorter { store, file, entries: Vec::with_capacity(run_entries), run_entries, runs: Vec::new() })
    }

    pub fn push(&mut self, entry: [u64; N]) -> io::Result<()> {
        self.entries.push(entry);
        if self.entries.len() == self.run_entries { self.write_run() } else { Ok(()) }
    }

    pub fn finish(mut self) -> io::Result<Sorted<N>> {
        self.write_run()?;
        let block_bytes = self.block_entries() * size_of::<[u64; N]>() + CHECKSUM_BYTES;
        drop(self.entries);

        let mut runs: Vec<_> =
            self.runs.into_iter().map(|unread| Run { unread, block_bytes, block: Vec::new() }).collect();
        let mut heads = BinaryHeap::with_capacity(runs.len());
        for (index, run) in runs.iter_mut().enumerate() {
            heads.extend(run.next(&self.file)?.map(|entry| Reverse((entry, index))));
        }
        Ok(Sorted { file: self.file, runs, heads })
    }

    fn block_entries(&self) -> usize {
        (self.run_entries / BLOCKS_PER_RUN).clamp(1, MAX_BLOCK_ENTRIES)
    }

    fn write_run(&mut self) -> io::Result<()> {
        let start = self.runs.last().map_or(0, |run| run.end);
        if start + size_of_val(self.entries.as_slice()) as u64 + DISK_MARGIN > self.store.available_bytes() / 2 {
            return Err(io::ErrorKind::StorageFull.into());
        }

        self.entries.sort_unstable();
        let mut end = start;
        let mut block = Vec::new();
        for entries in self.entries.chunks(self.block_entries()) {
            block.clear();
            block.extend(entries.as_flattened().iter().flat_map(|word| word.to_le_bytes()));
            block.extend(crc32_iscsi(&block).to_le_bytes());
            self.file.write_all_at(&block, end)?;
            end += block.len() as u64;
        }

        self.entries.clear();
        self.runs.push(start..end);
        Ok(())
    }
}

/// The entries in ascending order.
pub struct Sorted<const N: usize> {
    file: File,
    runs: Vec<Run<N>>,
    /// The next entry of each run, with the run's index.
    heads: BinaryHeap<Reverse<([u64; N], usize)>>,
}

impl<const N: usize> Sorted<N> {
    pub fn peek(&self) -> Option<[u64; N]> {
        self.heads.peek().map(|Reverse((entry, _))| *entry)
    }

    pub fn pop(&mut self) -> io::Result<Option<[u64; N]>> {
        let Some(mut head) = self.heads.peek_mut() else { return Ok(None) };
        let Reverse((entry, index)) = *head;

        match self.runs[index].next(&self.file)? {
            Some(next) => *head = Reverse((next, index)),
            None => drop(PeekMut::pop(head)),
        }
        Ok(Some(entry))
    }
}

struct Run<const N: usize> {
    unread: Range<u64>,
    block_bytes: usize,
    /// The rest of the current block, in descending order.
    block: Vec<[u64; N]>,
}

impl<const N: usize> Run<N> {
    fn next(&mut self, file: &File) -> io::Result<Option<[u64; N]>> {
        if self.block.is_empty() && !self.unread.is_empty() {
            self.read_block(file)?;
        }
        Ok(self.block.pop())
    }

    /// A wrong entry would remove a live record, so the block's checksum is verified.
    fn read_block(&mut self, file: &File) -> io::Result<()> {
        let mut bytes = vec![0; (self.unread.end - self.unread.start).min(self.block_bytes as u64) as usize];
        file.read_exact_at(&mut bytes, self.unread.start)?;
        self.unread.start += bytes.len() as u64;

        let verified =
            bytes.split_last_chunk().filter(|(entries, checksum)| crc32_iscsi(entries).to_le_bytes() == **checksum);
        let (entries, _) = verified.ok_or_else(|| io::Error::other("a block fails its checksum"))?;
        let words = entries.as_chunks::<8>().0;
        self.block.extend(words.as_chunks::<N>().0.iter().rev().map(|entry| entry.map(u64::from_le_bytes)));
        Ok(())
    }
}
