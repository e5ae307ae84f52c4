//! Lists the files that match a `filePattern`, and their rotated forms.

use std::collections::{BTreeSet, HashSet};
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use glob::Pattern;

use super::position::{Identity, Stamp};

const UNSUPPORTED_EXTENSIONS: [&str; 6] = ["bz2", "lz4", "xz", "z", "zip", "zst"];
const MAX_ALTERNATIVES: usize = 256;
/// The digits of `YYYYMMDD`.
const DATE_DIGITS: usize = 8;

#[derive(Debug, Clone)]
pub struct FilePattern {
    absolute: PathBuf,
    /// One for each alternative in braces.
    names: Vec<Pattern>,
}

#[derive(Debug, Clone)]
pub struct Listed {
    pub path: PathBuf,
    pub identity: Identity,
    pub stamp: Stamp,
    pub gzip: bool,
    /// The name is that of a rotated file.
    pub rotated: bool,
    /// The name itself matches the pattern, not only its form before rotation.
    pub matches: bool,
    /// The existing file that had this one's content before the rotation.
    pub original: Option<PathBuf>,
}

impl FilePattern {
    pub fn new(text: &str) -> Result<FilePattern, String> {
        let absolute = std::path::absolute(text).map_err(|error| error.to_string())?;
        let name = absolute.file_name().filter(|_| !text.ends_with('/')).ok_or("add a file name, such as *.log")?;
        let names = alternatives(&name.to_string_lossy())?;
        let names: Result<_, _> = names.iter().map(|name| Pattern::new(name).map_err(|error| error.msg)).collect();
        Ok(FilePattern { names: names?, absolute })
    }

    /// Lists each regular file once, oldest first. Omits paths that start with `exclude`.
    pub fn list(&self, exclude: &Path, mut failed: impl FnMut(&Path, io::Error)) -> Vec<Listed> {
        let mut failed = |path: &Path, error: io::Error| {
            if error.kind() != io::ErrorKind::NotFound {
                failed(path, error);
            }
        };
        let mut files = Vec::new();
        for directory in self.directories() {
            let entries = fs::read_dir(&directory).map_err(|error| failed(&directory, error));
            for path in entries.into_iter().flatten().map_while(Result::ok).map(|entry| entry.path()) {
                if !path.as_os_str().as_encoded_bytes().starts_with(exclude.as_os_str().as_encoded_bytes()) {
                    files.extend(self.examine(&path).unwrap_or_else(|error| {
                        failed(&path, error);
                        None
                    }));
                }
            }
        }
        let paths: HashSet<_> = files.iter().map(|file| file.path.clone()).collect();
        for file in &mut files {
            file.original.take_if(|original| !paths.contains(original));
        }
        // While both exist, the compressed file may be incomplete.
        files.retain(|file| !(file.gzip && file.original.is_some()));
        files.sort_by(|a, b| a.age().cmp(&b.age()));
        let mut seen = HashSet::new();
        files.retain(|file| seen.insert(file.identity));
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

    fn examine(&self, path: &Path) -> io::Result<Option<Listed>> {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let unzipped = name.strip_suffix(".gz");
        let base = before_rotation(unzipped.unwrap_or(&name));
        let matches = |name: &str| self.names.iter().any(|pattern| pattern.matches(name));
        let unsupported = |extension| path.extension().is_some_and(|own| own.eq_ignore_ascii_case(extension));
        if !(matches(unzipped.unwrap_or(&name)) || base.is_some_and(matches))
            || UNSUPPORTED_EXTENSIONS.into_iter().any(unsupported)
        {
            return Ok(None);
        }
        let metadata = fs::metadata(path)?;
        Ok(metadata.is_file().then(|| Listed {
            path: path.to_owned(),
            identity: Identity::of(&metadata),
            stamp: Stamp::of(&metadata),
            gzip: unzipped.is_some(),
            rotated: unzipped.or(base).is_some(),
            matches: unzipped.is_none() && matches(&name),
            original: unzipped.or(base).map(|name| path.with_file_name(name)),
        }))
    }
}

impl Listed {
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

/// Removes a rotation number such as `.1`, or a date such as `-20240131` or `.2024-01-31-09`.
fn before_rotation(name: &str) -> Option<&str> {
    let digits = |text: &str| text.bytes().filter(u8::is_ascii_digit).count();
    let dashed = name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '-' || c == '_').len();
    let from = if name[..dashed].ends_with('.') { dashed - 1 } else { dashed + name[dashed..].find('-')? };
    let (base, suffix) = name.split_at(from);
    let numbered = suffix.starts_with('.') && suffix.len() > 1 && digits(suffix) == suffix.len() - 1;
    (!base.is_empty() && (numbered || digits(suffix) >= DATE_DIGITS)).then_some(base)
}

/// Expands `{a,b}`, which Java's patterns have.
fn alternatives(name: &str) -> Result<Vec<String>, String> {
    let (mut names, mut rest) = (vec![String::new()], name);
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
    fn numbers_and_dates_are_rotation_suffixes() {
        for name in ["app2.1", "app2.12", "app2-20240131", "app2.2024-01-31", "app2-2024-01-31_09"] {
            assert_eq!(before_rotation(name), Some("app2"), "{name}");
        }
        for name in ["app", "app2", "worker-2", "app.", ".1", "app-20240131.log", "20240131", "app.1-2"] {
            assert_eq!(before_rotation(name), None, "{name}");
        }
    }

    #[test]
    fn a_pattern_lists_its_files_and_their_rotated_forms_once() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("x/a.log.3")).unwrap();
        for name in ["a.log", "a.log.1", "a.log.1.gz", "a.log.2.gz", "a.log.4.xz", "b.log", "c.log", "state.log"] {
            fs::write(dir.path().join("x").join(name), "").unwrap();
        }
        std::os::unix::fs::symlink("b.log", dir.path().join("x/link.log")).unwrap();
        let pattern = FilePattern::new(&format!("{}/*/{{a,b,link,state}}.log", dir.path().display())).unwrap();
        let listed = pattern.list(&dir.path().join("x/state"), |_, error| panic!("{error}"));
        let names = BTreeSet::from_iter(listed.iter().map(|file| file.path.file_name().unwrap().to_str().unwrap()));
        assert_eq!(names, BTreeSet::from(["a.log", "a.log.1", "a.log.2.gz", "b.log"]));
    }
}
