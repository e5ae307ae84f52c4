//! Finds the files that a link pointed to before its present target, also those that no scan has seen.
//!
//! Only the numbers that differ between the last known and the present target can be a time, a counter or a process id. The
//! others may name an instance, so a file must have them too.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io, iter};

use glob::Pattern;

use super::links::target_of;
use super::names::{NUMBER, live_names};
use super::position::{Identity, Stamp, Target};

/// The targets of one link that followed files have had.
pub type Followed = BTreeMap<PathBuf, Times>;

#[derive(Debug, Clone, Copy, Default)]
pub struct Times {
    /// See [`Target::linked_ns`].
    pub linked_ns: u64,
    /// A time at which the target was written.
    pub written_ns: u64,
}

/// A former target, or a rotated form of one.
pub struct Found {
    pub path: PathBuf,
    pub target: Target,
    /// Otherwise it may be another log.
    pub is_certain: bool,
}

pub fn find(present: &Target, followed: &Followed, failed: &mut impl FnMut(&Path, io::Error)) -> Vec<Found> {
    let former = followed.iter().filter(|(path, _)| **path != present.path);
    let Some((last, times)) = former.clone().max_by_key(|(_, times)| times.linked_ns) else { return Vec::new() };
    let change = LinkChange::new(present, followed, last, times.written_ns);

    let mut directories: BTreeSet<_> = former.filter_map(|(path, _)| Some(path.parent()?.to_owned())).collect();
    directories.extend(change.directories());

    let mut found = Vec::new();
    for directory in directories {
        let entries = fs::read_dir(&directory).map_err(|error| failed(&directory, error));
        for entry in entries.into_iter().flatten().map_while(Result::ok) {
            match change.examine(&entry.path()) {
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

/// A link that has moved from its `last` known target to the `present` one, perhaps through more.
struct LinkChange<'a> {
    present: &'a Target,
    followed: &'a Followed,
    last: &'a Path,
    from: Numbered,
    to: Numbered,
    /// The link passed no file that was last modified before this time.
    since_ns: u64,
    /// The targets of the other links in its directory.
    others: Vec<PathBuf>,
}

impl<'a> LinkChange<'a> {
    fn new(present: &'a Target, followed: &'a Followed, last: &'a Path, since_ns: u64) -> LinkChange<'a> {
        let siblings = present.link.parent().into_iter().flat_map(fs::read_dir).flatten().map_while(Result::ok);
        let links = siblings.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_symlink()));
        let targets = links.filter_map(|entry| target_of(&entry.path()));
        let others = targets.filter(|path| *path != present.path && !followed.contains_key(path)).collect();

        let from = Numbered::of(last);
        let to = Numbered::of(&present.path);
        LinkChange { present, followed, last, from, to, since_ns, others }
    }

    /// The directories that the link may have passed. They differ in their numbers from the first part that has changed.
    fn directories(&self) -> Vec<PathBuf> {
        let Some(directory) = self.present.path.parent().filter(|_| self.from.text == self.to.text) else {
            return Vec::new();
        };
        let shared = iter::zip(directory, self.last).take_while(|(own, other)| own == other).count();

        let mut pattern = PathBuf::new();
        for (index, part) in directory.iter().enumerate() {
            let literal = Pattern::escape(&part.to_string_lossy());
            pattern.push(if index < shared { literal } else { NUMBER.replace_all(&literal, "[0-9]*").into_owned() });
        }
        glob::glob(&pattern.to_string_lossy()).into_iter().flatten().flatten().filter(|path| path.is_dir()).collect()
    }

    fn examine(&self, path: &Path) -> io::Result<Option<Found>> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let names = iter::once(name.trim_end_matches(".gz").to_owned()).chain(live_names(&name));
        let targets: Vec<PathBuf> = names.map(|name| path.with_file_name(name)).collect();

        let known = targets.iter().find(|target| **target == self.present.path || self.followed.contains_key(*target));
        let target = known.or_else(|| targets.iter().find(|target| self.is_similar(target)));
        let Some(target) = target.filter(|target| **target != self.present.path) else { return Ok(None) };

        let metadata = fs::metadata(path)?;
        let doubts = match known {
            Some(_) => self.is_of_former_target(target, &metadata, name.ends_with(".gz")).then_some(0),
            None => self.doubts(target, &metadata, name.ends_with(".gz")),
        };

        let linked_ns = self.followed.get(target).map_or(0, |times| times.linked_ns);
        let target = Target { link: self.present.link.clone(), path: target.clone(), linked_ns };
        let doubts = doubts.filter(|doubts| *doubts <= 1);
        Ok(doubts.map(|doubts| Found { path: path.to_owned(), target, is_certain: doubts == 0 }))
    }

    /// Rotation may copy or compress a former target. Once a new file has its name, later files are those of a program that
    /// the link no longer follows.
    fn is_of_former_target(&self, target: &Path, file: &fs::Metadata, gzip: bool) -> bool {
        let is_new = |metadata: &fs::Metadata| Identity::of(metadata).created_ns > self.present.linked_ns;
        let is_later = if gzip { Stamp::of(file).modified_ns > self.present.linked_ns } else { is_new(file) };
        !(is_later && fs::metadata(target).is_ok_and(|named| is_new(&named)))
    }

    /// Whether `path` differs from both targets only in numbers. If their text differs too, it must begin and end as both do.
    fn is_similar(&self, path: &Path) -> bool {
        if self.from.text == self.to.text {
            return Numbered::of(path).text == self.to.text;
        }

        let [from, to, own] = [self.last, &self.present.path, path].map(|path| path.as_os_str().as_encoded_bytes());
        let start = iter::zip(from, to).take_while(|(from, to)| from == to).count();
        own.starts_with(&to[..start]) && path.extension() == self.present.path.extension()
    }

    /// Counts the signs that the link did not pass `target`. `None` if the file's times rule that out.
    fn doubts(&self, target: &Path, file: &fs::Metadata, gzip: bool) -> Option<usize> {
        let created_ns = Identity::of(file).created_ns;
        if Stamp::of(file).modified_ns < self.since_ns || !gzip && created_ns > self.present.linked_ns {
            return None;
        }

        // Some file systems have no creation times.
        let is_older = !gzip && (1..self.since_ns).contains(&created_ns);
        if self.from.text != self.to.text {
            return Some(1 + usize::from(is_older || self.others.iter().any(|other| other == target)));
        }

        // Only its name tells the age of a compressed file.
        let own = Numbered::of(target);
        let is_out_of_order = gzip && !(self.from.numbers < own.numbers && own.numbers < self.to.numbers);
        let changes_fixed_number = !self.share_fixed_numbers(&own, &self.to);
        let fits_other_link = self.others.iter().any(|other| self.share_fixed_numbers(&own, &Numbered::of(other)));

        Some([is_older, is_out_of_order, changes_fixed_number, fits_other_link].map(usize::from).iter().sum())
    }

    /// Whether two paths differ only in numbers that the link has changed.
    fn share_fixed_numbers(&self, first: &Numbered, second: &Numbered) -> bool {
        let has_changed = iter::zip(&self.from.numbers, &self.to.numbers).map(|(from, to)| from != to);
        let is_equal = iter::zip(&first.numbers, &second.numbers).map(|(first, second)| first == second);
        first.text == second.text
            && iter::zip(has_changed, is_equal).all(|(has_changed, is_equal)| has_changed || is_equal)
    }
}
