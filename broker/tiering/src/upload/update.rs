//! Writes one partition's next manifest: drops deleted records, installs a compaction, and appends new batches.

use std::ops::Range;
use std::sync::Arc;

use millrace_log::RemoteState;
use millrace_metadata::tiering::{Location, RemoteCleaning, RemoteHead};
use millrace_records::BatchView;
use millrace_replica::Partition;
use tokio::sync::Semaphore;

use super::local;
use super::output::{Output, SharedObjects};
use super::writer::{Writer, Written};
use crate::cursor::Cursor;
use crate::error::TieringError;
use crate::format::{BLOCK, Block, CHUNK, Entry, Page};
use crate::producers::{inline_state, with_older_states};
use crate::settings::Settings;
use crate::status::{Activity, Status};

/// Bytes per read of the log.
const READ_BYTES: usize = 1 << 20;
/// Small blocks are merged once there are this many of a similar size.
const MERGE_BLOCKS: usize = 8;
/// All shared blocks at the end of a root are merged once there are this many.
const MAX_SHARED_BLOCKS: usize = 64;
/// The older producer states are merged once there are this many.
const MAX_OLDER_STATES: usize = 8;
/// The producers that a replica learns from the bucket. As after an expiration, the others may use any sequence.
const MAX_PRODUCERS: usize = 100_000;

/// The compacted form of a manifest's batches below `end`.
pub struct Compacted {
    pub written: Written,
    pub end: i64,
    pub cleaning: RemoteCleaning,
}

/// What a round does for one partition.
pub struct Update {
    pub partition: Arc<Partition>,
    pub head: Arc<RemoteHead>,
    /// The log start offset.
    pub start: i64,
    /// The offsets to append.
    pub new: Range<i64>,
    /// How much of them to append at most.
    pub new_bytes: u64,
    /// Moves everything out of the shared objects and out of a partly deleted chunk.
    pub is_refresh: bool,
    pub compacted: Option<Compacted>,
}

/// What the updates of one round share.
pub struct Updates<'a> {
    pub output: Output<'a>,
    pub shared: &'a SharedObjects<'a>,
    /// One permit per byte of [`Settings::upload_memory_bytes`].
    pub memory: &'a Semaphore,
    pub status: &'a Status,
    pub now_ms: i64,
}

