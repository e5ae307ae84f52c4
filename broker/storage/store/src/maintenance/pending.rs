//! Applies durable truncations, log start offsets and deletions to the rows in RocksDB.

use std::sync::Arc;

use millrace_kv::StoreError;

use crate::core::Core;
use crate::db::catalogue::Catalogue;
use crate::db::changes::Changes;
use crate::db::engine::Engine;
use crate::db::index::extents;
use crate::log_state::Log;
use crate::rows::{ExtentRow, Head};

/// The approximate size limit of one write batch, however much was deleted at once.
const STEP_BYTES: usize = 4 << 20;

/// Updates the rows of every dirty log. The caller holds the catalogue lock.
pub(crate) fn apply_pending(core: &Core, engine: &Engine, catalogue: &mut Catalogue) -> Result<(), StoreError> {
    let mut dirty = std::mem::take(&mut *core.dirty.lock());
    // After a failure a log can be listed twice, and its bytes must be released only once.
    dirty.sort_by_key(|log| (log.id, Arc::as_ptr(log)));
    dirty.dedup_by(|a, b| Arc::ptr_eq(a, b));

    // Deletions commit first and separately, so that a log recreated with the same id cannot find the old rows.
    let (mut deleted, changed): (Vec<_>, Vec<_>) = dirty.into_iter().partition(|log| log.state.lock().durably_deleted);
    // Logs deleted twice under one id have the same rows, whose bytes must be released only once.
    deleted.dedup_by_key(|log| log.id);

    let first = apply_all(core, engine, catalogue, &deleted);
    if first.is_err() {
        core.dirty.lock().extend(changed);
        return first;
    }
    apply_all(core, engine, catalogue, &changed)
}

fn apply_all(
    core: &Core,
    engine: &Engine,
    catalogue: &mut Catalogue,
    mut dirty: &[Arc<Log>],
) -> Result<(), StoreError> {
    while !dirty.is_empty() {
        match apply_some(core, engine, catalogue, dirty) {
            Ok(done) => dirty = &dirty[done..],
            Err(error) => {
                core.dirty.lock().extend_from_slice(dirty);
                return Err(error);
            }
        }
    }

    Ok(())
}

/// Applies as much as fits into one write batch, and returns the number of logs that are complete.
fn apply_some(
    core: &Core,
    engine: &Engine,
    catalogue: &mut Catalogue,
    dirty: &[Arc<Log>],
) -> Result<usize, StoreError> {
    let mut changes = Changes::default();
    let mut done = Vec::new();
    for log in dirty {
        log.state.lock().dirty = false;
        done.extend(apply(core, engine, catalogue, &mut changes, log)?);
        if changes.size_in_bytes() > STEP_BYTES {
            break;
        }
    }

    changes.commit(engine, catalogue, true)?;
    let applied = done.len();
    for (log, effect) in dirty.iter().zip(done) {
        let state = &mut *log.state.lock();
        if state.pending_truncation.as_deref() == effect.truncation.as_ref() {
            state.pending_truncation = None;
        }
        state.trimmed_to = effect.trimmed_to;
        state.stored_bytes = state.stored_bytes.saturating_sub(effect.truncated_bytes);
        state.head_end = effect.head_end;
    }

    Ok(applied)
}

struct Effect {
    truncation: Option<i64>,
    truncated_bytes: u64,
    trimmed_to: i64,
    head_end: i64,
}

/// `None` if the write batch is full, and the log needs another.
fn apply(
    core: &Core,
    engine: &Engine,
    catalogue: &Catalogue,
    changes: &mut Changes,
    log: &Arc<Log>,
) -> Result<Option<Effect>, StoreError> {
    let (mut head, truncation, deleted) = {
        let state = log.state.lock();
        let head = state.head(log.class(), core.truncation_of(log.id));
        (head, state.pending_truncation.as_deref().copied(), state.durably_deleted)
    };

    // Extents must stay until their bytes have been counted.
    let trim_to = head.log_start.min(head.counted_from);
    let mut effect =
        Effect { truncation, truncated_bytes: 0, trimmed_to: head.trimmed_to.max(trim_to), head_end: head.end };

    let delay = log.delete_delay();
    changes.erase_journal(delay);

    // Earlier releases find an extent by its first batch.
    let trims_extents = core.has_places();
    let (from, until) = if deleted { (0, i64::MAX) } else { (head.trimmed_to, trim_to) };
    let mut is_complete = true;
    extents(engine, log.id, from, &mut |last, row| {
        let first_live = row.index_of(until);
        if last < until {
            changes.release(catalogue, &row, delay);
            changes.delete(engine, &ExtentRow::key(log.id, last))?;
            is_complete = changes.size_in_bytes() <= STEP_BYTES;
        } else if first_live > 0 && trims_extents {
            changes.release(catalogue, &row.slice(0..first_live), delay);
            changes.put_extent(engine, log.id, &row.starting_at(until))?;
        }
        Ok(last < until && is_complete)
    })?;

    if !is_complete {
        return Ok(None);
    }
    if deleted {
        changes.delete(engine, &Head::key(log.id))?;
        return Ok(Some(effect));
    }

    if let Some(to) = truncation {
        extents(engine, log.id, to.max(head.log_start), &mut |last, stored| {
            // The scan does not see what the write batch has trimmed.
            let row = if trims_extents { stored.starting_at(trim_to) } else { stored };
            let removed = row.starting_at(to);
            effect.truncated_bytes += removed.starting_at(head.log_start).bytes();

            changes.release(catalogue, &removed, delay);
            changes.delete(engine, &ExtentRow::key(log.id, last))?;
            changes.put_extent(engine, log.id, &row.slice(0..row.index_of(to)))?;
            Ok(true)
        })?;

        head.end = head.end.min(head.stored_end.max(to));
        effect.head_end = head.end;
    }

    head.trimmed_to = effect.trimmed_to;
    head.stored_bytes = head.stored_bytes.saturating_sub(effect.truncated_bytes);
    changes.put(engine, &Head::key(log.id), &head.encode())?;
    Ok(Some(effect))
}
