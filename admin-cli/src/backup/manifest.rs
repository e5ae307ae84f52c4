//! The layout of a backup.
//!
//! ```text
//! backup.json        the manifest; written last, so a backup without it is incomplete
//! metadata           topics, users, ACLs, quotas and settings of the cluster
//! broker-ID/N/…      the Nth data directory of a broker, from 0
//! ```

use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Component, Path};

use serde::{Deserialize, Serialize};

use crate::error::Error;

const FILE: &str = "backup.json";
pub const FORMAT: u32 = 1;
pub const METADATA: &str = "metadata";

#[derive(Debug, Serialize, Deserialize)]
pub struct Manifest {
    pub format: u32,
    pub cluster_id: String,
    pub brokers: Vec<i32>,
    /// The brokers that were down. They are restored with the metadata alone.
    #[serde(default)]
    pub absent_brokers: Vec<i32>,
    /// Why the backup may lack records or tear transactions.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// What the backup depends on.
    #[serde(default)]
    pub notes: Vec<String>,
    pub files: Vec<Entry>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Entry {
    /// Relative to the backup.
    pub path: String,
    pub bytes: u64,
    pub crc32c: u32,
}

pub fn broker_dir(id: i32) -> String {
    format!("broker-{id}/")
}

pub fn io_error(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| Error::failed(format!("{}: {error}", path.display()), "")
}

impl Manifest {
    pub fn read(backup: &Path) -> Result<Manifest, Error> {
        let path = backup.join(FILE);
        let invalid = |why: String| {
            Error::failed(
                format!("{}: {why}", path.display()),
                "Name a directory that `millrace backup create` completed.",
            )
        };

        let bytes = std::fs::read(&path).map_err(|error| invalid(error.to_string()))?;
        let manifest: Manifest = serde_json::from_slice(&bytes).map_err(|error| invalid(error.to_string()))?;
        match manifest.format {
            FORMAT => Ok(manifest),
            other => Err(invalid(format!("the backup has format {other}, and this version reads format {FORMAT}"))),
        }
    }

    pub fn write(&self, backup: &Path) -> Result<(), Error> {
        // Everything else is durable before the manifest exists.
        sync(backup)?;
        let mut file = create_file(backup, FILE)?;
        serde_json::to_writer_pretty(&mut file, self).map_err(|error| io_error(backup)(error.into()))?;
        sync(backup)
    }
}

/// Syncs the file system that holds `dir`.
pub fn sync(dir: &Path) -> Result<(), Error> {
    File::open(dir).and_then(|dir| Ok(rustix::fs::syncfs(dir)?)).map_err(io_error(dir))
}

/// Fails unless `dir` is missing or empty, apart from a file system's `lost+found`.
pub fn check_empty(dir: &Path) -> Result<(), Error> {
    check_empty_except(dir, |_| false)
}

pub fn check_empty_except(dir: &Path, is_allowed: fn(&str) -> bool) -> Result<(), Error> {
    let mut entries = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(io_error(dir))?.flatten(),
    };
    if entries.all(|entry| entry.file_name() == "lost+found" || entry.file_name().to_str().is_some_and(is_allowed)) {
        Ok(())
    } else {
        Err(Error::failed(format!("{} is not empty", dir.display()), "Name a new or empty directory."))
    }
}

/// Creates `name` below `root`, readable only by its owner. `name` comes from a broker or a manifest, and cannot leave
/// `root`.
pub fn create_file(root: &Path, name: &str) -> Result<File, Error> {
    if !Path::new(name).components().all(|part| matches!(part, Component::Normal(_))) {
        return Err(Error::failed(format!("{name:?} is not a valid file name in a backup"), ""));
    }
    let path = root.join(name);
    let create = || {
        DirBuilder::new().recursive(true).mode(0o700).create(path.parent().unwrap_or(root))?;
        OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)
    };
    create().map_err(io_error(&path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_leave_the_directory() {
        let root = tempfile::tempdir().unwrap();
        let inner = root.path().join("inner");
        for name in ["../outside", "a/../../outside", root.path().join("outside").to_str().unwrap()] {
            assert!(create_file(&inner, name).is_err() && !root.path().join("outside").exists(), "{name}");
        }
        assert!(create_file(&inner, "a/b").is_ok());
    }
}
