//! Lists the files that match a `filePattern`, and their rotated forms.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use glob::{MatchOptions, Pattern};

use super::former_targets::{self, Followed};
use super::links;
use super::names::{
    before_archiving, before_rotation, generation_scheme, live_names, numbered_stem, possible_live_names, without_day,
    without_numbers,
};
use super::position::{Identity, Stamp, Target};

const UNSUPPORTED_EXTENSIONS: [&str; 6] = ["bz2", "lz4", "xz", "z", "zip", "zst"];
const MAX_ALTERNATIVES: usize = 256;
/// The name in the scheme that covers the rotated forms of all matching names in an archive directory.
const ALL_ROTATED: &str = "*";

#[derive(Debug, Clone)]
pub struct FilePattern {
    absolute: PathBuf,
    /// One for each alternative in braces.
    names: Vec<Pattern>,
    /// The [`numbered_stem`] of each. Empty if one has none.
    stems: Vec<Pattern>,
    /// The [`FilePattern::scheme`] of each name under which a followed file was found.
    pub schemes: BTreeSet<PathBuf>,
    /// By link.
    pub targets: BTreeMap<PathBuf, Followed>,
    /// A time before the last scan that left no file out. 0 until there is one.
    pub scanned_ns: u64,
}

/// Why a file belongs to the flow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Naming {
    /// Its name matches, perhaps after removing logrotate's suffix.
    Pattern,
    /// A logging library rotates a matching file to this name, or it is a rotated form of a matching link's target.
    Archive,
    /// It has one of [`FilePattern::schemes`].
    Learned,
    /// Its name differs from that of a matching link's target only in the day.
    OtherDay,
    /// A matching link pointed to it, or to the file that it is a rotated form of.
    FormerTarget,
    /// As above, but it may also be another log. It is only reported.
    PossibleTarget,
}

#[derive(Debug, Clone)]
pub struct Listed {
    pub path: PathBuf,
    pub identity: Identity,
    pub stamp: Stamp,
    pub gzip: bool,
    pub naming: Naming,
    /// The name is that of a rotated file.
    pub rotated: bool,
    /// The name itself matches the pattern, not only its form before rotation.
    pub matches: bool,
    /// The existing file that had this one's content before the rotation.
    pub original: Option<PathBuf>,
    /// That file has changed since this one was created, so it is the one that is written now.
    pub replaced: bool,
    /// What a matching link has called this content.
    pub target: Option<Target>,
}

impl FilePattern {
    pub fn new(text: &str) -> Result<FilePattern, String> {
        let absolute = std::path::absolute(text).map_err(|error| error.to_string())?;
        let name = absolute.file_name().filter(|_| !text.ends_with('/')).ok_or("add a file name, such as *.log")?;
        let names = alternatives(&name.to_string_lossy())?;
        let stems = names.iter().map(|name| numbered_stem(name)).collect::<Option<_>>().unwrap_or_default();
        let names: Result<_, _> = names.iter().map(|name| Pattern::new(name).map_err(|error| error.msg)).collect();
        Ok(FilePattern {
            names: names?,
            stems,
            absolute,
            schemes: BTreeSet::new(),
            targets: BTreeMap::new(),
            scanned_ns: 0,
        })
    }

