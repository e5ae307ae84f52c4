//! A `filePattern`: the names and directories that it matches, and the rotation schemes that it has learned.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fmt, fs};

use glob::{MatchOptions, Pattern};

use super::former_targets::Followed;
use super::names::{generation_scheme, numbered_stem, possible_live_names, without_numbers};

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

    pub(super) fn directories(&self) -> BTreeSet<PathBuf> {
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
    pub(super) fn is_learned(&self, path: &Path, name: &str) -> bool {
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
    pub(super) fn learned_directories(&self) -> BTreeSet<PathBuf> {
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
