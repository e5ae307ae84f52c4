//! Replaces damaged chunks and blocks of a manifest with the leader's own records. Everything here blocks on disk.

use std::ops::Range;

use millrace_log::RemoteState;
use millrace_metadata::tiering::RemoteHead;
use millrace_replica::Partition;

use super::draft::Draft;
use super::output::{Output, SharedObjects};
use super::writer::Writer;
use crate::cursor::Cursor;
use crate::error::TieringError;
use crate::format::{CHUNK, Entry};

pub struct Repair<'a> {
    pub output: Output<'a>,
    pub partition: &'a Partition,
    pub offsets: Range<i64>,
    /// The rest is left to later rounds.
    pub max_bytes: u64,
}

/// A manifest's entries around the offsets to upload again.
struct Gap {
    before: Vec<Entry>,
    offsets: Range<i64>,
    after: Vec<Entry>,
}

impl Repair<'_> {
    /// Returns the new entries. `now_ms` is wall-clock time.
    pub async fn run(
        &self,
        entries: Vec<Entry>,
        head: &mut RemoteHead,
        shared: &SharedObjects<'_>,
        now_ms: i64,
    ) -> Result<Vec<Entry>, TieringError> {
        let Some(gap) = self.cut_out(&entries, head).await? else { return Ok(entries) };
        let log = self.partition.log();

        // No record may be missing because of one that is not uploaded, and the manifest must keep its last batch.
        log.load()?;
        let is_possible = self.partition.last_stable_offset() >= gap.offsets.end
            && log.removed_end()? <= head.end
            && (gap.offsets.end < head.end || log.bytes_between(head.end - 1, head.end)? > 0);
        if !is_possible {
            return Ok(entries);
        }

        let mut draft =
            Draft { writer: Writer::new(self.output, gap.before), state: RemoteState::default(), head: head.clone() };
        draft.append(log, gap.offsets.clone(), u64::MAX, now_ms).await?;
        let mut repaired = draft.writer.finish().await?.share(shared).await?;
        repaired.extend(gap.after);

        head.cleaning.clean_end = head.cleaning.clean_end.min(gap.offsets.start);
        // Any change voids a running compaction, which may keep a chunk that is no longer referenced.
        head.cleaning.cleaned_ms -= 1;
        Ok(repaired)
    }

    /// `None` if the log lacks a part of each damaged entry.
    async fn cut_out(&self, entries: &[Entry], head: &RemoteHead) -> Result<Option<Gap>, TieringError> {
        let local_start = self.partition.local_start_offset();
        let mut cursor = Cursor::new(entries);
        let mut before = Vec::new();
        let mut removed: Option<Entry> = None;

        while let Some(entry) = cursor.next_entry(head.start) {
            if removed.is_some_and(|removed| self.is_enough(&removed, head))
                || (removed.is_none() && entry.start >= self.offsets.end)
            {
                cursor.push(&[entry]);
                break;
            }

            let is_wanted = entry.end > self.offsets.start.max(local_start);
            if is_wanted && entry.level > CHUNK {
                match cursor.open(self.output.objects, entry).await {
                    Ok(()) => continue,
                    Err(error) if error.unreadable_object().is_some() => {}
                    Err(error) => return Err(error),
                }
            }

            match &mut removed {
                Some(removed) => removed.extend(&entry),
                None if is_wanted && entry.start.max(head.start) >= local_start => removed = Some(entry),
                None => before.push(entry),
            }
        }

        let Some(removed) = removed else { return Ok(None) };
        let after = cursor.into_entries();
        // The log may have markers between two entries, which have expired only in the bucket.
        let end = after.first().map_or(head.end, |next| next.start);
        Ok(Some(Gap { before, offsets: removed.start.max(head.start)..end, after }))
    }

    /// The log's batches must not precede compacted ones, which may lack the markers of their transactions.
    fn is_enough(&self, removed: &Entry, head: &RemoteHead) -> bool {
        removed.end >= head.cleaning.clean_end && (removed.end >= self.offsets.end || removed.bytes >= self.max_bytes)
    }
}
