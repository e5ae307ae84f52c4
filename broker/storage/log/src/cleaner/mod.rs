//! Log compaction (`Cleaner.java`). A pass maps the keys of the dirty range, then rewrites the log from its start in
//! steps. Each step is atomic, and steps go in offset order, so a crash leaves a log with the same latest values.

mod aborted;
mod filter;
mod key_map;
mod plan;
mod remote;
mod sorter;
mod stable;
mod survivors;

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use millrace_records::{BatchView, DecodeError};
use millrace_store::{Batch, BatchMeta, KvBatch, ReadSpec, StoreError};

pub use plan::{CleaningBounds, CleaningPlan};
pub use remote::RemotePass;

use crate::location::{LastPass, LogVersion};
use crate::partition_log::{LogLocation, PartitionLog, stored_batch};
use crate::rows;
use aborted::Aborted;
use filter::{BatchFilter, LastWrite, Progress, unpack};
use key_map::{KeyHash, KeyMap};
use plan::Checkpoint;
use survivors::AllKeys;

/// Bytes per read while mapping keys.
const READ_BYTES: usize = 1 << 20;
/// Extents per lookup.
const EXTENT_CHUNK: usize = 256;
/// A step ends when it retains this many bytes, or has read this many batches.
const STEP_BYTES: usize = 8 << 20;
const STEP_BATCHES: usize = 64 << 10;
/// A step that removes nothing is still written if it joins this many extents into one.
const COALESCE_EXTENTS: usize = 64;

/// Why a pass ended early. Completed steps stay in effect.
#[derive(Debug, thiserror::Error)]
pub enum CleanError {
    /// The log was truncated, moved or deleted, or the caller stopped the pass.
    #[error("the pass was interrupted")]
    Interrupted,
    #[error("cannot read the batch at offset {offset}: {cause}")]
    Batch { offset: i64, cause: DecodeError },
    #[error("cannot read the sorted keys from a temporary file: {0}")]
    TemporaryFile(std::io::Error),
    #[error(transparent)]
    Storage(#[from] StoreError),
}

/// The result of a pass, in bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Cleaned {
    pub read: u64,
    pub retained: u64,
    /// The keys fitted neither into the key map nor onto the disk, so the log needs another pass.
    pub is_partial: bool,
}

/// Receives the bytes that were just read or written, and may sleep. Returns false to stop the pass.
pub type Throttle<'a> = &'a mut dyn FnMut(u64) -> bool;

struct Pass<'a> {
    log: &'a PartitionLog,
    location: Arc<LogLocation>,
    version: LogVersion,
    throttle: Throttle<'a>,
}

/// How far a scan of the keys came.
enum Visited {
    All {
        end: i64,
    },
    /// The record at this offset was refused.
    Stopped {
        offset: i64,
    },
}

/// Consecutive extents and what remains of them.
#[derive(Default)]
struct Step {
    old: Vec<BatchMeta>,
    new: Vec<Batch>,
    new_bytes: usize,
    extents: usize,
    is_changed: bool,
}

impl PartitionLog {
    /// Runs one pass with a key map of at most `map_bytes`. Blocks on disk, but never blocks appends.
    pub fn clean_pass(
        &self,
        plan: CleaningPlan,
        map_bytes: usize,
        now_ms: i64,
        throttle: Throttle<'_>,
    ) -> Result<Cleaned, CleanError> {
        let config = self.config();
        let mut pass = Pass { log: self, location: self.location(), version: plan.log, throttle };
        pass.check()?;
        pass.location.plog.flush(plan.until)?;

        let from = plan.checkpoint.clean_end;
        let mut producers = HashMap::new();
        self.for_each_producer(&mut |id, producer| _ = producers.insert(id, LastWrite::of(producer)))?;

        let mut filter = BatchFilter {
            keys: KeyMap::empty(),
            survivors: None,
            dirty_start: from,
            until: plan.until,
            aborted: Aborted::new(self.aborted_txns(0, plan.until).ok_or(CleanError::Interrupted)?),
            producers,
            now_ms,
            last_offset: plan.last_offset,
            expiry_offset: plan.expiry_offset,
            delete_retention_ms: config.delete_retention_ms,
            max_message_bytes: usize::try_from(config.max_message_bytes).unwrap_or(0),
            follows_evicted: self.remote_head().is_some_and(|head| head.start < self.bounds().log_start),
            progress: Progress::default(),
        };

        filter.until = pass.find_latest(from, map_bytes, &mut filter)?;
        let cleaned = pass.rewrite(&mut filter)?;
        pass.check()?;

        let clean_end = filter.until;
        debug_assert!(clean_end <= self.end() || pass.check().is_err(), "the checkpoint is within the log");
        let next_horizon_ms = filter.progress.next_horizon_ms;
        Checkpoint { clean_end, next_horizon_ms, ..plan.checkpoint }.store(&pass.location)?;
        *pass.location.last_pass.lock() = LastPass { expiry_offset: plan.expiry_offset, at_ms: now_ms };
        Ok(Cleaned { is_partial: clean_end < plan.until, ..cleaned })
    }
}