    /// Lists each regular file once, oldest first. Omits the paths in `exclude`.
    pub(crate) fn list_except(&self, exclude: &[PathBuf], mut failed: impl FnMut(&Path, io::Error)) -> Vec<Listed> {
        let mut failed = |path: &Path, error: io::Error| {
            if error.kind() != io::ErrorKind::NotFound {
                failed(path, error);
            }
        };
        let mut files = Vec::new();
        let mut targets = Vec::new();
        let own = self.directories();
        let learned = self.learned_directories();

        for directory in own.union(&learned) {
            let is_own = own.contains(directory);
            let entries = fs::read_dir(directory).map_err(|error| failed(directory, error));
            for entry in entries.into_iter().flatten().map_while(Result::ok) {
                let path = entry.path();
                if exclude.contains(&path) {
                    continue;
                }

                // If the link changes in between, the next scan must find a former target, so this comes first.
                let is_link = entry.file_type().is_ok_and(|kind| kind.is_symlink());
                let is_matching_link = is_link && is_own && self.matches(&entry.file_name().to_string_lossy());
                let target = is_matching_link.then(|| Target::of(&path, self.scanned_ns)).flatten();
                let target = target.map(|target| former_targets::with_known_times(target, self.targets.get(&path)));
                targets.extend(target.clone());

                match self.examine(&path, is_own) {
                    Ok(file) => files.extend(file.map(|file| Listed { target, ..file })),
                    Err(error) => failed(&path, error),
                }
            }
        }

        // These are listed after the links, so that a target that is renamed in between has at least one entry.
        let mut linked = self.list_former_targets(&targets, &mut failed);
        linked.extend(list_beside_targets(&targets, &mut failed));
        linked.sort_by_key(|file| file.naming == Naming::PossibleTarget);
        let mut listed: HashSet<_> = files.iter().map(|file| file.identity).collect();
        files.extend(linked.into_iter().filter(|file| !exclude.contains(&file.path) && listed.insert(file.identity)));

        let changed_ns = |file: &Listed| file.stamp.modified_ns.max(file.identity.created_ns);
        let changes: HashMap<_, _> = files.iter().map(|file| (file.path.clone(), changed_ns(file))).collect();
        for file in &mut files {
            file.original.take_if(|original| !changes.contains_key(original));
            file.replaced =
                file.original.as_ref().is_some_and(|original| changes[original] >= file.identity.created_ns);
        }

        // While both exist, the compressed file may be incomplete.
        files.retain(|file| !(file.gzip && file.original.is_some()));

        // A file that is still linked to an unrotated name has not been rotated.
        let live: HashSet<_> = files.iter().filter(|file| !file.rotated).map(|file| file.identity).collect();
        files.retain(|file| !(file.rotated && live.contains(&file.identity)));
        files.sort_by(|a, b| a.age().cmp(&b.age()));

        let mut seen = HashSet::new();
        files.retain(|file| seen.insert(file.identity));
        files
    }

    fn list_former_targets(&self, targets: &[Target], failed: &mut impl FnMut(&Path, io::Error)) -> Vec<Listed> {
        let mut files = Vec::new();
        for found in former_targets::find(targets, &self.targets, failed) {
            let naming = if found.is_certain { Naming::FormerTarget } else { Naming::PossibleTarget };
            match Listed::linked(&found.path, naming, &found.target.link) {
                Ok(file) => files.extend(file.map(|file| Listed { target: Some(found.target), ..file })),
                Err(error) => failed(&found.path, error),
            }
        }
        files
    }

    fn directories(&self) -> BTreeSet<PathBuf> {
        let directory = self.absolute.parent().unwrap_or(Path::new("/"));
        let text = directory.to_string_lossy();
        if !text.contains(['*', '?', '[']) || directory.is_dir() {
            return BTreeSet::from([directory.to_owned()]);
        }
        glob::glob(&text).into_iter().flatten().flatten().filter(|path| path.is_dir()).collect()
    }

    /// What the files of one rotation scheme have in common. The numbers of an archive directory, such as `2025-01`,
    /// do not count. Those of a matching directory do, because its siblings belong to other programs.
    pub fn scheme(&self, path: &Path) -> PathBuf {
        if let Some(generations) = self.generations(path) {
            return generations;
        }

        let scheme = without_numbers(path);
        let Some(directory) = path.parent().filter(|directory| !self.is_own(directory)) else { return scheme };

        // A directory with a live file of that name belongs to another program.
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_rotated = possible_live_names(&name).any(|live| self.matches(&live) && !directory.join(live).exists());
        let name = if is_rotated { ALL_ROTATED.as_ref() } else { scheme.file_name().unwrap_or_default() };
        without_numbers(directory).join(name)
    }

