//! Follows a flow's files through renames, copies, truncation, compression and deletion. The README has the rules.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, UNIX_EPOCH};
use std::{fs, io};

use super::content::Content;
use super::file::{Presence, Tail, cursor_at_end};
use super::listing::{FilePattern, Listed};
use super::position::{Change, Cursor, Identity, Position, Stamp, State, WINDOW};

/// How long after its last change a copy waits for its original to be truncated.
const COPY_GRACE: Duration = Duration::from_secs(10);
/// An unchanged file is closed after this time. A process may write to a renamed or deleted file until then.
const CLOSE_AFTER: Duration = Duration::from_secs(30);
/// How long a position outlives its file.
const FORGET_AFTER: Duration = Duration::from_secs(600);
/// The pause after a file could not be read.
const RETRY_AFTER: Duration = Duration::from_secs(2);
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
    exclude: PathBuf,
    header_lines: u32,
    next_id: u64,
    /// Oldest first.
    pub files: Vec<Tail>,
    /// Since the caller last took them.
    pub changes: Vec<Change>,
    pub errors: Vec<(PathBuf, io::Error)>,
    /// Files that failed recently.
    pub failures: HashMap<PathBuf, Instant>,
    /// The last scan postponed a file.
    pub postponed: bool,
}

impl Tracker {
    pub fn new(pattern: FilePattern, exclude: &Path, header_lines: u32, saved: BTreeMap<u64, Position>) -> Tracker {
        let next_id = saved.keys().next_back().map_or(0, |last| last.wrapping_add(1));
        let files = saved.into_iter().map(|(id, position)| Tail::new(id, position)).collect();
        let (exclude, changes, errors) = (exclude.to_owned(), Vec::new(), Vec::new());
        Tracker {
            pattern,
            exclude,
            header_lines,
            next_id,
            files,
            changes,
            errors,
            failures: HashMap::new(),
            postponed: false,
        }
    }

    pub fn scan(&mut self, initial: Initial) {
        let listed = self.list();
        self.scan_listing(listed, initial);
    }

    pub fn list(&mut self) -> Vec<Listed> {
        self.pattern.list(&self.exclude, |path, error| self.errors.push((path.to_owned(), error)))
    }

    /// A listing is not atomic: files can be rotated between its entries.
    pub fn scan_listing(&mut self, listed: Vec<Listed>, initial: Initial) {
        let (mut new, truncated) = self.match_known(listed, initial);
        if truncated {
            // Only a listing made after the truncation is sure to have the copy, which must be read first.
            let listed = self.list();
            (new, _) = self.match_known(listed, initial);
        }
        let mut sources = Vec::from_iter((0..self.files.len()).filter(|i| self.files[*i].presence != Presence::Listed));
        new.retain(|file| !self.failures.contains_key(&file.path));
        for file in new {
            let Err(error) = self.admit(&file, initial, &mut sources) else { continue };
            if self.failed(&file.path, error) && initial == Initial::Start {
                break;
            }
        }
        self.retire();
        self.files.sort_by_key(|tail| (tail.stamp().map(|stamp| stamp.modified_ns), !tail.replaced, tail.id));
    }

    /// Updates the known files from a new listing. Returns the others, and whether a known file was truncated.
    fn match_known(&mut self, listed: Vec<Listed>, initial: Initial) -> (Vec<Listed>, bool) {
        // After a restart, a truncated file has two positions. The later one counts; the other waits for its copy.
        self.files.sort_by_key(|tail| (!tail.is_lost(), tail.id));
        let known: HashMap<Identity, usize> = (self.files.iter().enumerate())
            .filter(|(_, tail)| !matches!(tail.presence, Presence::Lost { truncated: true, .. }))
            .map(|(index, tail)| (tail.position.identity, index))
            .collect();
        // This comes before the check for truncation. Otherwise a truncation in between would make a copy look new.
        let is_postponed = |file: &Listed| {
            initial == Initial::Start && !known.contains_key(&file.identity) && is_recent_copy(file).unwrap_or(false)
        };
        let (postponed, mut listed): (Vec<_>, Vec<_>) = listed.into_iter().partition(is_postponed);
        self.postponed = postponed.iter().any(|file| file.stamp.size > 0);
        self.failures.retain(|_, at| at.elapsed() < RETRY_AFTER);

        if listed.iter().any(|file| file.rotated && !known.contains_key(&file.identity)) {
            // The new file may be the compressed form of a known one that was deleted during the listing.
            listed.retain_mut(|file| file.update_stamp() || !known.contains_key(&file.identity));
        }
        let (mut missing, mut new, mut truncated) = (BTreeSet::from_iter(known.values().copied()), Vec::new(), false);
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
        let renamed = tail.path != file.path;
        tail.attach(file);
        self.changes.extend(renamed.then(|| (tail.id, Some(tail.position.clone()))));
        Ok(true)
    }