fn view(bytes: &Bytes) -> Result<BatchView<'_>, CleanError> {
    BatchView::new(bytes).ok_or(CleanError::Batch { offset: -1, cause: DecodeError::Truncated })
}

fn malformed(batch: BatchView<'_>, cause: DecodeError) -> CleanError {
    CleanError::Batch { offset: batch.base_offset(), cause }
}

fn ends_at(bytes: &Bytes, last_offset: i64) -> bool {
    view(bytes).is_ok_and(|batch| batch.last_offset() == last_offset)
}

/// Whether two batches have the same offsets, leader epoch and producer.
fn is_same_batch(old: BatchView<'_>, new: BatchView<'_>) -> bool {
    old.base_offset() == new.base_offset()
        && old.last_offset() == new.last_offset()
        && old.leader_epoch() == new.leader_epoch()
        && old.producer_id() == new.producer_id()
        && old.producer_epoch() == new.producer_epoch()
        && old.base_sequence() == new.base_sequence()
}

impl Pass<'_> {
    fn read(&mut self, from: i64, until: i64, max_bytes: usize) -> Result<Vec<Bytes>, CleanError> {
        let chunk = self.location.plog.read(ReadSpec { from, until, max_bytes, at_least_one: true, copy: false })?;
        if (self.throttle)(chunk.bytes as u64) { Ok(chunk.batches) } else { Err(CleanError::Interrupted) }
    }

    /// Reads exactly these batches. One read ends before a damaged batch without an error, and a step removes every
    /// batch that it does not retain.
    fn read_all(&mut self, metas: &[BatchMeta]) -> Result<Vec<Bytes>, CleanError> {
        let until = metas.last().map_or(0, |last| last.last_offset + 1);
        let mut batches = Vec::with_capacity(metas.len());
        while let Some(next) = metas.get(batches.len()) {
            let read = self.read(next.last_offset, until, usize::MAX)?;
            if read.is_empty() {
                return Err(CleanError::Interrupted);
            }
            batches.extend(read);
        }

        let is_exact = batches.len() == metas.len()
            && batches.iter().zip(metas).all(|(bytes, meta)| ends_at(bytes, meta.last_offset));
        if is_exact { Ok(batches) } else { Err(CleanError::Interrupted) }
    }

    /// Fails if the plan and the key map no longer describe the log.
    fn check(&self) -> Result<(), CleanError> {
        let is_valid = self.log.version() == self.version && self.log.config().cleanup_policy.compact;
        if is_valid { Ok(()) } else { Err(CleanError::Interrupted) }
    }

    /// Lets `filter` tell the latest record of each key that occurs from `from` on. Returns the first offset that it
    /// does not cover.
    fn find_latest(&mut self, from: i64, map_bytes: usize, filter: &mut BatchFilter) -> Result<i64, CleanError> {
        let end = match self.map_keys(from, map_bytes, filter)? {
            Visited::All { end } => return Ok(end),
            Visited::Stopped { offset } => offset,
        };

        let store = &self.location.dir.store()?.clone();
        let mut keys = match AllKeys::new(&**store, map_bytes) {
            Ok(keys) => keys,
            Err(error) => {
                tracing::warn!(%error, "failed to create a file to sort the keys; compacting in several passes");
                return Ok(end);
            }
        };

        // The sort takes the map's memory. It needs the cleaned records too, because it tells which records stay.
        filter.keys = KeyMap::empty();
        let visited =
            self.visit_keys(self.log.log_start(), filter, |_, key, offset| keys.insert(key, offset).is_ok())?;
        let sorted = match visited {
            Visited::All { end } => keys.finish().ok().map(|survivors| (survivors, end)),
            Visited::Stopped { .. } => {
                drop(keys);
                None
            }
        };
        if let Some((survivors, end)) = sorted {
            filter.survivors = Some(survivors);
            return Ok(end);
        }

        tracing::warn!("failed to sort the keys on the disk, which may be too full; compacting in several passes");
        let (Visited::All { end } | Visited::Stopped { offset: end }) = self.map_keys(from, map_bytes, filter)?;
        Ok(end)
    }

    /// Fills a new key map from offset `from` on.
    fn map_keys(&mut self, from: i64, map_bytes: usize, filter: &mut BatchFilter) -> Result<Visited, CleanError> {
        filter.keys = KeyMap::new(from, (filter.until - from) as usize, map_bytes);
        self.visit_keys(from, filter, |map, key, offset| offset < from || map.insert(key, offset))
    }

    /// Passes the key and offset of each committed record to `visit`, from the batch that contains `from` on, until it
    /// returns false.
    fn visit_keys(
        &mut self,
        from: i64,
        filter: &mut BatchFilter,
        mut visit: impl FnMut(&mut KeyMap, KeyHash, i64) -> bool,
    ) -> Result<Visited, CleanError> {
        let mut at = from;
        while at < filter.until {
            let batches = self.read(at, filter.until, READ_BYTES)?;
            if batches.is_empty() {
                break;
            }

            for bytes in &batches {
                let batch = view(bytes)?;
                at = batch.last_offset() + 1;
                if batch.is_control() || filter.aborted.contains(batch) {
                    continue;
                }

                let unpacked = unpack(batch, filter.max_message_bytes).map_err(|e| malformed(batch, e))?;
                filter.keys.hash(unpacked.records(), &mut filter.progress.records).map_err(|e| malformed(batch, e))?;
                for record in &filter.progress.records {
                    let offset = batch.base_offset() + i64::from(record.offset_delta);
                    if let Some(key) = record.key
                        && !visit(&mut filter.keys, key, offset)
                    {
                        return Ok(Visited::Stopped { offset });
                    }
                }
            }
        }

        Ok(Visited::All { end: at })
    }

    fn rewrite(&mut self, filter: &mut BatchFilter) -> Result<Cleaned, CleanError> {
        let mut cleaned = Cleaned::default();
        let mut step = Step::default();
        let mut at = self.log.log_start();
        while at < filter.until {
            let mut extents = self.location.plog.extents(at, EXTENT_CHUNK)?;
            let until = filter.until;
            extents.retain(|extent| extent.first_offset < until);
            if extents.is_empty() {
                break;
            }

            for extent in extents {
                at = extent.last_offset + 1;
                let metas = self.location.plog.index(extent.first_offset, extent_len(extent.first_offset, at))?;
                let metas = &metas[..metas.partition_point(|meta| meta.last_offset < at)];
                step.old.extend(metas);

                for bytes in self.read_all(metas)? {
                    let batch = view(&bytes)?;
                    if let Some(survivors) = &mut filter.survivors {
                        survivors.advance(batch.last_offset()).map_err(CleanError::TemporaryFile)?;
                    }

                    let retained = filter.apply(batch, &bytes);
                    let retained = retained.map_err(|e| malformed(batch, e))?;
                    cleaned.read += bytes.len() as u64;
                    step.is_changed |= retained.as_ref().is_none_or(|new| new.as_ptr() != bytes.as_ptr());

                    let Some(new) = retained else { continue };
                    debug_assert!(
                        BatchView::new(&new).is_some_and(|new| is_same_batch(batch, new)),
                        "compaction keeps a batch's offsets, leader epoch and producer"
                    );

                    // A slice would keep the whole read buffer alive.
                    let new = if new.as_ptr() == bytes.as_ptr() { Bytes::copy_from_slice(&new) } else { new };
                    step.new_bytes += new.len();
                    cleaned.retained += new.len() as u64;
                    step.new.push(stored_batch(view(&new)?, new.clone()));
                }

                step.extents += 1;
                if step.new_bytes >= STEP_BYTES || step.old.len() >= STEP_BATCHES {
                    self.commit(std::mem::take(&mut step), &mut filter.progress)?;
                }
            }
        }

        self.commit(step, &mut filter.progress).map(|()| cleaned)
    }

    fn commit(&mut self, step: Step, progress: &mut Progress) -> Result<(), CleanError> {
        if !step.is_changed && step.extents < COALESCE_EXTENTS {
            return Ok(());
        }
        self.check()?;
        self.forget_aborted(&std::mem::take(&mut progress.removed_markers))?;
        let is_replaced = self.location.plog.replace(&step.old, &step.new)?;
        if is_replaced && (self.throttle)(step.new_bytes as u64) { Ok(()) } else { Err(CleanError::Interrupted) }
    }

    /// Must precede the removal of the markers: a consumer that is told of an aborted transaction, and never sees its
    /// marker, skips the producer's later transactions too.
    fn forget_aborted(&self, markers: &[i64]) -> Result<(), CleanError> {
        if markers.is_empty() {
            return Ok(());
        }
        let mut out = KvBatch::default();
        for offset in markers.iter() {
            rows::delete_aborted(&mut out, self.location.plog.id(), *offset);
        }
        self.location.dir.rows()?.write(out, true)?;
        self.log.try_state(|state, _| state.transactions.remove_aborted(markers));
        Ok(())
    }
}

/// An upper bound on the batches of the extent with these offsets.
fn extent_len(from: i64, until: i64) -> usize {
    ((until - from) as usize).min(millrace_store::EXTENT_BATCHES)
}
