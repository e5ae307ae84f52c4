//! Finds the files that a link pointed to before its present target, also those that no scan has seen.
//!
//! Only the numbers that differ between the last known and the present target can be a time, a counter or a process id. The
//! others may name an instance, so a file must have them too.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::{fs, io, iter};

use glob::Pattern;

use super::links::target_of;
use super::names::{NUMBER, live_names};
use super::position::{Identity, Position, Stamp, Target};

/// The targets of one link that followed files have had.
pub type Followed = BTreeMap<PathBuf, Times>;

#[derive(Debug, Clone, Copy, Default)]
pub struct Times {
    /// See [`Target::linked_ns`].
    pub linked_ns: u64,
    /// See [`Target::unlinked_ns`].
    pub unlinked_ns: u64,
    /// A time at which the target was written.
    pub written_ns: u64,
    /// As above, but later writes do not raise it. They can follow the creation of a successor.
    pub first_modified_ns: u64,
}

/// A former target, or a rotated form of one.
pub struct Found {
    pub path: PathBuf,
    pub target: Target,
    /// Otherwise it may be another log.
    pub is_certain: bool,
}

/// By link.
pub fn followed<'a>(positions: impl Iterator<Item = &'a Position>) -> BTreeMap<PathBuf, Followed> {
    let mut links = BTreeMap::<_, Followed>::new();
    for position in positions {
        if let Some(target) = &position.target {
            let times = links.entry(target.link.clone()).or_default().entry(target.path.clone()).or_default();
            times.linked_ns = target.linked_ns.max(times.linked_ns);
            times.unlinked_ns = target.unlinked_ns.max(times.unlinked_ns);
            times.written_ns = position.written_ns().max(times.written_ns);
            times.first_modified_ns = position.first_modified_ns.unwrap_or(0).max(times.first_modified_ns);
        }
    }
    links
}

/// Keeps the times of the link's last move. Neither a rotation nor a new link to the same target is another move.
pub fn with_known_times(present: Target, followed: Option<&Followed>) -> Target {
    let latest_ns = followed.and_then(|followed| followed.values().map(|times| times.linked_ns).max());
    match followed.and_then(|followed| followed.get(&present.path)) {
        Some(&Times { linked_ns, unlinked_ns, .. }) if Some(linked_ns) == latest_ns && linked_ns > 0 => {
            Target { linked_ns, unlinked_ns, ..present }
        }
        _ => present,
    }
}

/// Reads each directory once, however many links point into it. `followed` is by link.
pub fn find(
    targets: &[Target],
    followed: &BTreeMap<PathBuf, Followed>,
    failed: &mut impl FnMut(&Path, io::Error),
) -> Vec<Found> {
    let changes: Vec<_> = targets.iter().filter_map(|it| LinkChange::new(it, followed.get(&it.link)?)).collect();
    let mut by_directory = BTreeMap::<_, Vec<_>>::new();
    let mut by_target = HashMap::new();

    for change in &changes {
        by_target.extend(change.followed.keys().map(|path| (path, change)));
        for directory in change.directories() {
            by_directory.entry(directory).or_default().push(change);
        }
    }

    // The listing already has the present targets and their rotated forms.
    let present: HashSet<_> = targets.iter().map(|target| &target.path).collect();
    let mut found = Vec::new();
    for (directory, changes) in by_directory {
        let entries = fs::read_dir(&directory).map_err(|error| failed(&directory, error));
        for path in entries.into_iter().flatten().map_while(Result::ok).map(|entry| entry.path()) {
            // An entry that cannot be examined is reported only if it is known to belong to the flow.
            let names = names_before_rotation(&path);
            let known = names.iter().find(|name| present.contains(name) || by_target.contains_key(name));
            match (known, fs::metadata(&path)) {
                (Some(target), _) if present.contains(target) => {}
                (Some(target), Ok(file)) => found.extend(by_target[target].known(&path, target, &file)),
                (Some(_), Err(error)) => failed(&path, error),
                (None, Ok(file)) => found.extend(changes.iter().filter_map(|it| it.passed(&path, &names, &file))),
                (None, Err(_)) => {}
            }
        }
    }
    found
}

/// The first is `path` itself, without `.gz`.
fn names_before_rotation(path: &Path) -> Vec<PathBuf> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let names = iter::once(name.trim_end_matches(".gz").to_owned()).chain(live_names(&name));
    names.map(|name| path.with_file_name(name)).collect()
}

fn is_gzip(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "gz")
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
    others: OnceCell<Vec<PathBuf>>,
}

impl<'a> LinkChange<'a> {
    /// `None` if the link has had no other target.
    fn new(present: &'a Target, followed: &'a Followed) -> Option<LinkChange<'a>> {
        let former = followed.iter().filter(|(path, _)| **path != present.path);
        let (last, times) = former.max_by_key(|(_, times)| times.linked_ns)?;