    /// Keeps reading the files that have left the listing, if they are open or still in their directory.
    fn follow_unlisted(&mut self, missing: &BTreeSet<usize>) {
        let mut directories = HashMap::new();
        for index in missing {
            let tail = &mut self.files[*index];
            let restored = tail.is_lost() && !tail.searched;
            if tail.content.is_none() && (tail.presence == Presence::Listed || restored) {
                let directory = tail.path.parent().unwrap_or(Path::new("/")).to_owned();
                let paths = directories.entry(directory).or_insert_with_key(|directory| identities(directory));
                let (identity, gzip) = (tail.position.identity, tail.position.path.ends_with(".gz"));
                tail.content = paths.get(&identity).and_then(|path| Content::open(path, identity, gzip).ok());
                (tail.gzip, tail.searched) = (gzip, true);
            }
            match tail.content.as_ref().and_then(|content| content.stamp().ok()) {
                Some(stamp) => {
                    (tail.presence, tail.replaced) = (Presence::Unlisted, true);
                    tail.observe(stamp);
                }
                None if tail.is_lost() => {}
                None => tail.lose(false),
            }
        }
    }

    /// Continues the position of a lost or unlisted file if `file` is its copy, and otherwise makes a new one.
    fn admit(&mut self, file: &Listed, initial: Initial, sources: &mut Vec<usize>) -> io::Result<()> {
        let mut content = Content::open(&file.path, file.identity, file.gzip)?;
        let skipped = initial == Initial::End || initial == Initial::StartOfMatching && !file.matches;
        let (mut best, mut head) = (None::<(usize, Cursor)>, None);
        for index in sources.iter().copied().filter(|index| may_be_copy(file, &self.files[*index])) {
            let head = match &mut head {
                Some(head) => head,
                None => head.insert(content.head()?),
            };
            let cursor = self.files[index].cursor_in(&mut content, head)?;
            best = best.into_iter().chain(cursor.map(|cursor| (index, cursor))).max_by_key(|(_, at)| at.offset);
        }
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
            let (path, finished) = (file.path.to_string_lossy().into(), (skipped && file.gzip).then_some(file.stamp));
            self.next_id = self.next_id.wrapping_add(1);
            let position = Position { path, identity: file.identity, cursor, finished };
            self.files.push_mut(Tail::new(self.next_id.wrapping_sub(1), position))
        };
        tail.attach(file);
        self.changes.push((tail.id, Some(tail.position.clone())));
        Ok(())
    }

    fn retire(&mut self) {
        self.files.retain_mut(|tail| {
            let quiet = tail.seen.is_some_and(|(_, since)| since.elapsed() > CLOSE_AFTER);
            match tail.presence {
                Presence::Listed if quiet => tail.close(),
                Presence::Unlisted if quiet && tail.is_finished() => tail.lose(false),
                Presence::Lost { since, .. } if since.elapsed() > FORGET_AFTER || tail.position.cursor.offset == 0 => {
                    self.changes.push((tail.id, None));
                    return false;
                }
                _ => {}
            }
            true
        });
    }
}

/// Equal content is not enough: a new log may start with the same lines as a deleted one.
fn may_be_copy(file: &Listed, source: &Tail) -> bool {
    let (old, new) = (source.position.identity, file.identity);
    let truncated = matches!(source.presence, Presence::Lost { truncated: true, .. });
    let other_device = old != new && Identity { device: new.device, ..old } == new;
    other_device || old != new && (file.rotated || truncated)
}

/// Whether copytruncate may be writing `file`: it changed recently, and its original has the same bytes at its end.
fn is_recent_copy(file: &Listed) -> io::Result<bool> {
    let Some(original) = &file.original else { return Ok(false) };
    let changed = UNIX_EPOCH + Duration::from_secs(fs::metadata(&file.path)?.ctime().max(0) as u64);
    if changed.elapsed().unwrap_or_else(|future| future.duration()) > COPY_GRACE {
        return Ok(false);
    }
    let Stamp { size, .. } = file.stamp;
    let end = |path, identity| {
        Content::open(path, identity, false)?.read(size.saturating_sub(WINDOW), size.min(WINDOW) as usize)
    };
    Ok(end(&file.path, file.identity)? == end(original, Identity::of(&fs::metadata(original)?))?)
}

fn identities(directory: &Path) -> HashMap<Identity, PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().map_while(Result::ok);
    let files = entries.filter_map(|entry| Some((entry.metadata().ok().filter(fs::Metadata::is_file)?, entry.path())));
    files.map(|(metadata, path)| (Identity::of(&metadata), path)).collect()
}
