//! Follows a flow's files through renames, copies, truncation, compression and deletion. The README has the rules.

mod admission;
mod known;
mod schemes;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use self::admission::may_be_copy;
use super::file::{CLOSE_AFTER, Presence, Tail};
use super::file_pattern::FilePattern;
use super::former_targets;
use super::header::{Truncations, store_first_lines};
use super::listed::{Listed, Naming};
use super::position::{Change, Identity, Position, nanos};

/// How long a position outlives its file.
const FORGET_AFTER: Duration = Duration::from_secs(600);
/// The pause after a file could not be read.
const RETRY_AFTER: Duration = Duration::from_secs(2);
/// How long a new file may exist before its link does. File times are also coarse.
const LINK_DELAY: Duration = Duration::from_millis(100);
const MAX_OPEN_FILES: usize = 32;

/// Where a file that has no position starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Initial {
    /// The flow has run before, so the whole file is new.
    Start,
    /// Only files whose own name matches the pattern are sent.
    StartOfMatching,
    End,
}

pub struct Tracker {
    pattern: FilePattern,
    exclude: Vec<PathBuf>,
    /// For the first scan: the patterns that the flow had before, and the files that they list.
    earlier_patterns: Vec<FilePattern>,
    earlier_files: HashSet<Identity>,
    header_lines: u32,
    next_id: u64,
    /// Until a scan completes: files with newly recognized names are not sent if they were last modified before these
    /// times, because they are older than the files that the flow has followed.
    archives_since_ns: u64,
    schemes_since_ns: HashMap<PathBuf, u64>,
    other_days_since_ns: u64,
    /// The last listing's files with [`Naming::PossibleTarget`]. Each is reported once.
    possible_targets: HashSet<Identity>,
    /// Oldest first.
    pub files: Vec<Tail>,
    /// Since the caller last took them.
    pub changes: Vec<Change>,
    pub errors: Vec<(PathBuf, io::Error)>,
    pub disappeared: Vec<PathBuf>,
    /// Files that are not sent, each with the followed file whose copy or predecessor it may be.
    pub possible_copies: Vec<(PathBuf, PathBuf)>,
    /// Files that follow a truncation of a header that was not stored.
    pub unknown_headers: Vec<PathBuf>,
    /// Files that failed recently.
    pub failures: HashMap<PathBuf, Instant>,
    /// The last scan postponed a file.
    pub postponed: bool,
}

impl Tracker {
    pub fn new(
        pattern: FilePattern,
        exclude: Vec<PathBuf>,
        header_lines: u32,
        saved: BTreeMap<u64, Position>,
    ) -> Tracker {
        let next_id = saved.keys().next_back().map_or(0, |last| last.wrapping_add(1));
        let files = saved.into_iter().map(|(id, position)| Tail::new(id, position)).collect();
        let changes = Vec::new();
        let errors = Vec::new();

        Tracker {
            pattern,
            exclude,
            earlier_patterns: Vec::new(),
            earlier_files: HashSet::new(),
            header_lines,
            next_id,
            archives_since_ns: 0,
            schemes_since_ns: HashMap::new(),
            other_days_since_ns: 0,
            possible_targets: HashSet::new(),
            disappeared: Vec::new(),
            possible_copies: Vec::new(),
            unknown_headers: Vec::new(),
            files,
            changes,
            errors,
            failures: HashMap::new(),
            postponed: false,
        }
    }

    /// For positions that were stored before [`Naming::Archive`] was recognized.
    pub fn skip_older_archives(&mut self) {
        self.archives_since_ns = self.files.iter().map(|tail| tail.position.written_ns()).max().unwrap_or(0);
    }

    /// The first scan treats the files of these patterns as if the flow had run before.
    pub fn continue_from(&mut self, earlier_patterns: Vec<FilePattern>) {
        self.earlier_patterns = earlier_patterns;
    }

    /// A flow has learned names and former targets only if it has run before.
    fn initial_for(&self, file: &Listed, initial: Initial) -> Initial {
        let has_run = matches!(file.naming, Naming::Learned | Naming::FormerTarget)
            || self.earlier_files.contains(&file.identity);
        if has_run { Initial::Start } else { initial }
    }

    pub fn scan(&mut self, initial: Initial) {
        let started = SystemTime::now() - LINK_DELAY;
        let listed = self.list();
        self.scan_listing(listed, initial);

        if !self.postponed && self.failures.is_empty() {
            self.pattern.scanned_ns = nanos(Ok(started));
        }
    }

