//! Punches holes over the dead bytes of data files, and decides which files need a merge as well.

use std::collections::HashSet;
use std::fs::File;
use std::io;
use std::time::{Duration, Instant};

use millrace_kv::StoreError;

use super::urgency::Urgency;
use crate::core::Core;
use crate::data_file::holes;
use crate::data_file::pacing::Pacing;
use crate::db::catalogue::Catalogue;
use crate::db::changes::{Changes, scan_erasure_rows};
use crate::db::dead_bytes::{Deadline, Task};
use crate::db::engine::Engine;
use crate::db::index;
use crate::rows::{ErasureRow, FileId};

/// A step takes further files until it has this many, or has run for [`TURN`].
const MAX_FILES: usize = 32;
const TURN: Duration = Duration::from_millis(50);
/// A file is merged if holes free less than this percentage of its dead bytes…
const FREED_PERCENT: u64 = 90;
/// …but above this many copied bytes per dead byte, only within the catalogue's copy budget.
const MAX_COPIED_PER_DEAD: u64 = 256;
/// Punching a hole takes about as long as merging this many bytes.
const HOLE_COST: u64 = 128 << 10;

/// A file and the sum of its erasure rows.
struct Job {
    file: FileId,
    live: u64,
    dead: ErasureRow,
    /// The file with its new holes, not synced yet.
    punched: Option<io::Result<File>>,
}

/// Processes the next files whose [`Task::Punch`] is due. The caller holds the catalogue lock, which keeps a backup from
/// linking the files meanwhile.
pub(super) fn step(
    core: &Core,
    engine: &Engine,
    catalogue: &mut Catalogue,
    urgency: Urgency,
) -> Result<(), StoreError> {
    let due = catalogue.dead.waiting_for(Task::Punch).take_while(|(at, _)| urgency.wait_for(*at).is_zero());
    let pacing = Pacing::freeing(&core.pool, catalogue.bytes().dead());
    let begun = Instant::now();

    let mut jobs = Vec::new();
    for (_, file) in due.take(MAX_FILES) {
        let mut job = Job::load(engine, catalogue, file)?;
        let can_merge = urgency != Urgency::DiskFull && !catalogue.unreadable.contains(&file);
        let is_left_to_merge = can_merge && job.is_merged_faster();
        if !job.dead.ranges.is_empty() && !is_left_to_merge {
            job.punched = Some(holes::punch(&engine.files.path(&engine.db, file)?, &job.dead.ranges, pacing));
        }

        jobs.push(job);
        if begun.elapsed() > TURN {
            break;
        }
    }

    let mut changes = Changes::default();
    let mut tasks = Vec::new();
    for job in jobs {
        let file = job.file;
        let merge = job.finish(engine, catalogue, &mut changes)?;
        tasks.push((file, merge.filter(|_| !catalogue.unreadable.contains(&file))));
    }

    // After a crash, the same holes are punched again.
    changes.commit(engine, catalogue, false)?;
    for (file, task) in tasks {
        catalogue.dead.schedule(file, task);
    }
    Ok(())
}

impl Job {
    fn load(engine: &Engine, catalogue: &Catalogue, file: FileId) -> Result<Job, StoreError> {
        let mut dead = ErasureRow { since_ms: u64::MAX, ..ErasureRow::default() };
        // An earlier release ignores the erasure rows, and may have removed the file.
        let Some(size) = catalogue.size_of(file) else { return Ok(Job { file, live: 0, dead, punched: None }) };

        scan_erasure_rows(engine, file, |_, row| {
            dead.since_ms = dead.since_ms.min(row.since_ms);
            dead.bytes += row.bytes;
            dead.has_unknown_places |= row.has_unknown_places;
            dead.ranges.extend(row.ranges);
            Ok(())
        })?;

        if dead.since_ms == u64::MAX && has_dead_extent(engine, file)? {
            // An earlier release has left these.
            let since_ms = Deadline::after(Duration::ZERO).since_ms;
            dead = ErasureRow { since_ms, bytes: size.dead(), has_unknown_places: true, ranges: Vec::new() };
        }

        dead.ranges = holes::joined(dead.ranges, 0);
        Ok(Job { file, live: size.live, dead, punched: None })
    }

    /// Whether holes that free this many bytes leave too many dead ones.
    fn needs_space(&self, freed: u64) -> bool {
        freed * 100 < self.dead.bytes * FREED_PERCENT
    }

    fn is_cheap_to_merge(&self) -> bool {
        self.live <= self.dead.bytes * MAX_COPIED_PER_DEAD
    }

    /// Whether the file needs a merge anyway, which takes less time than its holes.
    fn is_merged_faster(&self) -> bool {
        let ranges = &self.dead.ranges;
        let is_merged = self.needs_space(holes::freed_bytes(ranges)) && self.is_cheap_to_merge();
        is_merged && self.live <= ranges.len() as u64 * HOLE_COST
    }

    /// Syncs and records the holes. Returns the merge that the file still needs.
    fn finish(
        mut self,
        engine: &Engine,
        catalogue: &mut Catalogue,
        changes: &mut Changes,
    ) -> Result<Option<Task>, StoreError> {
        let mut freed = 0;
        match self.punched.take().map(|punched| punched?.sync_data()) {
            Some(Ok(())) => {
                freed = holes::freed_bytes(&std::mem::take(&mut self.dead.ranges));
                changes.bucket(catalogue, self.file.0).shrink(self.file.1, freed);
            }
            Some(Err(error)) => {
                tracing::debug!(%error, path = %engine.path_of(self.file).display(), "failed to punch holes; merging the file");
            }
            None => {}
        }

        let is_erased = self.dead.ranges.is_empty() && !self.dead.has_unknown_places;
        let merge = if self.needs_space(freed)
            && (self.is_cheap_to_merge() || catalogue.copy_budget.take(self.live, Instant::now()))
        {
            Some(Task::MergeForSpace)
        } else if is_erased {
            None
        } else {
            Some(Task::MergeForErasure)
        };
        changes.set_erased(engine, catalogue, self.file, merge.map(|_| &self.dead))?;
        Ok(merge)
    }
}

/// The dead bytes of a write-once file can also be just the journal copies of live batches.
fn has_dead_extent(engine: &Engine, file: FileId) -> Result<bool, StoreError> {
    let mut written = 0;
    let mut live = HashSet::new();
    index::extents_of_file(engine, file, |log, extent| {
        written += 1;
        live.extend(extent.map(|(last, _)| (log, last)));
    })?;
    Ok(live.len() < written)
}
