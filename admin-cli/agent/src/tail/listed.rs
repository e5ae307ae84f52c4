//! A file as a listing has found it.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::position::{Identity, Stamp, Target};

/// Why a file belongs to the flow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Naming {
    /// Its name matches, perhaps after removing logrotate's suffix.
    Pattern,
    /// A logging library rotates a matching file to this name, or it is a rotated form of a matching link's target.
    Archive,
    /// It has one of the schemes of its pattern.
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

impl Listed {
    /// A rotated file, or `None` if `path` is no regular file.
    pub(super) fn at(path: &Path, naming: Naming) -> io::Result<Option<Listed>> {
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
    pub(super) fn linked(path: &Path, naming: Naming, link: &Path) -> io::Result<Option<Listed>> {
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
    pub(super) fn age(&self) -> (u64, bool, u64, &Path) {
        (self.stamp.modified_ns, !self.rotated, self.identity.created_ns, &self.path)
    }
}
