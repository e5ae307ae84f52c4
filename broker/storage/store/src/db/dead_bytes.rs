//! The dead bytes that are still on the disk, and when to erase them. An in-memory summary of the erasure rows.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant, SystemTime};

use millrace_kv::{StoreError, corrupt};

use super::engine::{Engine, META};
use crate::rows::{ErasureRow, FileId, JOURNAL_ERASURE_KEY};

/// Holes are punched after `merge_after` divided by this. Until then the whole file may die.
const PUNCH_AFTER_DIVISOR: u32 = 3;

/// What a file with dead bytes waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Task {
    Punch,
    /// Holes would free too little of the dead bytes.
    MergeForSpace,
    /// Holes cannot erase the dead bytes.
    MergeForErasure,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Deadline {
    /// When the oldest bytes died, in ms since 1970.
    pub since_ms: u64,
    /// When erasure must begin.
    pub erase_at: Instant,
}

impl Deadline {
    /// For bytes that die now.
    pub(crate) fn after(delay: Duration) -> Deadline {
        Deadline { since_ms: now_ms(), erase_at: Instant::now() + delay }
    }

    pub(crate) fn earliest(self, other: Deadline) -> Deadline {
        Deadline { since_ms: self.since_ms.min(other.since_ms), erase_at: self.erase_at.min(other.erase_at) }
    }
}

struct DeadFile {
    deadline: Deadline,
    /// When this run first saw dead bytes in the file.
    seen_at: Instant,
    /// `None` while only a repair or the file's removal can help.
    task: Option<(Task, Instant)>,
}

#[derive(Default)]
pub(crate) struct DeadBytes {
    files: HashMap<FileId, DeadFile>,
    /// By [`Task`].
    queues: [BTreeSet<(Instant, FileId)>; 3],
    /// The journal may hold dead bytes that the running erasure does not cover.
    pub journal: Option<Deadline>,
    /// `since_ms` of the running erasure of the journal.
    pub erasing_journal: Option<u64>,
    next_sequence: u64,
    merge_after: Duration,
}

impl DeadBytes {
    /// The delays are not stored, so everything is due at once.
    pub(crate) fn load(engine: &Engine, merge_after: Duration) -> Result<DeadBytes, StoreError> {
        let journal = engine.get_meta(JOURNAL_ERASURE_KEY)?.map(|row| stored_deadline(engine, &row)).transpose()?;
        let mut dead = DeadBytes { journal, merge_after, ..DeadBytes::default() };
        engine.scan(META, b"E", b"F", &mut |key, row| {
            let (file, sequence) = ErasureRow::parse_key(key).ok_or_else(|| malformed_row(engine))?;
            dead.next_sequence = dead.next_sequence.max(sequence + 1);
            dead.add(file, stored_deadline(engine, row)?);
            Ok(true)
        })?;
        Ok(dead)
    }

    /// The key of a new erasure row.
    pub(super) fn next_key(&mut self, file: FileId) -> Vec<u8> {
        self.next_sequence += 1;
        ErasureRow::key(file, self.next_sequence - 1)
    }

    /// Records new dead bytes in a file.
    pub(crate) fn add(&mut self, file: FileId, deadline: Deadline) {
        let dead = self.files.entry(file).or_insert_with(|| DeadFile { deadline, seen_at: Instant::now(), task: None });
        dead.deadline = dead.deadline.earliest(deadline);
        self.schedule(file, Some(Task::Punch));
    }

    pub(crate) fn contains(&self, file: FileId) -> bool {
        self.files.contains_key(&file)
    }

    /// Forgets a file that is erased or removed.
    pub(super) fn remove(&mut self, file: FileId) {
        self.schedule(file, None);
        self.files.remove(&file);
    }

    /// Replaces the task of a file that has dead bytes.
    pub(crate) fn schedule(&mut self, file: FileId, task: Option<Task>) {
        let Some(dead) = self.files.get_mut(&file) else { return };
        if let Some((task, at)) = dead.task.take() {
            self.queues[task as usize].remove(&(at, file));
        }

        let Some(task) = task else { return };
        let at = match task {
            Task::Punch => dead.deadline.erase_at.min(dead.seen_at + self.merge_after / PUNCH_AFTER_DIVISOR),
            Task::MergeForSpace => dead.deadline.erase_at.min(dead.seen_at + self.merge_after),
            Task::MergeForErasure => dead.deadline.erase_at,
        };
        dead.task = Some((task, at));
        self.queues[task as usize].insert((at, file));
    }

    /// Gives task `to` to every file that waits for `from`.
    pub(crate) fn reschedule(&mut self, from: Task, to: Task) {
        for (_, file) in std::mem::take(&mut self.queues[from as usize]) {
            self.schedule(file, Some(to));
        }
    }

    /// The files that wait for `task`, each with the time at which it is due, the earliest first.
    pub(crate) fn waiting_for(&self, task: Task) -> impl Iterator<Item = (Instant, FileId)> + '_ {
        self.queues[task as usize].iter().copied()
    }

    /// The age of the oldest dead byte that awaits erasure.
    pub(crate) fn oldest_age(&self) -> Duration {
        let deadlines = self.files.values().map(|dead| dead.deadline).chain(self.journal);
        let since_ms = deadlines.map(|deadline| deadline.since_ms).chain(self.erasing_journal).min();
        since_ms.map_or(Duration::ZERO, |since_ms| Duration::from_millis(now_ms().saturating_sub(since_ms)))
    }
}

fn stored_deadline(engine: &Engine, row: &[u8]) -> Result<Deadline, StoreError> {
    let since_ms = ErasureRow::decode(row).ok_or_else(|| malformed_row(engine))?.since_ms;
    Ok(Deadline { since_ms, erase_at: Instant::now() })
}

fn malformed_row(engine: &Engine) -> StoreError {
    corrupt(engine.path(), "malformed erasure row")
}

fn now_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as u64)
}
