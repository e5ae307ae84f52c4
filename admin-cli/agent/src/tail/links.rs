//! Symbolic links that match the pattern. Rotation renames their targets, which may be in any directory.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::names::may_rotate_to;

/// Linux has the same limit.
const MAX_LINK_DEPTH: usize = 40;

/// A link and the file that it points to, or once did. The checkpoint file stores this type.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    pub link: PathBuf,
    pub path: PathBuf,
}

impl Target {
    pub fn of(link: &Path) -> Option<Target> {
        Some(Target { link: link.to_owned(), path: target_of(link)? })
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

/// Rotation gives a linked file a name after its target.
pub fn is_rotated_form(path: &Path, source: &Path) -> bool {
    let is_form_of_target = |target: PathBuf| target.parent() == path.parent() && may_rotate_to(&target, path);
    may_rotate_to(source, path) || target_of(source).is_some_and(is_form_of_target)
}