    /// The scheme of a later generation beside a matching file.
    fn generations(&self, path: &Path) -> Option<PathBuf> {
        let scheme = generation_scheme(&path.file_name()?.to_string_lossy(), |live| self.matches(live))?;
        self.is_own(path.parent()?).then(|| path.with_file_name(scheme))
    }

    /// A scheme has no numbers, but those of the pattern tell `tenant1.log` from `tenant2.log`.
    fn is_learned(&self, path: &Path, name: &str) -> bool {
        if self.schemes.is_empty() {
            return false;
        }

        let scheme = self.scheme(path);
        let keeps_stem = || self.stems.is_empty() || self.stems.iter().any(|stem| stem.matches(&format!("{name} ")));
        self.schemes.contains(&scheme)
            && (scheme.ends_with(ALL_ROTATED) || keeps_stem() || self.generations(path).is_some())
    }

    fn is_own(&self, directory: &Path) -> bool {
        let own = self.absolute.parent().unwrap_or(Path::new("/"));
        let options = MatchOptions { require_literal_separator: true, ..MatchOptions::new() };
        own == directory
            || Pattern::new(&own.to_string_lossy()).is_ok_and(|own| own.matches_path_with(directory, options))
    }

    /// The existing directories of the archives in [`FilePattern::schemes`].
    fn learned_directories(&self) -> BTreeSet<PathBuf> {
        let schemes: BTreeSet<&Path> = self.schemes.iter().filter_map(|scheme| scheme.parent()).collect();
        let archives = schemes.iter().filter(|directory| !self.is_own(directory));
        let parents: BTreeSet<&Path> = archives.filter_map(|directory| directory.parent()).collect();

        let entries = parents.into_iter().flat_map(fs::read_dir).flatten().map_while(Result::ok);
        let paths = entries.map(|entry| entry.path());
        paths.filter(|path| schemes.contains(&*without_numbers(path)) && path.is_dir()).collect()
    }

    /// Whether the file name itself matches.
    pub fn matches(&self, name: &str) -> bool {
        self.names.iter().any(|pattern| pattern.matches(name))
    }

    /// `is_own` says that the directory matches.
    fn examine(&self, path: &Path, is_own: bool) -> io::Result<Option<Listed>> {
        let unsupported = |extension| path.extension().is_some_and(|own| own.eq_ignore_ascii_case(extension));
        if UNSUPPORTED_EXTENSIONS.into_iter().any(unsupported) {
            return Ok(None);
        }

        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let unzipped = name.strip_suffix(".gz");
        let plain = unzipped.unwrap_or(&name);
        let matches = |name: &str| is_own && self.matches(name);
        let base = before_rotation(plain);
        let (naming, base) = if matches(plain) || base.is_some_and(matches) {
            (Naming::Pattern, base.map(str::to_owned))
        } else if let Some(base) = before_archiving(plain, unzipped.is_some()).find(|base| matches(base)) {
            (Naming::Archive, Some(base))
        } else if self.is_learned(path, &name) {
            (Naming::Learned, None)
        } else {
            return Ok(None);
        };

        let original = unzipped.or(base.as_deref());
        Ok(Listed::at(path, naming)?.map(|file| Listed {
            rotated: original.is_some() || naming == Naming::Learned,
            matches: unzipped.is_none() && matches(&name),
            original: original.map(|name| path.with_file_name(name)),
            ..file
        }))
    }
}

