//! Follows a flow's files through renames, copies, truncation, compression and deletion. The README has the rules.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};
use std::{fs, io};

use super::content::Content;
use super::copying::is_recent_copy;
use super::file::{CLOSE_AFTER, Presence, Tail, cursor_at_end};
use super::former_targets;
use super::header::Truncations;
use super::links::is_rotated_form;
use super::listing::{FilePattern, Listed, Naming};
use super::names::before_rotation;
use super::position::{Change, Cursor, Identity, Position, State, WINDOW, nanos};
use super::search;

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

        self.earlier_patterns.clear();
        if !self.postponed {
            self.archives_since_ns = 0;
            self.schemes_since_ns.clear();
            self.report_disappeared(&new);
        }

        self.retire();
        self.files.sort_by_key(|tail| (tail.stamp().map(|stamp| stamp.modified_ns), !tail.replaced, tail.id));
    }

    /// Searches once for each matching file that has left the listing or may have been truncated. Returns whether more
    /// names are recognized now.
    fn learn_schemes(&mut self) -> bool {
        let mut wanted = Vec::new();
        for (index, tail) in self.files.iter_mut().enumerate() {
            let has_left = tail.presence != Presence::Listed && !tail.scheme_searched && !tail.position.disappeared;
            tail.scheme_searched |= has_left;
            let position = tail.before_change.take().or_else(|| has_left.then(|| tail.position.clone()));
            if let Some(position) = position.filter(|_| self.pattern.matches(&tail.name())) {
                wanted.push((index, position, has_left));
            }
        }
        if wanted.is_empty() {
            return false;
        }

        let listed = self.list();
        let mut directories = HashMap::new();
        for (index, position, has_left) in wanted {
            let tail = &self.files[index];
            let directory = tail.path.parent().unwrap_or(Path::new("/"));
            let candidates = directories.entry(directory).or_insert_with(|| search::candidates(directory, &listed));
            let by_content = if has_left { search::find(tail, candidates) } else { None };
            let found = by_content.or_else(|| search::find_in_olddir(&tail.name(), &position, candidates));
            if found.is_none() && (has_left || position.cursor.offset == 0) {
                let copy = search::find_possible_copy(&tail.path, &position, candidates, &listed);
                self.possible_copies.extend(copy.map(|copy| (copy.clone(), tail.path.clone())));
            }

            // A link's target has not been renamed, so its name is no rotation scheme.
            let target = position.target.as_ref().and_then(|target| target.path.file_name());
            let found = found.filter(|path| path.file_name() != target).map(|path| self.pattern.scheme(path));
            if let Some(scheme) = found.filter(|scheme| !self.pattern.schemes.contains(scheme)) {
                let since = self.schemes_since_ns.entry(scheme).or_insert(u64::MAX);
                *since = position.written_ns().min(*since);
            }
        }
        !self.schemes_since_ns.is_empty()
    }

    /// Rotation is expected to delete the rotated files that have been read.
    fn report_disappeared(&mut self, new: &[Listed]) {
        for tail in self.files.iter_mut().filter(|tail| !tail.position.disappeared && tail.is_gone()) {
            // No content identifies the rotated form of an unread file, so that is sent as a new file.
            if tail.position.cursor.offset == 0 && new.iter().any(|file| may_be_copy(file, tail)) {
                tail.position.disappeared = true;
                continue;
            }

            let name = tail.name();
            let is_rotated = tail.position.learned || name.ends_with(".gz") || before_rotation(&name).is_some();
            let is_live = self.pattern.matches(&name) && !is_rotated && !tail.position.is_former_target();
            if (is_live || tail.position.finished.is_none()) && !self.failures.contains_key(&tail.path) {
                tail.position.disappeared = true;
                self.disappeared.push(tail.path.clone());
                self.changes.push((tail.id, Some(tail.position.clone())));
            }
        }
    }

    /// Updates the known files from a new listing. Returns the others, and whether a known file was truncated.
    fn match_known(&mut self, listed: Vec<Listed>, initial: Initial) -> (Vec<Listed>, bool) {
        // After a restart, a truncated file has two positions. The later one counts; the other waits for its copy.
        self.files.sort_by_key(|tail| (!tail.is_lost(), tail.id));
        let known: HashMap<Identity, usize> = (self.files.iter().enumerate())
            .filter(|(_, tail)| tail.presence != Presence::Lost { truncated: true })
            .map(|(index, tail)| (tail.position.identity, index))
            .collect();
        let followed = listed.iter().filter(|file| !file.rotated && known.contains_key(&file.identity));
        let live: Vec<PathBuf> = followed.map(|file| file.path.clone()).collect();

        // This comes before the check for truncation. Otherwise a truncation in between would make a copy look new.
        let is_postponed = |file: &Listed| {
            let is_new = !known.contains_key(&file.identity) && self.initial_for(file, initial) == Initial::Start;
            is_new && is_recent_copy(file, &live).unwrap_or(false)
        };
        let (postponed, mut listed): (Vec<_>, Vec<_>) = listed.into_iter().partition(is_postponed);
        self.postponed = postponed.iter().any(|file| file.stamp.size > 0);
        self.failures.retain(|_, at| at.elapsed() < RETRY_AFTER);

        if listed.iter().any(|file| file.rotated && !known.contains_key(&file.identity)) {
            // The new file may be the compressed form of a known one that was deleted during the listing.
            listed.retain_mut(|file| file.update_stamp() || !known.contains_key(&file.identity));
        }
        let mut missing: BTreeSet<_> = known.values().copied().collect();
        let mut new = Vec::new();
        let mut truncated = false;
        for file in listed {
            let index = known.get(&file.identity).and_then(|index| missing.take(index));
            match index.map_or(Ok(false), |index| self.refresh(index, &file)) {
                Ok(true) => {}
                Ok(false) => {
                    truncated |= index.is_some();
                    new.push(file);
                }
                Err(error) => _ = self.failed(&file.path, error),
            }
        }
        self.follow_unlisted(&missing);
        (new, truncated)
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

    /// Returns whether the file with a known identity still has the content that was read.
    fn refresh(&mut self, index: usize, file: &Listed) -> io::Result<bool> {
        let tail = &mut self.files[index];
        let unchanged = tail.stamp().or(tail.position.finished) == Some(file.stamp);
        let intact = match (unchanged, file.gzip) {
            (true, _) => true,
            (false, true) if tail.position.finished.is_some() => false,
            (false, _) => {
                let mut content = Content::open(&file.path, file.identity, file.gzip)?;
                let head = content.head()?;
                content.reaches(&head, &tail.position.cursor)? == Some(true)
            }
        };
        if !intact {
            tail.lose(true);
            return Ok(false);
        }

        let target = tail.position.target.take();
        let has_moved = tail.path != file.path || tail.position.lost_ns.is_some();
        tail.attach(file);

        let changed = has_moved || tail.position.target != target;
        self.changes.extend(changed.then(|| (tail.id, Some(tail.position.clone()))));
        Ok(true)
    }

    /// Keeps reading the files that have left the listing, if they are open or still in their directory.
    fn follow_unlisted(&mut self, missing: &BTreeSet<usize>) {
        let mut directories = HashMap::new();
        for index in missing {
            let tail = &mut self.files[*index];
            let restored = tail.is_lost() && !tail.searched;
            // A link can have more former targets than the process may open.
            let is_done = tail.position.is_former_target() && tail.position.finished.is_some();
            if tail.content.is_none() && !is_done && (tail.presence == Presence::Listed || restored) {
                let directory = tail.path.parent().unwrap_or(Path::new("/")).to_owned();
                let paths = directories.entry(directory).or_insert_with_key(|directory| identities(directory));
                let identity = tail.position.identity;
                let gzip = tail.position.path.ends_with(".gz");
                tail.content = paths.get(&identity).and_then(|path| Content::open(path, identity, gzip).ok());
                tail.gzip = gzip;
                tail.searched = true;
            }

            match tail.content.as_ref().and_then(|content| content.stamp().ok()) {
                Some(stamp) => {
                    tail.presence = Presence::Unlisted;
                    tail.position.lost_ns = None;
                    tail.replaced = true;
                    tail.observe(stamp);
                }
                None if tail.is_lost() => {}
                None => tail.lose(false),
            }
        }
    }

    /// Continues the position of a lost or unlisted file if `file` is its copy, and otherwise makes a new one.
    fn admit(
        &mut self,
        file: &Listed,
        initial: Initial,
        sources: &mut Vec<usize>,
        truncations: &mut Truncations,
    ) -> io::Result<()> {
        let mut content = Content::open(&file.path, file.identity, file.gzip)?;
        let since_ns = match file.naming {
            Naming::Pattern | Naming::FormerTarget | Naming::PossibleTarget => 0,
            Naming::Archive => self.archives_since_ns,
            Naming::OtherDay => self.other_days_since_ns,
            Naming::Learned => self.schemes_since_ns.get(&self.pattern.scheme(&file.path)).copied().unwrap_or(0),
        };
        let skipped = file.stamp.modified_ns < since_ns
            || initial == Initial::End
            || initial == Initial::StartOfMatching && !file.matches;
        let mut best = None::<(usize, Cursor)>;
        let mut head = None;

        for index in sources.iter().copied().filter(|index| may_be_copy(file, &self.files[*index])) {
            let head = match &mut head {
                Some(head) => head,
                None => head.insert(content.head()?),
            };
            let source = &self.files[index];
            let cursor = source.cursor_in(&mut content, head)?;
            let cursor = cursor.filter(|cursor| cursor.offset >= WINDOW || is_named_as_copy(file, source));
            best = best.into_iter().chain(cursor.map(|cursor| (index, cursor))).max_by_key(|(_, at)| at.offset);
        }

        let first_line = if skipped { None } else { truncations.line_before(file, &mut content)? };
        let tail = if let Some((index, cursor)) = best {
            sources.retain(|source| *source != index);
            let tail = &mut self.files[index];
            tail.lose(false);
            tail.move_to(cursor);
            tail.position.finished = None;
            tail.content = file.gzip.then_some(content);
            tail
        } else {
            let cursor = match (skipped, file.gzip) {
                (false, _) => Cursor { header_lines: self.header_lines, ..Cursor::default() },
                (true, false) => cursor_at_end(&mut content, file.stamp.size, self.header_lines)?,
                (true, true) => Cursor { state: State::Ended, ..Cursor::default() },
            };
            let path = file.path.to_string_lossy().into();
            let finished = (skipped && file.gzip).then_some(file.stamp);
            self.next_id = self.next_id.wrapping_add(1);
            let position = Position {
                path,
                identity: file.identity,
                cursor,
                finished,
                learned: false,
                disappeared: false,
                first_modified_ns: Some(file.stamp.modified_ns),
                lost_ns: None,
                target: None,
                first_line,
            };
            self.files.push_mut(Tail::new(self.next_id.wrapping_sub(1), position))
        };

        tail.attach(file);
        // Appearing is not a change.
        tail.before_change = None;
        self.changes.push((tail.id, Some(tail.position.clone())));
        Ok(())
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

/// Equal content is not enough: a new log may start with the same lines as a deleted one.
fn may_be_copy(file: &Listed, source: &Tail) -> bool {
    let truncated = source.presence == Presence::Lost { truncated: true };
    truncated && source.position.identity != file.identity || is_named_as_copy(file, source)
}

/// Also for the same file on a device with a new number.
fn is_named_as_copy(file: &Listed, source: &Tail) -> bool {
    let old = source.position.identity;
    let new = file.identity;
    let other_device = Identity { device: new.device, ..old } == new;
    old != new
        && (other_device || file.rotated && is_rotated_form(&file.path, &source.path, source.position.target.as_ref()))
}

fn identities(directory: &Path) -> HashMap<Identity, PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().map_while(Result::ok);
    let files = entries.filter_map(|entry| Some((entry.metadata().ok().filter(fs::Metadata::is_file)?, entry.path())));
    files.map(|(metadata, path)| (Identity::of(&metadata), path)).collect()
}
