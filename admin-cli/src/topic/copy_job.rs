//! Writes a copy, and completes the write at which an earlier run was interrupted.
//!
//! Each write is described in the offset map before it is sent. A resumed run therefore needs no record count, which
//! retention, compaction and other producers would falsify.

use std::collections::BTreeMap;

use millrace_client::producer::Producer;
use millrace_client::{Client, Record, estimated_size};

use super::copy_ends::written_batches;
use super::copy_merge::{Merge, Routed};
use super::offset_map::{Checkpoint, OffsetMap, PendingWrite};
use crate::error::Error;
use crate::output::Progress;

/// A line of the offset map grows with the partition count, so a write does too.
const WRITE_BYTES_PER_PARTITION: usize = 128 << 10;
const MIN_WRITE_BYTES: usize = 900_000;
const MAX_WRITE_BYTES: usize = 32 << 20;

/// The records of one write, by partition of the copy.
type Batches = BTreeMap<i32, Vec<Record>>;

pub struct CopyJob<'a> {
    pub client: &'a Client,
    pub topic: &'a str,
    pub to: &'a str,
    pub producer: Producer,
    pub map: OffsetMap,
    /// What the copy has acknowledged.
    pub mark: Checkpoint,
    /// Records written by this run.
    pub copied: u64,
    /// Whether a gap in the source can be an expired tombstone of a key that the copy has.
    pub is_late: bool,
}

impl CopyJob<'_> {
    /// Sends the batches of the pending write that the copy lacks below `ends`, and fences the run that began it.
    pub async fn complete_pending(&mut self, ends: &BTreeMap<i32, i64>) -> Result<(), Error> {
        let written = written_batches(self.client, self.to, &self.mark, ends).await?;
        let Some(pending) = self.mark.pending.take() else { return Ok(()) };
        self.mark.copy.extend(written.iter().map(|(partition, offsets)| (*partition, offsets.end)));

        let mut missing = Batches::new();
        if written.len() < pending.sequences.len() {
            let mut merge = self.merge(&pending.source, pending.partitions);
            while let Some(routed) = merge.next().await? {
                if !written.contains_key(&routed.copy_partition) {
                    missing.entry(routed.copy_partition).or_default().push(routed.record);
                }
            }
        }

        // The earlier run's request may still arrive. A leader accepts only one batch with each sequence number.
        let unused_id = self.producer_id()?;
        self.producer.resume(pending.producer_id, pending.producer_epoch, pending.sequences);
        self.write(&missing).await?;
        self.mark.source = pending.source;

        let (id, epoch) = pending.producer_epoch.checked_add(1).map_or(unused_id, |epoch| (pending.producer_id, epoch));
        self.producer.resume(id, epoch, BTreeMap::new());
        Ok(())
    }

    /// Passes the records that a run without `write_ahead` copied after its last checkpoint. Only their number is
    /// known, so the source must be unchanged.
    pub async fn skip_counted(&mut self, ends: &BTreeMap<i32, i64>) -> Result<(), Error> {
        let mut merge = self.merge(&self.mark.until, self.producer.partitions());
        let mut missing = Batches::new();
        let mut missing_bytes = 0;
        while ends.iter().any(|(partition, end)| self.mark.copy.get(partition).unwrap_or(&0) < end) {
            let Some(Routed { source_partition, copy_partition, record }) = merge.next().await? else { break };
            self.mark.source.insert(source_partition, record.offset + 1);
            let offset = self.mark.copy.entry(copy_partition).or_default();
            *offset += 1;
            if ends.get(&copy_partition).is_none_or(|end| *end < *offset) {
                self.copied += 1;
                missing_bytes += estimated_size(&record);
                missing.entry(copy_partition).or_default().push(record);
            }

            if missing_bytes > MIN_WRITE_BYTES {
                self.producer.send(&std::mem::take(&mut missing)).await?;
                missing_bytes = 0;
            }
        }

        self.producer.send(&missing).await?;
        Ok(())
    }

    /// Copies the records between the checkpoint and these source offsets.
    pub async fn copy_until(&mut self, until: BTreeMap<i32, i64>, mut progress: Progress) -> Result<(), Error> {
        let (producer_id, producer_epoch) = self.producer_id()?;
        let partitions = self.producer.partitions();
        let max_bytes =
            (until.len().max(partitions as usize) * WRITE_BYTES_PER_PARTITION).clamp(MIN_WRITE_BYTES, MAX_WRITE_BYTES);
        let mut merge = self.merge(&until, partitions);
        self.mark.until = until;
        self.mark.write_ahead = true;

        let mut next = merge.next().await?;
        while next.is_some() {
            let mut source = self.mark.source.clone();
            let mut batches = Batches::new();
            let mut size =
                WriteSize { free: max_bytes, max_batch: self.producer.max_batch_bytes(), batches: BTreeMap::new() };
            while let Some(routed) = next.take_if(|routed| size.try_add(routed)) {
                source.insert(routed.source_partition, routed.record.offset + 1);
                batches.entry(routed.copy_partition).or_default().push(routed.record);
                next = merge.next().await?;
            }

            self.mark.missed_tombstones |= self.is_late && merge.has_gaps;
            let sequences = batches.keys().map(|index| (*index, self.producer.next_sequence(*index))).collect();
            let pending = PendingWrite { source: source.clone(), partitions, producer_id, producer_epoch, sequences };
            self.map.mark(Checkpoint { pending: Some(pending), ..self.mark.clone() })?;

            self.write(&batches).await?;
            self.mark.source = source;
            progress.at(self.copied);
        }

        self.mark.missed_tombstones |= self.is_late && merge.has_gaps;
        if self.map.last.as_ref() != Some(&self.mark) {
            self.map.mark(self.mark.clone())?;
        }
        Ok(())
    }

    fn merge(&self, until: &BTreeMap<i32, i64>, partitions: i32) -> Merge {
        Merge::new(self.client, self.topic, &self.mark.source, until, partitions)
    }

    fn producer_id(&self) -> Result<(i64, i16), Error> {
        let remedy = "Check that this user may write to the copy, then repeat the command.";
        self.producer.id().ok_or_else(|| Error::failed("the cluster refused a producer id", remedy))
    }

    async fn write(&mut self, batches: &Batches) -> Result<(), Error> {
        let mut encoded = BTreeMap::new();
        for (partition, records) in batches {
            encoded.insert(*partition, self.producer.encode(*partition, records)?);
        }
        let mut base_offsets = BTreeMap::new();
        self.producer.deliver(&mut encoded, &mut base_offsets).await?;

        for (partition, records) in batches {
            let end = self.mark.copy.entry(*partition).or_default();
            // A leader may acknowledge a duplicate without its offset.
            *end =
                base_offsets.get(partition).copied().filter(|base| *base >= 0).unwrap_or(*end) + records.len() as i64;
            self.copied += records.len() as u64;
        }
        Ok(())
    }
}

/// The bytes of a write, in all and by batch.
struct WriteSize {
    free: usize,
    max_batch: usize,
    batches: BTreeMap<i32, usize>,
}

impl WriteSize {
    /// Counts the record if it fits. The first one always does.
    fn try_add(&mut self, routed: &Routed) -> bool {
        let size = estimated_size(&routed.record);
        let is_first = self.batches.is_empty();
        let batch = self.batches.entry(routed.copy_partition).or_default();
        if !is_first && (size > self.free || *batch + size > self.max_batch) {
            return false;
        }
        *batch += size;
        self.free = self.free.saturating_sub(size);
        true
    }
}
