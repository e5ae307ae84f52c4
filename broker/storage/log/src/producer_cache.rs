//! Bounds the producer state in memory, and lists and expires producers whether they are in memory or cold.

use std::sync::Arc;

use millrace_records::BatchView;
use millrace_store::{KvBatch, StoreError};

use crate::location::LogLocation;
use crate::manager::LogManager;
use crate::partition_log::PartitionLog;
use crate::producer::{Producer, Producers};
use crate::rows;

/// Memory for one producer of one partition, with its share of the tree.
const ENTRY_BYTES: u64 = 200;
/// Expired rows per write, during which appends to the partition wait.
const EXPIRED_ROWS_PER_WRITE: usize = 2000;

impl LogManager {
    /// An upper bound on the memory for producer state, in bytes.
    pub fn producer_bytes(&self) -> u64 {
        self.dirs().iter().map(|dir| dir.producer_count() as u64).sum::<u64>() * ENTRY_BYTES
    }

    /// Evicts the producers that have not written since the previous call. `logs` must be all open logs. Blocks on disk.
    ///
    /// A producer's row is current only once its batches are ingested. If those that wait for that take more than half
    /// of `limit_bytes`, this ingests them, so that the next call can evict them.
    pub fn evict_producers<'a>(
        &self,
        logs: impl Iterator<Item = &'a Arc<PartitionLog>>,
        limit_bytes: u64,
    ) -> Result<(), StoreError> {
        for dir in self.dirs().iter() {
            dir.reset_producer_count();
        }

        let mut waiting = Vec::new();
        let mut unstored = 0;
        for log in logs {
            log.try_state(|state, end| {
                if state.producers.is_empty() {
                    return;
                }
                let location = log.location();
                let stored_end = stored_end(&location, end);
                state.producers.evict_idle(stored_end, end);
                location.dir.add_producers(state.producers.len());
                let count = state.producers.unstored(stored_end);
                unstored += count as u64;
                if count > 0 {
                    waiting.push((location, end));
                }
            });
        }

        if unstored * ENTRY_BYTES <= limit_bytes / 2 {
            return Ok(());
        }

        // One directory's failure must not stop the others.
        let mut result = Ok(());
        for (location, end) in waiting {
            result = result.and(location.plog.flush(end));
        }
        result
    }
}

impl PartitionLog {
    /// Whether `batch` has overtaken its producer's first batch: a log that was never written cannot have forgotten the
    /// producer (KAFKA-15591). The caller then sets [`crate::LeaderAppend::after_gap`].
    pub fn skips_first_batch(&self, batch: BatchView<'_>) -> bool {
        // A recreated topic or an unclean election also leaves a log empty. An idempotent producer then starts again at
        // sequence 0 by itself, but a transactional one would fail.
        batch.base_sequence() > 0 && !batch.is_transactional() && self.end() == 0
    }

    /// All producers, sorted by id; may block on disk.
    pub fn producers(&self) -> Result<Vec<(i64, Producer)>, StoreError> {
        let mut all = Vec::new();
        self.for_each_producer(&mut |id, producer| all.push((id, *producer)))?;
        all.sort_unstable_by_key(|(id, _)| *id);
        Ok(all)
    }

    /// Visits all producers in no order; may block on disk. Appends continue while the cold ones are read.
    pub(crate) fn for_each_producer(&self, visit: &mut dyn FnMut(i64, &Producer)) -> Result<(), StoreError> {
        let (producers, location) = self.with_state(|state| (state.producers.clone(), self.location()))?;
        for (id, producer) in producers.iter() {
            visit(id, producer);
        }
        for_each_cold(&producers, &location, visit)
    }

    /// Removes the producers that have been idle for `expiration_ms`, and returns their number. Blocks on disk.
    pub fn expire_producers(&self, now_ms: i64, expiration_ms: i64) -> Result<usize, StoreError> {
        let in_memory = self.try_state(|state, end| {
            let stored_end = if state.producers.is_empty() { end } else { stored_end(&self.location(), end) };
            (state.producers.expire(now_ms, expiration_ms, stored_end), state.producers.has_cold())
        });
        let (mut removed, may_have_rows) = in_memory.unwrap_or((0, true));
        let location = self.location();
        let mut next = if may_have_rows { Some(0) } else { None };

        while let Some(from) = next.take() {
            let mut expired = Vec::new();
            rows::visit_producers(&*location.dir.rows()?, location.plog.id(), from, &mut |id, producer| {
                next = if expired.len() == EXPIRED_ROWS_PER_WRITE { Some(id) } else { None };
                if next.is_none() && producer.is_expired(now_ms, expiration_ms) {
                    expired.push(id);
                }
                next.is_none()
            })?;

            if !expired.is_empty() {
                // Under the lock, a cold producer has no batch that ingestion could apply to its row.
                removed += self.with_state(|state| {
                    delete_cold(&state.producers, &self.location(), &expired, |row| {
                        row.is_expired(now_ms, expiration_ms)
                    })
                })??;
            }
        }

        Ok(removed)
    }
}

/// Visits the rows of the cold producers.
pub(crate) fn for_each_cold(
    producers: &Producers,
    location: &LogLocation,
    visit: &mut dyn FnMut(i64, &Producer),
) -> Result<(), StoreError> {
    if !producers.has_cold() {
        return Ok(());
    }
    rows::visit_producers(&*location.dir.rows()?, location.plog.id(), 0, &mut |id, producer| {
        if producers.is_cold(id) {
            visit(id, &producer);
        }
        true
    })
}

/// Deletes the rows of those of `ids` that are cold and still expired. Returns their number.
fn delete_cold(
    producers: &Producers,
    location: &LogLocation,
    ids: &[i64],
    is_expired: impl Fn(Producer) -> bool,
) -> Result<usize, StoreError> {
    let rows = location.dir.rows()?;
    let plog = location.plog.id();
    let mut out = KvBatch::default();
    for id in ids.iter().filter(|id| producers.is_cold(**id)) {
        if rows::get_producer(&*rows, plog, *id)?.is_some_and(&is_expired) {
            rows::delete_producer(&mut out, plog, *id);
        }
    }

    let count = out.ops.len();
    if count > 0 {
        rows.write(out, false)?;
    }
    Ok(count)
}

/// The offset below which the rows reflect every batch.
fn stored_end(location: &LogLocation, log_end: i64) -> i64 {
    location.plog.tail().first().and_then(|bytes| BatchView::new(bytes)).map_or(log_end, |batch| batch.base_offset())
}