    pub fn list(&mut self) -> Vec<Listed> {
        let learned =
            self.files.iter().filter(|tail| tail.position.learned).map(|tail| self.pattern.scheme(&tail.path));
        self.pattern.schemes = learned.chain(self.schemes_since_ns.keys().cloned()).collect();
        self.pattern.targets = former_targets::followed(self.files.iter().map(|tail| &tail.position));

        let listed = self.pattern.list_except(&self.exclude, |path, error| self.errors.push((path.to_owned(), error)));
        let (possible, listed) = listed.into_iter().partition(|file| file.naming == Naming::PossibleTarget);
        self.report_possible_targets(possible);

        // These are listed second, so that they include a file that has just been created.
        let earlier = self.earlier_patterns.iter().flat_map(|pattern| pattern.list_except(&self.exclude, |_, _| {}));
        self.earlier_files = earlier.map(|file| file.identity).collect();
        listed
    }

    fn report_possible_targets(&mut self, possible: Vec<Listed>) {
        let reported = std::mem::replace(&mut self.possible_targets, possible.iter().map(|it| it.identity).collect());

        for file in possible.into_iter().filter(|file| !reported.contains(&file.identity)) {
            if self.files.iter().all(|tail| tail.position.identity != file.identity) {
                self.possible_copies.extend(file.target.map(|target| (file.path, target.link)));
            }
        }
    }

    /// A listing is not atomic: files can be rotated between its entries.
    pub fn scan_listing(&mut self, listed: Vec<Listed>, initial: Initial) {
        let (mut new, truncated) = self.match_known(listed, initial);
        if self.learn_schemes() || truncated {
            // Only a listing made after the truncation is sure to have the copy, which must be read first.
            let listed = self.list();
            (new, _) = self.match_known(listed, initial);
        }

        let mut sources: Vec<_> =
            (0..self.files.len()).filter(|i| self.files[*i].presence != Presence::Listed).collect();
        new.retain(|file| !self.failures.contains_key(&file.path));
        self.other_days_since_ns = self.files.iter().map(|tail| tail.position.written_ns()).min().unwrap_or(0);
        let mut truncations = Truncations::of(if self.header_lines > 0 && !new.is_empty() { &self.files } else { &[] });
        for file in &new {
            let admitted = self.admit(file, self.initial_for(file, initial), &mut sources, &mut truncations);
            let Err(error) = admitted else { continue };
            if self.failed(&file.path, error) && initial == Initial::Start {
                break;
            }
        }

        self.changes.extend(truncations.update_unread(&mut self.files));
        if self.header_lines > 0 {
            self.changes.extend(store_first_lines(&mut self.files));
        }

        self.earlier_patterns.clear();
        if !self.postponed {
            self.archives_since_ns = 0;
            self.schemes_since_ns.clear();
            self.report_disappeared(&new);
        }

        self.retire();
        self.files.sort_by_key(|tail| (tail.stamp().map(|stamp| stamp.modified_ns), !tail.replaced, tail.id));
    }

    /// Rotation is expected to delete the rotated files that have been read.
    fn report_disappeared(&mut self, new: &[Listed]) {
        for tail in self.files.iter_mut().filter(|tail| !tail.position.disappeared && tail.is_gone()) {
            // No content identifies the rotated form of an unread file, so that is sent as a new file.
            if tail.position.cursor.offset == 0 && new.iter().any(|file| may_be_copy(file, tail)) {
                tail.position.disappeared = true;
                continue;
            }

            let is_live =
                self.pattern.matches(&tail.name()) && !tail.has_rotated_name() && !tail.position.is_former_target();
            if (is_live || tail.position.finished.is_none()) && !self.failures.contains_key(&tail.path) {
                tail.position.disappeared = true;
                self.disappeared.push(tail.path.clone());
                self.changes.push((tail.id, Some(tail.position.clone())));
            }
        }
    }

    /// How many more files may stay open after they have been read.
    pub fn open_file_budget(&self) -> usize {
        MAX_OPEN_FILES.saturating_sub(self.files.iter().filter(|tail| tail.content.is_some()).count())
    }

    /// Returns whether the file was renamed after the listing. Newer files should then wait for the next scan.
    pub fn failed(&mut self, path: &Path, error: io::Error) -> bool {
        let renamed = error.kind() == io::ErrorKind::NotFound;
        self.postponed |= renamed;
        if !renamed {
            self.failures.insert(path.to_owned(), Instant::now());
            self.errors.push((path.to_owned(), error));
        }
        renamed
    }

    fn retire(&mut self) {
        self.files.retain_mut(|tail| {
            let quiet = tail.seen.is_some_and(|(_, since)| since.elapsed() > CLOSE_AFTER);
            match tail.presence {
                Presence::Listed if quiet => tail.close(),
                Presence::Unlisted if quiet && tail.is_finished() => tail.lose(false),
                Presence::Lost { .. }
                    if tail.position.lost_for() > FORGET_AFTER || tail.position.cursor.offset == 0 =>
                {
                    self.changes.push((tail.id, None));
                    return false;
                }
                Presence::Lost { .. } if tail.position.lost_ns.is_none() => {
                    tail.position.mark_lost();
                    self.changes.push((tail.id, Some(tail.position.clone())));
                }
                _ => {}
            }
            true
        });
    }
}
