//! Private, atomic and durable file operations.

use std::fs::{self, DirBuilder};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::{Context, Result};

/// Creates a directory and its parents, accessible only to their owner.
pub fn create_dir(path: &Path) -> Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).at(path)
}

/// Removes a directory tree, if it exists. Does not follow symbolic links.
pub fn remove_dir(path: &Path) -> Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.at(path),
    }
}

/// Replaces a file atomically and durably. Only its owner can read it.
pub fn write(path: &Path, bytes: impl AsRef<[u8]>) -> Result<()> {
    millrace_files::replace_private(path, bytes).at(path)
}

pub fn write_json(path: &Path, value: &impl Serialize) -> Result<()> {
    write(path, serde_json::to_vec_pretty(value).at(path)?)
}

/// `None` if the file does not exist.
pub fn read_json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        bytes => serde_json::from_slice(&bytes.at(path)?).at(path),
    }
}

/// Renames a file or directory durably.
pub fn rename(from: &Path, to: &Path) -> Result<()> {
    millrace_files::rename(from, to).at(to)
}

/// Makes a file's contents or a directory's entries durable.
pub fn sync(path: &Path) -> Result<()> {
    millrace_files::sync(path).at(path)
}

/// Runs slow file operations outside the runtime's thread.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.context("a background task failed")?
}
