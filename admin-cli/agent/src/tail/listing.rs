//! Lists the files that match a `filePattern`, and their rotated forms.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::file_pattern::FilePattern;
use super::listed::{Listed, Naming};
use super::names::{before_archiving, before_rotation, live_names, without_day};
use super::position::Target;
use super::{former_targets, links};

const UNSUPPORTED_EXTENSIONS: [&str; 6] = ["bz2", "lz4", "xz", "z", "zip", "zst"];

impl FilePattern {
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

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
