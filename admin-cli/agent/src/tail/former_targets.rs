//! Finds the files that a link pointed to before its present target, also those that no scan has seen.
//!
//! Only the numbers that differ between a former and the present target can be a time, a counter or a process id. The
//! others may name an instance, so a file must have them too.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::{fs, io, iter};

use glob::Pattern;
use regex::Regex;

use super::links::{Target, target_of};
use super::names::{live_names, without_day};
use super::position::{Identity, Stamp};

static NUMBER: LazyLock<Regex> = LazyLock::new(|| Regex::new("[0-9]+").expect("the pattern is valid"));

/// The targets of one link that followed files have had, each with a time at which it was written.
pub type Followed = BTreeMap<PathBuf, u64>;

/// A former target, or a rotated form of one.
pub struct Found {
    pub path: PathBuf,
    /// Its path before any rotation.
    pub target: PathBuf,
    /// Otherwise it may be another log.
    pub is_certain: bool,
}

pub fn find(present: &Target, followed: &Followed, failed: &mut impl FnMut(&Path, io::Error)) -> Vec<Found> {
    let former = followed.iter().filter(|(path, _)| **path != present.path);
    let Some((oldest, since_ns)) = former.clone().min_by_key(|(_, written_ns)| **written_ns) else { return Vec::new() };
    let change = LinkChange::new(present, oldest, *since_ns);

    let mut directories: BTreeSet<_> = former.filter_map(|(path, _)| Some(path.parent()?.to_owned())).collect();
    directories.extend(change.directories());

    let mut found = Vec::new();
    for directory in directories {
        let entries = fs::read_dir(&directory).map_err(|error| failed(&directory, error));
        for entry in entries.into_iter().flatten().map_while(Result::ok) {
            match change.examine(&entry.path(), followed) {
                Ok(file) => found.extend(file),
                Err(error) => failed(&entry.path(), error),
            }
        }
    }
    found
}

/// A path as its numbers and the text between them.
struct Numbered {
    text: Vec<String>,
    numbers: Vec<u128>,
}

impl Numbered {
    fn of(path: &Path) -> Numbered {
        let path = path.to_string_lossy();
        Numbered {
            text: NUMBER.split(&path).map(str::to_owned).collect(),
            numbers: NUMBER.find_iter(&path).map(|number| number.as_str().parse().unwrap_or(u128::MAX)).collect(),
        }
    }
}

/// A link that has moved from one target to another, perhaps through more.
struct LinkChange<'a> {
    present: &'a Target,
    former: &'a Path,
    from: Numbered,
    to: Numbered,
    /// The link passed no file that was last modified before this time.
    since_ns: u64,
    /// Nor one that was created after this time.
    until_ns: u64,
    /// The [`log_of`] the targets of the other links in its directory.
    other_logs: BTreeSet<PathBuf>,
}

impl<'a> LinkChange<'a> {
    fn new(present: &'a Target, former: &'a Path, since_ns: u64) -> LinkChange<'a> {
        let linked_ns = fs::symlink_metadata(&present.link).map_or(0, |link| Stamp::of(&link).modified_ns);
        let created_ns = fs::metadata(&present.link).map_or(0, |file| Identity::of(&file).created_ns);

        let siblings = present.link.parent().into_iter().flat_map(fs::read_dir).flatten().map_while(Result::ok);
        let links = siblings.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_symlink()));
        let targets = links.filter_map(|entry| target_of(&entry.path()));
        let mut other_logs: BTreeSet<_> = targets.map(|target| log_of(&target)).collect();
        other_logs.remove(&log_of(&present.path));

        LinkChange {
            present,
            former,
            from: Numbered::of(former),
            to: Numbered::of(&present.path),
            since_ns,
            until_ns: linked_ns.max(created_ns),
            other_logs,
        }
    }

    /// The directories that the link may have passed. They differ in their numbers from the first part that has changed.
    fn directories(&self) -> Vec<PathBuf> {
        let Some(directory) = self.present.path.parent().filter(|_| self.from.text == self.to.text) else {
            return Vec::new();
        };
        let shared = iter::zip(directory, self.former).take_while(|(own, other)| own == other).count();

        let mut pattern = PathBuf::new();
        for (index, part) in directory.iter().enumerate() {
            let literal = Pattern::escape(&part.to_string_lossy());
            pattern.push(if index < shared { literal } else { NUMBER.replace_all(&literal, "[0-9]*").into_owned() });
        }
        glob::glob(&pattern.to_string_lossy()).into_iter().flatten().flatten().filter(|path| path.is_dir()).collect()
    }

    fn examine(&self, path: &Path, followed: &Followed) -> io::Result<Option<Found>> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let gzip = name.ends_with(".gz");
        let names = iter::once(name.trim_end_matches(".gz").to_owned()).chain(live_names(&name));
        let targets: Vec<PathBuf> = names.map(|name| path.with_file_name(name)).collect();

        let is_similar =
            |target: &&PathBuf| self.from.text == self.to.text && Numbered::of(target).text == self.to.text;
        let known = targets.iter().find(|target| followed.contains_key(*target));
        let Some(target) = known.or_else(|| targets.iter().find(is_similar)) else { return Ok(None) };

        // Compression can come later. Any other new file belongs to a program that the link no longer follows.
        let metadata = fs::metadata(path)?;
        let created_ns = Identity::of(&metadata).created_ns;
        let modified_ns = Stamp::of(&metadata).modified_ns;
        if *target == self.present.path || !gzip && created_ns > self.until_ns {
            return Ok(None);
        }

        let doubts = match known {
            Some(_) => 0,
            None if modified_ns < self.since_ns => return Ok(None),
            None => self.doubts(target, gzip, created_ns),
        };
        Ok((doubts <= 1).then(|| Found { path: path.to_owned(), target: target.clone(), is_certain: doubts == 0 }))
    }

    /// Counts the signs that the link did not pass `target`.
    fn doubts(&self, target: &Path, gzip: bool, created_ns: u64) -> usize {
        let numbers = Numbered::of(target).numbers;
        let ends = iter::zip(&self.from.numbers, &self.to.numbers);
        let changes_fixed_number = iter::zip(ends, &numbers).any(|((from, to), own)| from == to && own != to);

        // Only its name tells the age of a compressed file. Some file systems have no creation times.
        let is_older = if gzip {
            numbers < self.from.numbers && self.from.numbers < self.to.numbers
        } else {
            (1..self.since_ns).contains(&created_ns)
        };
        let has_other_link = self.other_logs.contains(&log_of(target));

        [changes_fixed_number, is_older, has_other_link].into_iter().filter(|doubt| *doubt).count()
    }
}

/// What the targets of a daily log have in common.
fn log_of(target: &Path) -> PathBuf {
    let name = target.file_name().unwrap_or_default().to_string_lossy();
    without_day(&name).map_or_else(|| target.to_owned(), |name| target.with_file_name(name))
}