impl Updates<'_> {
    /// Returns the new head. Blocks on disk.
    pub async fn run(&self, mut update: Update) -> Result<RemoteHead, TieringError> {
        let Output { objects, settings, ids, .. } = self.output;
        let mut head = RemoteHead::clone(&update.head);
        head.advance_start(update.start);
        if head.root.is_none() {
            // The command that created the head may have been delayed while replicas evicted under another one.
            head.created_end = update.partition.log_end_offset();
        }

        let old = objects.root(head.root).await?;
        let mut state = inline_state(head.root, &old)?;
        let mut older_states = old.older_states.clone();
        if update.new.start > head.end && !update.new.is_empty() {
            // The missing offsets may have had markers.
            state.producers = Default::default();
            older_states.clear();
        }

        let needed = memory_bytes(&update, &old.entries, settings);
        let _memory = self.memory.acquire_many(needed as u32).await.map_err(|_| TieringError::Interrupted)?;

        let mut writer = match self.rewrite(&mut update, &head, old.entries.clone()).await {
            Ok((writer, rewritten)) => {
                head = rewritten;
                writer
            }
            // One lost object must not keep all later records out of the bucket.
            Err(error @ (TieringError::Missing(_) | TieringError::Damaged(_))) => {
                self.status.fail(Activity::Read(update.partition.key()), &error, self.now_ms);
                update.is_refresh = false;
                self.merge_readable(&update, old.entries.clone()).await?
            }
            Err(error) => return Err(error),
        };
        self.append(&update, &mut writer, &mut state, &mut head).await?;
        let entries = writer.finish().await?.share(self.shared).await?;

        head.version = ids.next_version();
        if entries.is_empty() {
            return if head.root.is_none() { Ok(head) } else { Err(TieringError::Interrupted) };
        }

        state.epochs.truncate_start(head.start);
        let page = Page { entries, ..self.store_state(state, older_states, update.is_refresh).await? };
        self.finish(head, page).await
    }

    /// Drops the deleted records, installs the compaction, refreshes and merges. Returns the head that results.
    async fn rewrite(
        &self,
        update: &mut Update,
        head: &RemoteHead,
        mut entries: Vec<Entry>,
    ) -> Result<(Writer<'_>, RemoteHead), TieringError> {
        let mut head = head.clone();
        if let Some(compacted) = update.compacted.take().filter(|_| head.root.is_some()) {
            let rest = self.drop_below(entries, compacted.end).await?;
            entries = compacted.written.share(self.shared).await?;
            entries.extend(self.cut_first(update, rest, compacted.end).await?);
            head.cleaning = compacted.cleaning;
        }
        entries = self.drop_below(entries, head.start).await?;
        if update.is_refresh {
            entries = self.refresh(update, self.cut_first(update, entries, head.start).await?).await?;
            head.refreshed_ms = self.now_ms;
        }

        let count = merged_blocks(&entries, update, self.output.settings);
        Ok((self.merge(update, entries, count).await?, head))
    }

    /// Merges only the blocks that follow the last damaged one.
    async fn merge_readable(&self, update: &Update, entries: Vec<Entry>) -> Result<Writer<'_>, TieringError> {
        let mut count = 0;
        for entry in entries.iter().rev().take(merged_blocks(&entries, update, self.output.settings)) {
            match self.block(update, *entry).await {
                Ok(_) => count += 1,
                Err(TieringError::Missing(_) | TieringError::Damaged(_)) => break,
                Err(error) => return Err(error),
            }
        }
        self.merge(update, entries, count).await
    }

    /// A writer that continues `entries`, and has the batches of the last `count` again.
    async fn merge(&self, update: &Update, mut entries: Vec<Entry>, count: usize) -> Result<Writer<'_>, TieringError> {
        let merged = entries.split_off(entries.len() - count);
        let mut writer = Writer::new(self.output, entries);
        self.copy_blocks(update, &merged, &mut writer).await?;
        Ok(writer)
    }

    /// Opens the pages that reach below `offset`, and drops the entries that end there. The first chunk or block may
    /// still begin earlier.
    async fn drop_below(&self, entries: Vec<Entry>, offset: i64) -> Result<Vec<Entry>, TieringError> {
        let mut cursor = Cursor::new(&entries);
        while let Some(first) = cursor.next_entry(offset) {
            if first.level <= CHUNK || first.start >= offset {
                cursor.push(&[first]);
                break;
            }
            cursor.open(self.output.objects, first).await?;
        }
        Ok(cursor.into_entries())
    }

    /// Rewrites the first entry without its batches below `offset`.
    async fn cut_first(&self, update: &Update, entries: Vec<Entry>, offset: i64) -> Result<Vec<Entry>, TieringError> {
        let Some(first) = entries.first().filter(|first| first.start < offset) else { return Ok(entries) };
        let objects = self.output.objects;

        let mut writer = Writer::new(self.output, Vec::new());
        let mut cursor = Cursor::new(&[*first]);
        while let Some(entry) = cursor.next_block(objects, offset).await? {
            writer.push_block(entry, &self.block(update, entry).await?, offset).await?;
        }

        let mut cut = writer.finish().await?.share(self.shared).await?;
        cut.extend(&entries[1..]);
        Ok(cut)
    }

    /// Rewrites the shared blocks that precede a chunk. [`merged_blocks`] selects the others.
    async fn refresh(&self, update: &Update, entries: Vec<Entry>) -> Result<Vec<Entry>, TieringError> {
        let mut refreshed = Vec::with_capacity(entries.len());
        let mut blocks = Vec::new();

        for entry in entries {
            if entry.level == BLOCK {
                blocks.push(entry);
                continue;
            }
            if !blocks.is_empty() {
                let mut writer = Writer::new(self.output, Vec::new());
                self.copy_blocks(update, &std::mem::take(&mut blocks), &mut writer).await?;
                refreshed.extend(writer.finish().await?.share(self.shared).await?);
            }
            refreshed.push(entry);
        }

        refreshed.extend(blocks);
        Ok(refreshed)
    }

    async fn copy_blocks(
        &self,
        update: &Update,
        blocks: &[Entry],
        writer: &mut Writer<'_>,
    ) -> Result<(), TieringError> {
        for entry in blocks {
            writer.push_block(*entry, &self.block(update, *entry).await?, update.start).await?;
        }
        Ok(())
    }

    /// A block of the manifest, from the nearest place that has it.
    async fn block(&self, update: &Update, entry: Entry) -> Result<Block, TieringError> {
        let unwritten = self.shared.unwritten(entry.location).await.and_then(Block::decode);
        match unwritten.or_else(|| local::uploaded_block(update.partition.log(), entry)) {
            Some(block) => Ok(block),
            None => self.output.objects.block(entry.location).await,
        }
    }

    async fn append(
        &self,
        update: &Update,
        writer: &mut Writer<'_>,
        state: &mut RemoteState,
        head: &mut RemoteHead,
    ) -> Result<(), TieringError> {
        let mut from = update.new.start;
        let mut bytes = 0;

        while from < update.new.end && bytes < update.new_bytes {
            let max_bytes = READ_BYTES.min(self.output.settings.block_bytes);
            let read = local::read(update.partition.log(), from..update.new.end, max_bytes)?;
            if read.batches.is_empty() {
                break;
            }

            writer.add_aborted(read.aborted);
            for batch_bytes in read.batches {
                let batch = BatchView::new(&batch_bytes).ok_or(TieringError::Interrupted)?;
                state.apply(batch);
                head.end = batch.last_offset() + 1;
                head.last_epoch = batch.leader_epoch();
                bytes += batch_bytes.len() as u64;
                writer.push(batch_bytes, self.now_ms).await?;
            }
            from = head.end;
        }
        Ok(())
    }

    /// A root without entries. It keeps the recent producers, so that most rounds write only those.
    async fn store_state(
        &self,
        mut state: RemoteState,
        mut older_states: Vec<Location>,
        is_refresh: bool,
    ) -> Result<Page, TieringError> {
        let Output { objects, settings, .. } = self.output;
        if is_refresh || older_states.len() >= MAX_OLDER_STATES {
            state = with_older_states(objects, &std::mem::take(&mut older_states), state).await?;
        }
        if older_states.is_empty() {
            state.expire(self.now_ms, settings.producer_expiration_ms, MAX_PRODUCERS);
        }

        let mut inline = state.encode();
        if inline.len() > settings.inline_state_bytes {
            let idle = state.split_off_idle();
            if !idle.producers.is_empty() {
                older_states.push(self.shared.add(idle.encode().into()).await?);
                inline = state.encode();
            }
        }
        Ok(Page { entries: Vec::new(), older_states, state: inline.into() })
    }

    async fn finish(&self, mut head: RemoteHead, page: Page) -> Result<RemoteHead, TieringError> {
        let entries = || page.entries.iter();
        head.root_start = head.start;
        head.bytes = entries().map(|entry| entry.bytes_in(head.start..head.end)).sum();
        head.max_timestamp = entries().map(|entry| entry.max_timestamp).max().unwrap_or(-1);
        head.newest_ms = entries().map(|entry| entry.newest_ms).max().unwrap_or(-1);

        let root = self.shared.add(page.encode()).await?;
        let pages = &self.output.objects.pages;
        match head.root.replace(root) {
            Some(replaced) => pages.remove(replaced),
            None => head.refreshed_ms = self.now_ms,
        }
        pages.insert(root, Arc::new(page));
        Ok(head)
    }
}

