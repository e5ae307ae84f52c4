//! Symbolic links that match the pattern. Rotation renames their targets, which may be in any directory.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use super::names::may_rotate_to;
use super::position::{Target, nanos};

/// Linux has the same limit.
const MAX_LINK_DEPTH: usize = 40;

impl Target {
    /// As if the link had moved to its target since `unlinked_ns`.
    pub fn of(link: &Path, unlinked_ns: u64) -> Option<Target> {
        let path = target_of(link)?;

        // A later link in the chain can move while this one stays.
        let changed_ns = nanos(fs::symlink_metadata(link).and_then(|link| link.modified()));
        let created_ns = nanos(fs::metadata(link).and_then(|file| file.created()));
        Some(Target { link: link.to_owned(), path, linked_ns: changed_ns.max(created_ns), unlinked_ns })
    }

    /// JSON cannot store other paths.
    pub fn is_utf8(&self) -> bool {
        self.link.to_str().is_some() && self.path.to_str().is_some()
    }
}

/// By their directory and name.
pub fn by_path(targets: &[Target]) -> BTreeMap<&Path, BTreeMap<String, &Target>> {
    let mut directories = BTreeMap::<_, BTreeMap<_, _>>::new();
    for target in targets {
        if let (Some(directory), Some(name)) = (target.path.parent(), target.path.file_name()) {
            directories.entry(directory).or_default().insert(name.to_string_lossy().into_owned(), target);
        }
    }
    directories
}

/// The end of a chain of links, or `None` if `link` is not one. The file is missing during a rotation, so only its
/// directory must exist.
pub fn target_of(link: &Path) -> Option<PathBuf> {
    let mut path = link.parent()?.join(fs::read_link(link).ok()?);
    for _ in 1..MAX_LINK_DEPTH {
        let Ok(next) = fs::read_link(&path) else { break };
        path = path.parent()?.join(next);
    }
    Some(fs::canonicalize(path.parent()?).ok()?.join(path.file_name()?))
}

/// Rotation gives a linked file a name after its target. Positions of earlier releases have no `target`.
pub fn is_rotated_form(path: &Path, source: &Path, target: Option<&Target>) -> bool {
    let target = || target.map(|target| target.path.clone()).or_else(|| target_of(source));
    let is_form_of_target = |target: PathBuf| target.parent() == path.parent() && may_rotate_to(&target, path);
    may_rotate_to(source, path) || target().is_some_and(is_form_of_target)
}
