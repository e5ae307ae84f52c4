//! Chooses the files of the next merge.

use std::time::{Duration, Instant};

use super::urgency::Urgency;
use crate::core::Core;
use crate::db::catalogue::Catalogue;
use crate::db::dead_bytes::Task;
use crate::db::summary::SMALL_FILES;
use crate::rows::{BucketId, FileBytes, FileId};

/// What holes leave behind may add up to this many dead bytes per 100 live bytes.
const DEAD_PERCENT: u64 = 30;
/// Further dead bytes allowed, in journal segments.
const DEAD_SEGMENTS: u64 = 4;
/// Unless the disk is full, those bytes are no reason to merge a file with this many live bytes per thousand.
const DENSE_PER_MILLE: u64 = 900;
/// A merge takes its sources from this many buckets: those with the sparsest files.
const MERGE_BUCKETS: usize = 8;
/// A merge takes its sources from this many of the files that wait for one.
const WAITING_FILES: usize = 256;
/// A file is small below 1/n of a segment.
const SMALL_DIVISOR: u64 = 32;

/// The minimum time to merge one MiB, which leaves disk bandwidth to other work.
const MERGE_STEP: Duration = Duration::from_millis(25);
/// The same, when space is due or merging falls behind.
const FAST_MERGE_STEP: Duration = Duration::from_millis(5);

pub(super) struct MergePlan {
    /// All of one class.
    pub sources: Vec<FileId>,
    /// The minimum time per MiB.
    pub step: Duration,
}

pub(super) enum NextMerge {
    Due(MergePlan),
    /// `None` if no merge is waiting.
    After(Option<Duration>),
}

/// Files to merge, the best first.
struct Candidates {
    files: Vec<(FileId, FileBytes)>,
    step: Duration,
    /// The time until the merge is due.
    wait: Duration,
}

pub(super) fn next(core: &Core, catalogue: &mut Catalogue, urgency: Urgency) -> NextMerge {
    let totals = by_totals(core, catalogue, urgency);
    let for_space = waiting(catalogue, Task::MergeForSpace, FAST_MERGE_STEP, urgency);
    let for_erasure = waiting(catalogue, Task::MergeForErasure, MERGE_STEP, urgency);

    // The sparsest files are the most likely to fit on a full disk.
    let all = match urgency {
        Urgency::DiskFull => [totals, for_space, for_erasure],
        Urgency::Busy | Urgency::Normal | Urgency::Now => [for_space, totals, for_erasure],
    };
    match all.into_iter().flatten().min_by_key(|candidates| candidates.wait) {
        Some(Candidates { files, step, wait }) if wait.is_zero() => {
            NextMerge::Due(MergePlan { sources: fitting(core, &files), step })
        }
        first => NextMerge::After(first.map(|candidates| candidates.wait)),
    }
}

/// The files whose `task` is due.
fn waiting(catalogue: &Catalogue, task: Task, step: Duration, urgency: Urgency) -> Option<Candidates> {
    let sized = catalogue.dead.waiting_for(task).filter_map(|(at, file)| Some((at, file, catalogue.size_of(file)?)));
    let mut sized = sized.peekable();
    let wait = urgency.wait_for(sized.peek()?.0);

    let due = sized.take(WAITING_FILES).take_while(|(at, ..)| urgency.wait_for(*at).is_zero());
    Some(Candidates { files: due.map(|(_, file, size)| (file, size)).collect(), step, wait })
}

/// The sparsest files if too many bytes are dead in total, or else a bucket's small files.
fn by_totals(core: &Core, catalogue: &mut Catalogue, urgency: Urgency) -> Option<Candidates> {
    let available = core.refresh_available();
    let bytes = catalogue.bytes();
    // The less space is available, the less may be dead.
    let allowed = (bytes.live * DEAD_PERCENT / 100 + DEAD_SEGMENTS * core.options.write_once_bytes).min(available);

    let mut files = if urgency == Urgency::DiskFull {
        sparse_files(catalogue, 1000)
    } else if bytes.dead() > allowed {
        sparse_files(catalogue, DENSE_PER_MILLE)
    } else {
        small_files(catalogue, core.options.segment_bytes / SMALL_DIVISOR)
    };
    if files.is_empty() {
        catalogue.merge_due_since = None;
        return None;
    }

    // The sparsest files free the most space per byte copied.
    files.sort_by_key(|(_, size)| size.live_per_mille());
    let step = if bytes.dead() > 2 * allowed { FAST_MERGE_STEP } else { MERGE_STEP };
    let due = *catalogue.merge_due_since.get_or_insert_with(Instant::now) + core.options.merge_after;
    let wait = if bytes.dead() > available { Duration::ZERO } else { urgency.wait_for(due) };
    Some(Candidates { files, step, wait })
}

/// Readable files with fewer than `per_mille` live bytes per thousand.
fn sparse_files(catalogue: &Catalogue, per_mille: u64) -> Vec<(FileId, FileBytes)> {
    let mut buckets: Vec<_> = catalogue.summaries.iter().map(|(id, summary)| (summary.sparsest, *id)).collect();
    buckets.retain(|(sparsest, _)| *sparsest < per_mille);
    buckets.sort_unstable();

    let sparse = buckets
        .iter()
        .map(|(_, id)| readable_files(catalogue, *id).filter(|(_, size)| size.live_per_mille() < per_mille).collect());
    sparse.filter(|files: &Vec<_>| !files.is_empty()).take(MERGE_BUCKETS).flatten().collect()
}

/// The readable files below `bytes` of a bucket that has many of them.
fn small_files(catalogue: &Catalogue, bytes: u64) -> Vec<(FileId, FileBytes)> {
    let buckets =
        catalogue.summaries.iter().filter(|(_, summary)| summary.small_bytes.is_some_and(|small| small < bytes));

    let mut small =
        buckets.map(|(id, _)| readable_files(catalogue, *id).filter(|(_, size)| size.total < bytes).collect());
    small.find(|files: &Vec<_>| files.len() >= SMALL_FILES).unwrap_or_default()
}

fn readable_files(catalogue: &Catalogue, bucket: BucketId) -> impl Iterator<Item = (FileId, FileBytes)> {
    catalogue.files_of(bucket).filter(|(file, _)| !catalogue.unreadable.contains(file))
}

/// The first file, and the next ones of its class that fit into a segment and onto the disk.
fn fitting(core: &Core, files: &[(FileId, FileBytes)]) -> Vec<FileId> {
    let limit = core.options.segment_bytes.min(core.free().saturating_sub(core.options.unmergeable_bytes()));
    let class = files.first().map(|((bucket, _), _)| bucket.class);

    let mut sources = Vec::new();
    let mut bytes = 0;
    for (file, size) in files.iter().filter(|((bucket, _), _)| Some(bucket.class) == class) {
        bytes += size.live;
        if !sources.is_empty() && bytes > limit {
            break;
        }
        sources.push(*file);
    }
    sources
}