fn shared_tail(entries: &[Entry]) -> &[Entry] {
    let count = entries.iter().rev().take_while(|entry| entry.level == BLOCK).count();
    &entries[entries.len() - count..]
}

/// How many of the shared blocks at the end are written again with the new batches. A byte is written a logarithmic
/// number of times until its block is no longer small, and once more when the blocks suffice for a chunk.
fn merged_blocks(entries: &[Entry], update: &Update, settings: &Settings) -> usize {
    let tail = shared_tail(entries);
    let tail_bytes: u64 = tail.iter().map(|entry| entry.bytes).sum();
    if update.is_refresh
        || tail_bytes + update.new_bytes >= settings.chunk_bytes as u64
        || tail.len() >= MAX_SHARED_BLOCKS
    {
        return tail.len();
    }

    let mut later_bytes = 0;
    let mut count = 0;
    for entry in tail.iter().rev() {
        let is_similar = count < MERGE_BLOCKS || entry.bytes <= later_bytes;
        if entry.bytes >= settings.small_block_bytes as u64 || !is_similar {
            break;
        }
        later_bytes += entry.bytes;
        count += 1;
    }

    // The oldest of them must not outweigh the others.
    while count >= MERGE_BLOCKS && tail[tail.len() - count].bytes * 2 > later_bytes {
        later_bytes -= tail[tail.len() - count].bytes;
        count -= 1;
    }
    if count >= MERGE_BLOCKS { count } else { 0 }
}

/// The most that the update holds at a time.
fn memory_bytes(update: &Update, entries: &[Entry], settings: &Settings) -> usize {
    let may_cut = update.is_refresh || update.compacted.is_some();
    let cut_bytes = if may_cut { entries.iter().map(|entry| entry.bytes).sum() } else { 0 };
    let merged = &entries[entries.len() - merged_blocks(entries, update, settings)..];
    let bytes = cut_bytes + merged.iter().map(|entry| entry.bytes).sum::<u64>() + update.new_bytes;

    bytes.min(settings.object_bytes.min(settings.upload_memory_bytes) as u64) as usize
}
