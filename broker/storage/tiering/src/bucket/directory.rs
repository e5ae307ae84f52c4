//! What a bucket in a directory needs besides `object_store`.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use object_store::{Error, ObjectMeta};
use tokio::sync::Semaphore;
use tokio::task::JoinError;

use crate::format::is_own_name;

/// A request to a mount that hangs keeps its blocking thread, which the rest of the broker needs too.
const MAX_THREADS: usize = 16;
const FILES_PER_PAGE: usize = 1000;

type Listing<'a> = BoxStream<'a, Result<ObjectMeta, Error>>;

pub(super) struct Directory {
    root: PathBuf,
    pub reads: ThreadLimit,
    /// Separate, so that reads do not time out behind large writes.
    pub others: ThreadLimit,
}

pub(super) struct ThreadLimit(Arc<Semaphore>);

impl ThreadLimit {
    fn new() -> ThreadLimit {
        ThreadLimit(Arc::new(Semaphore::new(MAX_THREADS)))
    }

    /// Runs `step` in a task of its own, so that it keeps its permit after the caller has given up.
    pub async fn run<T: Send + 'static, E: From<JoinError> + Send + 'static>(
        &self,
        step: impl Future<Output = Result<T, E>> + Send + 'static,
    ) -> Result<T, E> {
        let permit = self.0.clone().acquire_owned().await;
        let task = tokio::spawn(async move {
            let _permit = permit;
            step.await
        });
        task.await?
    }

    pub fn list(&self, files: Listing<'static>) -> Listing<'_> {
        let pages = stream::try_unfold(files.chunks(FILES_PER_PAGE), |mut pages| {
            self.run(async move { Ok::<_, Error>(pages.next().await.map(|page| (stream::iter(page), pages))) })
        });
        pages.try_flatten().boxed()
    }
}

impl Directory {
    pub fn new(root: PathBuf) -> Directory {
        Directory { root, reads: ThreadLimit::new(), others: ThreadLimit::new() }
    }

    /// `object_store` writes to `NAME#NUMBER` first, and does not list such files.
    pub async fn remove_staged_files(&self, folder: &str, before_ms: i64) -> io::Result<()> {
        let root = self.root.clone();
        let folder = folder.to_owned();
        let walk =
            async move { tokio::task::spawn_blocking(move || remove_staged_files(&root, &folder, before_ms)).await? };
        self.others.run(walk).await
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
