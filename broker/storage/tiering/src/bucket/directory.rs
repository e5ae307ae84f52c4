//! What a bucket in a directory needs besides `object_store`.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use tokio::sync::Semaphore;

use crate::format::is_own_name;

/// A read of a mount that hangs keeps its blocking thread, which the rest of the broker needs too.
const MAX_READS: usize = 16;

pub(super) struct Directory {
    root: PathBuf,
    reads: Arc<Semaphore>,
}

impl Directory {
    pub fn new(root: PathBuf) -> Directory {
        Directory { root, reads: Arc::new(Semaphore::new(MAX_READS)) }
    }

    /// Runs `read` in a task of its own, so that it keeps its permit after the caller has given up.
    pub async fn limit<T: Send + 'static>(
        &self,
        read: impl Future<Output = object_store::Result<T>> + Send + 'static,
    ) -> object_store::Result<T> {
        let permit = self.reads.clone().acquire_owned().await;
        let task = tokio::spawn(async move {
            let _permit = permit;
            read.await
        });
        task.await?
    }

    /// `object_store` writes to `NAME#NUMBER` first, and does not list such files.
    pub async fn remove_staged_files(&self, folder: &str, before_ms: i64) -> io::Result<()> {
        let root = self.root.clone();
        let folder = folder.to_owned();
        tokio::task::spawn_blocking(move || remove_staged_files(&root, &folder, before_ms)).await?
    }
}

fn remove_staged_files(root: &Path, folder: &str, before_ms: i64) -> io::Result<()> {
    for entry in std::fs::read_dir(root.join(folder))? {
        let entry = entry?;
        let Ok(file_name) = entry.file_name().into_string() else { continue };
        let name = format!("{folder}/{file_name}");

        if entry.file_type()?.is_dir() {
            remove_staged_files(root, &name, before_ms)?;
        } else if is_staged(&name) {
            let modified = entry.metadata()?.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
            if modified.as_millis() < u128::try_from(before_ms).unwrap_or(0) {
                std::fs::remove_file(entry.path())?;
            }
        }
    }
    Ok(())
}

/// Other programs may keep files in the same directory.
fn is_staged(name: &str) -> bool {
    let Some((object, number)) = name.split_once('#') else { return false };
    is_own_name(object) && number.parse::<u64>().is_ok()
}
