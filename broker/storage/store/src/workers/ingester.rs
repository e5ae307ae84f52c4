//! The ingester thread: moves sealed journal segments into RocksDB, and erases dead bytes in between.

use std::sync::Arc;
use std::time::Duration;

use millrace_kv::StoreError;

use super::ingestion::ingest;
use crate::core::Core;
use crate::db::dead_bytes::Task;
use crate::journal::pool::Next;
use crate::journal::segment::FileUsage;
use crate::maintenance::journal_erasure::{self, JournalErasure};
use crate::maintenance::reclaim;
use crate::maintenance::urgency::Urgency;

/// Pause between attempts while the disk is full.
const RETRY: Duration = Duration::from_millis(500);
/// While sealed segments are waiting, holes and merges get a step only once per this many iterations.
const MERGE_INTERVAL: u32 = 4;

/// The ingester's nice value.
const NICE: i32 = 5;

/// Runs until the store stops or fails.
pub(crate) fn run(core: &Arc<Core>) {
    // Linux applies this to the calling thread, so the committer does not wait for a core. A failure is harmless.
    let _ = rustix::process::setpriority_process(None, NICE);

    let mut journal = JournalErasure::default();
    let mut blocked = None;
    let mut turn: u32 = 0;
    let mut timeout = Some(Duration::ZERO);
    loop {
        let is_retry = blocked.is_some();
        let next = match blocked.take() {
            Some(segment) => Next::Segment(segment),
            None => core.pool.next(timeout),
        };

        let done = match next {
            Next::Stop => return,
            Next::Reclaim => Ok(()),
            Next::Segment(mut segment) => match ingest(core, &segment, is_retry) {
                Err(StoreError::Full { .. }) => {
                    if segment.source.usage == FileUsage::WriteOnce {
                        segment.source.usage = FileUsage::ReadOnly;
                    }
                    blocked = Some(segment);
                    Ok(())
                }
                Err(error) => Err(error),
                Ok(()) => {
                    core.pool.ingested(segment.source);
                    Ok(())
                }
            },
        };

        core.pool.set_blocked(blocked.is_some());
        turn = turn.wrapping_add(1);
        // Waiting segments take priority over merges, unless they are waiting for disk space.
        let urgency = if core.status.is_full() || blocked.is_some() {
            Urgency::DiskFull
        } else if core.pool.sealed() == 0 || turn.is_multiple_of(MERGE_INTERVAL) {
            Urgency::Normal
        } else {
            Urgency::Busy
        };

        timeout = match done.and_then(|()| reclaim_space(core, &mut journal, urgency)) {
            Ok(timeout) => timeout,
            // Closed, or failed elsewhere.
            Err(_) if core.status.check().is_err() => return,
            Err(error) => return core.poison(as_poison(core, error)),
        };
        if blocked.is_some() && core.pool.pause(timeout.unwrap_or(RETRY)) {
            return;
        }
    }
}

/// Reclaims disk space and updates the disk-full state. Returns when to run again.
fn reclaim_space(core: &Core, journal: &mut JournalErasure, urgency: Urgency) -> Result<Option<Duration>, StoreError> {
    let files = retry_if_full(reclaim::step(core, urgency))?;
    let journal = retry_if_full(journal.step(core))?;
    let seal = journal_erasure::seal_if_due(core);

    let unthrottled = if core.has_waiters() { Some(core.pool.unthrottle()) } else { None };
    let removed = if reclaim::delete_removed(core) { Some(Duration::ZERO) } else { None };
    drop(unthrottled);

    let full = core.refresh_available() < core.options.reserve_bytes / 16 || core.pool.is_blocked();
    if core.status.set_full(full) {
        let path = core.path.display();
        if full {
            tracing::error!(%path, free = core.free(), "disk full: appends are refused until there is space");
            // Holes need no space, and some files were left to a merge instead.
            core.catalogue().dead.reschedule(Task::MergeForSpace, Task::Punch);
        } else {
            tracing::info!(%path, "disk space is available again: accepting appends");
        }
    }

    Ok([files, journal, seal, removed, full.then_some(RETRY)].into_iter().flatten().min())
}

fn retry_if_full(step: Result<Option<Duration>, StoreError>) -> Result<Option<Duration>, StoreError> {
    match step {
        Err(StoreError::Full { .. }) => Ok(Some(RETRY)),
        more => more,
    }
}

fn as_poison(core: &Core, error: StoreError) -> StoreError {
    match error {
        StoreError::Poisoned { .. } => error,
        StoreError::Full { .. } | StoreError::Corrupt { .. } | StoreError::Refused { .. } | StoreError::Closed => {
            StoreError::Poisoned { path: core.path.display().to_string(), what: format!("ingestion: {error}") }
        }
    }
}