        let from = Numbered::of(last);
        let to = Numbered::of(&present.path);
        Some(LinkChange { present, followed, last, from, to, since_ns: times.written_ns, others: OnceCell::new() })
    }

    fn others(&self) -> &[PathBuf] {
        self.others.get_or_init(|| {
            let siblings =
                self.present.link.parent().into_iter().flat_map(fs::read_dir).flatten().map_while(Result::ok);
            let links = siblings.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_symlink()));
            let targets = links.filter_map(|entry| target_of(&entry.path()));
            targets.filter(|path| *path != self.present.path && !self.followed.contains_key(path)).collect()
        })
    }

    /// Those of the targets, and those that the link may have passed. These differ in their numbers from the first part
    /// that has changed.
    fn directories(&self) -> BTreeSet<PathBuf> {
        let targets = self.followed.keys().chain([&self.present.path]);
        let mut directories: BTreeSet<_> = targets.filter_map(|path| Some(path.parent()?.to_owned())).collect();
        let Some(directory) = self.present.path.parent().filter(|_| self.from.text == self.to.text) else {
            return directories;
        };

        let shared = iter::zip(directory, self.last).take_while(|(own, other)| own == other).count();
        let mut pattern = PathBuf::new();
        for (index, part) in directory.iter().enumerate() {
            let literal = Pattern::escape(&part.to_string_lossy());
            pattern.push(if index < shared { literal } else { NUMBER.replace_all(&literal, "[0-9]*").into_owned() });
        }

        let has_new_entries = |it: fs::Metadata| it.is_dir() && Stamp::of(&it).modified_ns >= self.since_ns;
        let similar = glob::glob(&pattern.to_string_lossy()).into_iter().flatten().flatten();
        directories.extend(similar.filter(|path| fs::metadata(path).is_ok_and(has_new_entries)));
        directories
    }

    /// Rotation may copy or compress a former target. Once a new file has its name, later files are those of a program that
    /// the link no longer follows.
    fn known(&self, path: &Path, target: &Path, file: &fs::Metadata) -> Option<Found> {
        let own = self.followed[target];
        if !is_gzip(path) && Identity::of(file).created_ns <= own.first_modified_ns {
            return Some(self.found(path, target, true));
        }

        let moves = self.followed.values().map(|times| times.linked_ns).filter(|linked_ns| *linked_ns > own.linked_ns);
        let left_ns = moves.fold(self.present.linked_ns, u64::min).max(own.first_modified_ns);

        let is_new = |metadata: &fs::Metadata| Identity::of(metadata).created_ns > left_ns;
        let is_later = if is_gzip(path) { Stamp::of(file).modified_ns > left_ns } else { is_new(file) };
        let is_successor = is_later && fs::metadata(target).is_ok_and(|named| is_new(&named));

        (!is_successor).then(|| self.found(path, target, true))
    }

    /// For a file that none of its `names` shows to be a known target.
    fn passed(&self, path: &Path, names: &[PathBuf], file: &fs::Metadata) -> Option<Found> {
        let gzip = is_gzip(path);
        let created_ns = Identity::of(file).created_ns;
        if Stamp::of(file).modified_ns < self.since_ns || !gzip && created_ns > self.present.linked_ns {
            return None;
        }

        let target = names.iter().find(|name| self.is_similar(name));
        let target = target.or_else(|| names.first().filter(|name| self.adds_counter(name)))?;
        let doubts = self.doubts(target, gzip, created_ns);
        (doubts <= 1).then(|| self.found(path, target, doubts == 0))
    }

    fn found(&self, path: &Path, target: &Path, is_certain: bool) -> Found {
        let Times { linked_ns, unlinked_ns, .. } = self.followed.get(target).copied().unwrap_or_default();
        let target = Target { link: self.present.link.clone(), path: target.to_owned(), linked_ns, unlinked_ns };
        Found { path: path.to_owned(), target, is_certain }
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

    /// Whether `path` is a target's name with more numbers at its end, as `app-20270108_001.log` is on a busy day.
    fn adds_counter(&self, path: &Path) -> bool {
        let own = Numbered::of(path);
        let is_longer = (1..own.numbers.len()).contains(&self.to.numbers.len());
        is_longer
            && own.text.starts_with(&self.to.text[..self.to.numbers.len()])
            && own.text.last() == self.to.text.last()
    }

    /// Counts the signs that the link did not pass `target`.
    fn doubts(&self, target: &Path, gzip: bool, created_ns: u64) -> usize {
        // Some file systems have no creation times.
        let is_older = !gzip && (1..self.since_ns.max(self.present.unlinked_ns)).contains(&created_ns);
        let own = Numbered::of(target);
        if self.from.text != self.to.text || own.text != self.to.text {
            return 1 + usize::from(is_older || self.others().iter().any(|other| other == target));
        }

        // Only its name tells the age of a compressed file.
        let is_out_of_order = gzip && !(self.from.numbers < own.numbers && own.numbers < self.to.numbers);
        let changes_fixed_number = !self.share_fixed_numbers(&own, &self.to);
        let fits_other_link = self.others().iter().any(|other| self.share_fixed_numbers(&own, &Numbered::of(other)));

        [is_older, is_out_of_order, changes_fixed_number, fits_other_link].map(usize::from).iter().sum()
    }

    /// Whether two paths differ only in numbers that the link has changed.
    fn share_fixed_numbers(&self, first: &Numbered, second: &Numbered) -> bool {
        let has_changed = iter::zip(&self.from.numbers, &self.to.numbers).map(|(from, to)| from != to);
        let is_equal = iter::zip(&first.numbers, &second.numbers).map(|(first, second)| first == second);
        first.text == second.text
            && iter::zip(has_changed, is_equal).all(|(has_changed, is_equal)| has_changed || is_equal)
    }
}
