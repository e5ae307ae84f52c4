//! Turns consecutive batches of one partition into blocks, chunks and pages.
//!
//! ```text
//! chunk object   block* │ the page that lists them │ the inner pages that this chunk completes
//! ```
//!
//! An inner page is in the object of its last chunk, so that no object outlives its records because of a page. If that
//! chunk was written earlier, the page gets an object without records.

use std::collections::BTreeMap;

use bytes::Bytes;
use millrace_log::CompletedTxn;
use millrace_records::BatchView;

use super::output::{NewObject, Output, SharedObjects};
use crate::error::TieringError;
use crate::format::{BLOCK, Block, CHUNK, Entry, Page};
use crate::settings::Settings;

/// A block without a location.
pub struct NewBlock {
    entry: Entry,
    bytes: Bytes,
}

/// The result of a [`Writer`].
#[derive(Default)]
pub struct Written {
    entries: Vec<Entry>,
    /// They follow `entries`, and are too small for a chunk.
    remainder: Vec<NewBlock>,
}

impl Written {
    pub fn memory_bytes(&self) -> usize {
        self.remainder.iter().map(|block| block.bytes.len()).sum()
    }

    /// All entries, once the remainder is in a shared object.
    pub async fn share(mut self, shared: &SharedObjects<'_>) -> Result<Vec<Entry>, TieringError> {
        for block in self.remainder {
            self.entries.push(Entry { location: shared.add(block.bytes).await?, ..block.entry });
        }
        Ok(self.entries)
    }
}

pub struct Writer<'a> {
    output: Output<'a>,
    written: Written,
    has_chunk: bool,
    /// The batches of the next block, and their summary.
    batches: Vec<Bytes>,
    summary: Option<Entry>,
    /// The marker offset of each aborted transaction, by first offset and producer id.
    aborted: BTreeMap<(i64, i64), i64>,
}

impl<'a> Writer<'a> {
    /// The new batches follow those of `entries`.
    pub fn new(output: Output<'a>, entries: Vec<Entry>) -> Writer<'a> {
        let written = Written { entries, remainder: Vec::new() };
        Writer { output, written, has_chunk: false, batches: Vec::new(), summary: None, aborted: BTreeMap::new() }
    }

    pub fn settings(&self) -> &Settings {
        self.output.settings
    }

    /// Call it before [`Writer::push`] for the batches that the transactions overlap.
    pub fn add_aborted(&mut self, aborted: impl IntoIterator<Item = CompletedTxn>) {
        for txn in aborted {
            let marker_offset = self.aborted.entry((txn.first_offset, txn.producer_id)).or_default();
            *marker_offset = txn.marker_offset.max(*marker_offset);
        }
    }

    /// A batch without timestamps ages from `uploaded_ms`.
    pub async fn push(&mut self, bytes: Bytes, uploaded_ms: i64) -> Result<(), TieringError> {
        let Some(batch) = BatchView::new(&bytes) else { return Ok(()) };
        let time_ms = if batch.max_timestamp() >= 0 { batch.max_timestamp() } else { uploaded_ms };
        let entry = Entry {
            level: BLOCK,
            start: batch.base_offset(),
            end: batch.last_offset() + 1,
            bytes: bytes.len() as u64,
            max_timestamp: if batch.count() > 0 { batch.max_timestamp().max(-1) } else { -1 },
            first_ms: time_ms,
            newest_ms: time_ms,
            ..Entry::default()
        };

        let settings = self.output.settings;
        if self.summary.is_some_and(|summary| summary.bytes + entry.bytes > settings.block_bytes as u64) {
            self.end_block();
            if self.written.memory_bytes() + settings.block_bytes / 2 > settings.object_bytes {
                self.write_chunk().await?;
            }
        }

        match &mut self.summary {
            Some(summary) => summary.extend(&entry),
            None => self.summary = Some(entry),
        }
        self.batches.push(bytes);
        Ok(())
    }

    /// Pushes the batches of `block` that end at or after offset `from`.
    pub async fn push_block(&mut self, entry: Entry, block: &Block, from: i64) -> Result<(), TieringError> {
        self.add_aborted(block.aborted.iter().copied());
        for batch in block.batches_from(from) {
            self.push(block.share(batch), entry.newest_ms).await?;
        }
        Ok(())
    }

    /// Continues with a chunk that is in the bucket already.
    pub async fn keep(&mut self, chunk: Entry) -> Result<(), TieringError> {
        self.end_block();
        self.write_chunk().await?;

        let mut object = self.output.begin_object();
        self.add_chunk(chunk, &mut object);
        if !object.is_empty() {
            self.output.put(object).await?;
        }
        Ok(())
    }

    pub async fn finish(mut self) -> Result<Written, TieringError> {
        self.end_block();
        // A busy partition would upload a shared remainder again in its next round.
        if self.has_chunk || self.written.memory_bytes() >= self.output.settings.chunk_bytes {
            self.write_chunk().await?;
        }
        Ok(self.written)
    }

    fn end_block(&mut self) {
        let Some(entry) = self.summary.take() else { return };
        let aborted = self.aborted.iter().map(|(&(first_offset, producer_id), &marker_offset)| CompletedTxn {
            producer_id,
            first_offset,
            marker_offset,
            committed: false,
        });

        // The memory limits count a block by its size, so a smaller one must not hold a full buffer.
        let block_bytes = self.output.settings.block_bytes;
        let bytes = if (block_bytes - block_bytes / 4..=block_bytes).contains(&(entry.bytes as usize)) {
            self.output.buffers.fill(block_bytes, |out| Block::encode_into(out, &self.batches, aborted))
        } else {
            Block::encode(&self.batches, aborted)
        };

        self.written.remainder.push(NewBlock { entry, bytes });
        self.batches.clear();
        self.aborted.retain(|_, marker_offset| *marker_offset >= entry.end);
    }

    async fn write_chunk(&mut self) -> Result<(), TieringError> {
        let mut object = self.output.begin_object();
        let blocks = self.written.remainder.drain(..);
        let blocks = blocks.map(|block| Entry { location: object.add(block.bytes), ..block.entry }).collect();
        let Some(chunk) = add_page(&mut object, blocks) else { return Ok(()) };

        self.add_chunk(chunk, &mut object);
        self.has_chunk = true;
        Ok(self.output.put(object).await?)
    }

    /// The inner pages that the chunk completes go into `object`.
    fn add_chunk(&mut self, chunk: Entry, object: &mut NewObject) {
        let entries = &mut self.written.entries;
        let page_entries = self.output.settings.page_entries;
        entries.push(chunk);
        for level in CHUNK.. {
            if entries.iter().rev().take_while(|entry| entry.level == level).count() < page_entries {
                break;
            }
            let children = entries.split_off(entries.len() - page_entries);
            entries.extend(add_page(object, children));
        }
    }
}

/// Adds a page of `entries`, which have one level, and returns its own entry.
fn add_page(object: &mut NewObject, entries: Vec<Entry>) -> Option<Entry> {
    let (first, later) = entries.split_first()?;
    let mut summary = Entry { level: first.level + 1, ..*first };
    for entry in later {
        summary.extend(entry);
    }

    Some(Entry { location: object.add(Page { entries, ..Page::default() }.encode()), ..summary })
}