/// The rotated forms of the targets, and their files of other days.
fn list_beside_targets(targets: &[Target], failed: &mut impl FnMut(&Path, io::Error)) -> Vec<Listed> {
    let mut files = Vec::new();
    for (directory, by_name) in links::by_path(targets) {
        let by_log: HashMap<_, _> = by_name.iter().filter_map(|(name, it)| Some((without_day(name)?, it))).collect();
        let entries = fs::read_dir(directory).map_err(|error| failed(directory, error));

        for path in entries.into_iter().flatten().map_while(Result::ok).map(|entry| entry.path()) {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let rotated = live_names(&name).find_map(|live| by_name.get(&live)).map(|it| (it, Naming::Archive));
            let other_day = || by_log.get(&without_day(&name)?).map(|it| (*it, Naming::OtherDay));
            let Some((present, naming)) = rotated.or_else(other_day) else { continue };

            let target = (naming == Naming::Archive).then(|| Target::clone(present));
            match Listed::linked(&path, naming, &present.link) {
                Ok(file) => files.extend(file.map(|file| Listed { target, ..file })),
                Err(error) => failed(&path, error),
            }
        }
    }
    files
}

impl Listed {
    /// A rotated file, or `None` if `path` is no regular file.
    fn at(path: &Path, naming: Naming) -> io::Result<Option<Listed>> {
        let metadata = fs::metadata(path)?;
        Ok(metadata.is_file().then(|| Listed {
            path: path.to_owned(),
            identity: Identity::of(&metadata),
            stamp: Stamp::of(&metadata),
            gzip: path.as_os_str().as_encoded_bytes().ends_with(b".gz"),
            naming,
            rotated: true,
            matches: false,
            original: None,
            replaced: false,
            target: None,
        }))
    }

    /// A file whose successor `link` points to.
    fn linked(path: &Path, naming: Naming, link: &Path) -> io::Result<Option<Listed>> {
        let original = |file: &Listed| if file.gzip { path.with_extension("") } else { link.to_owned() };
        Ok(Listed::at(path, naming)?.map(|file| Listed { original: Some(original(&file)), ..file }))
    }

    /// Returns whether the file is still at its path.
    pub fn update_stamp(&mut self) -> bool {
        let metadata = fs::metadata(&self.path).ok().filter(|metadata| Identity::of(metadata) == self.identity);
        self.stamp = metadata.as_ref().map_or(self.stamp, Stamp::of);
        metadata.is_some()
    }

    /// File times are coarse, so a rotated file and its successor can have the same.
    fn age(&self) -> (u64, bool, u64, &Path) {
        (self.stamp.modified_ns, !self.rotated, self.identity.created_ns, &self.path)
    }
}

impl fmt::Display for FilePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.absolute.display().fmt(f)
    }
}

/// Expands `{a,b}`, which Java's patterns have.
fn alternatives(name: &str) -> Result<Vec<String>, String> {
    let mut names = vec![String::new()];
    let mut rest = name;
    while let Some((before, after)) = rest.split_once('{') {
        let (choices, after) = after.split_once('}').ok_or("a { has no }")?;
        if names.len() * choices.split(',').count() > MAX_ALTERNATIVES {
            return Err(format!("it has more than {MAX_ALTERNATIVES} alternatives; use * or several flows"));
        }
        names =
            names.iter().flat_map(|name| choices.split(',').map(move |one| format!("{name}{before}{one}"))).collect();
        rest = after;
    }

    Ok(names.into_iter().map(|name| name + rest).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_lists_its_files_and_their_rotated_forms_once() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("x/a.log.3")).unwrap();
        for name in ["a.log", "a.log.1", "a.log.1.gz", "a.log.2.gz", "a.log.4.xz", "b.log", "c.log", "state.log"] {
            fs::write(dir.path().join("x").join(name), "").unwrap();
        }
        std::os::unix::fs::symlink("b.log", dir.path().join("x/link.log")).unwrap();
        let pattern = FilePattern::new(&format!("{}/*/{{a,b,link,state}}.log", dir.path().display())).unwrap();
        let listed = pattern.list_except(&[dir.path().join("x/state.log")], |_, error| panic!("{error}"));
        let names = BTreeSet::from_iter(listed.iter().map(|file| file.path.file_name().unwrap().to_str().unwrap()));
        assert_eq!(names, BTreeSet::from(["a.log", "a.log.1", "a.log.2.gz", "b.log"]));
    }
}
