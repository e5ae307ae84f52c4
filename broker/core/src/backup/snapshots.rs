//! The snapshot that `millrace backup create` copies from this broker.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use millrace_metadata::{ApiError, ErrorCode, Image};
use millrace_replica::{LogDir, ReplicaManager};
use millrace_store::{Snapshot, StoreError};
use parking_lot::Mutex;

use crate::storage::layout::{IDENTITY, STORE};
use crate::storage::partition_list;

const CHUNK_BYTES: u64 = 1 << 20;
/// A snapshot keeps deleted files on the disk, so an abandoned one is released.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// File names with their sizes in bytes.
pub type Listing = Vec<(String, u64)>;

enum Content {
    File(PathBuf),
    Memory(Bytes),
}

type Files = BTreeMap<String, (Content, u64)>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Prepared,
    Paused,
    Ready,
    /// A client copies the files. Until then, another backup may replace the session.
    Open,
}

struct Session {
    id: i64,
    stage: Stage,
    /// Only these can be read, so a client never chooses a path.
    files: Files,
    /// The metadata of the cut, on its coordinator.
    image: Option<Arc<Image>>,
    last_used: Instant,
    snapshots: Vec<Snapshot>,
}

impl Session {
    fn new(id: i64) -> Session {
        let last_used = Instant::now();
        Session { id, stage: Stage::Prepared, files: Files::new(), image: None, last_used, snapshots: Vec::new() }
    }

    /// A repeated step could hide that the pause was interrupted.
    fn require(&self, stage: Stage) -> Result<(), ApiError> {
        if self.stage != stage {
            return Err(ApiError::new(
                ErrorCode::PolicyViolation,
                "A step of the backup is out of order. Start again.",
            ));
        }
        Ok(())
    }

    fn take_snapshots(&mut self, replicas: &ReplicaManager, image: &Image) -> Result<(), ApiError> {
        self.snapshots = replicas.stable_snapshot(|| snapshot_dirs(replicas.dirs()))?;

        for (number, dir) in replicas.dirs().iter().enumerate() {
            list(&dir.path().join(IDENTITY), format!("{number}/{IDENTITY}"), &mut self.files).map_err(storage_error)?;

            let names = partition_list::encode(partition_list::of_dir(replicas, image, dir)).map_err(storage_error)?;
            let size = names.len() as u64;
            let name = format!("{number}/{STORE}/{}", partition_list::FILE);
            self.files.insert(name, (Content::Memory(names.into()), size));
        }
        self.stage = Stage::Ready;
        Ok(())
    }

    fn open(&mut self) -> Result<Listing, ApiError> {
        self.require(Stage::Ready)?;
        for (number, snapshot) in self.snapshots.iter().enumerate() {
            list(snapshot.path(), format!("{number}/{STORE}"), &mut self.files).map_err(storage_error)?;
        }

        self.stage = Stage::Open;
        Ok(self.files.iter().map(|(name, (_, size))| (name.clone(), *size)).collect())
    }
}

/// One backup at a time. All methods block on the disk.
#[derive(Default)]
pub struct Backups {
    session: Mutex<Option<Session>>,
    /// Held while this broker coordinates a cut.
    pub(crate) coordinating: tokio::sync::Mutex<()>,
}

fn storage_error(error: impl std::fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::KafkaStorageError, error.to_string())
}

impl Backups {
    /// Takes and opens a snapshot that is no part of a cut, because another broker is too old for one.
    pub fn begin(&self, replicas: &ReplicaManager, image: &Image) -> Result<(i64, Listing), ApiError> {
        let id = rand::random();
        self.prepare(id)?;
        self.with(id, |session| session.take_snapshots(replicas, image))??;
        Ok((id, self.open(id)?))
    }

    pub(crate) fn prepare(&self, id: i64) -> Result<(), ApiError> {
        let mut current = self.session.lock();
        if current.as_ref().is_some_and(|session| session.stage == Stage::Open || session.id == id) {
            let why = format!("Another backup is running. An abandoned one ends after {} s.", IDLE_TIMEOUT.as_secs());
            return Err(ApiError::new(ErrorCode::PolicyViolation, why));
        }

        *current = Some(Session::new(id));
        Ok(())
    }

    /// Pauses commits for at most `limit`.
    pub(crate) fn pause(&self, id: i64, replicas: &Arc<ReplicaManager>, limit: Duration) -> Result<(), ApiError> {
        self.with(id, |session| {
            session.require(Stage::Prepared)?;
            session.stage = Stage::Paused;

            replicas.pause_commits(id);
            resume_after(limit, replicas, id, move || {
                tracing::warn!(?limit, "resumed commits, because a backup did not finish its snapshots in time");
            })
        })?
    }

    /// As [`Backups::pause`], for a snapshot in the bucket. A backup replaces this pause, and is never replaced by it.
    pub(crate) fn pause_unless_paused(
        &self,
        id: i64,
        replicas: &Arc<ReplicaManager>,
        limit: Duration,
    ) -> Result<(), ApiError> {
        // A backup pauses under the same lock.
        let session = self.session.try_lock_for(limit);
        if session.is_none() || replicas.are_commits_paused() {
            return Err(ApiError::new(ErrorCode::PolicyViolation, "a backup or another cut has paused commits"));
        }
        replicas.pause_commits_without_backup(id);
        resume_after(limit, replicas, id, move || tracing::debug!(?limit, "resumed commits before a cut was complete"))
    }

    pub(crate) fn snapshot(&self, id: i64, replicas: &ReplicaManager, image: &Image) -> Result<(), ApiError> {
        self.with(id, |session| {
            session.require(Stage::Paused)?;
            session.take_snapshots(replicas, image)
        })?
    }

    pub(crate) fn set_image(&self, id: i64, image: Arc<Image>) -> Result<(), ApiError> {
        self.with(id, |session| session.image = Some(image))
    }

    /// The metadata of the cut `id`, if this broker coordinated it.
    pub fn image(&self, id: i64) -> Result<Option<Arc<Image>>, ApiError> {
        self.with(id, |session| session.image.clone())
    }

    /// The id of a snapshot that no client has opened yet.
    pub fn ready(&self) -> Option<i64> {
        self.session.lock().as_ref().filter(|session| session.stage == Stage::Ready).map(|session| session.id)
    }

    pub fn open(&self, id: i64) -> Result<Listing, ApiError> {
        self.with(id, Session::open)?
    }

    pub fn add(&self, id: i64, name: &str, bytes: Bytes) -> Result<Listing, ApiError> {
        let size = bytes.len() as u64;
        self.with(id, |session| session.files.insert(name.to_owned(), (Content::Memory(bytes), size)))?;
        Ok(vec![(name.to_owned(), size)])
    }

    pub fn read(&self, id: i64, name: &str, position: u64) -> Result<Bytes, ApiError> {
        self.with(id, |session| {
            let Some((content, size)) = session.files.get(name) else {
                return Err(ApiError::new(ErrorCode::InvalidRequest, "The snapshot has no such file."));
            };
            let from = position.min(*size);
            let to = position.saturating_add(CHUNK_BYTES).min(*size);

            match content {
                Content::Memory(bytes) => Ok(bytes.slice(from as usize..to as usize)),
                Content::File(path) => {
                    let mut chunk = vec![0; (to - from) as usize];
                    File::open(path).and_then(|file| file.read_exact_at(&mut chunk, from)).map_err(storage_error)?;
                    Ok(chunk.into())
                }
            }
        })?
    }

    pub fn end(&self, id: i64) {
        self.session.lock().take_if(|session| session.id == id);
    }

    pub fn end_if_idle(&self) {
        if let Some(mut current) = self.session.try_lock() {
            current.take_if(|session| session.last_used.elapsed() > IDLE_TIMEOUT);
        }
    }

    fn with<T>(&self, id: i64, act: impl FnOnce(&mut Session) -> T) -> Result<T, ApiError> {
        let mut current = self.session.lock();
        let session = current.as_mut().filter(|session| session.id == id).ok_or_else(|| {
            ApiError::new(
                ErrorCode::BrokerNotAvailable,
                "The snapshot has expired, or the broker restarted. Start again.",
            )
        })?;
        session.last_used = Instant::now();
        Ok(act(session))
    }
}

/// Uses a thread, so that the pause also ends while the runtime is overloaded or shutting down.
fn resume_after(
    limit: Duration,
    replicas: &Arc<ReplicaManager>,
    id: i64,
    on_expiry: impl FnOnce() + Send + 'static,
) -> Result<(), ApiError> {
    let paused = Arc::downgrade(replicas);
    let spawned = std::thread::Builder::new().name("backup-pause".to_owned()).spawn(move || {
        std::thread::sleep(limit);
        let has_resumed = match paused.upgrade() {
            Some(replicas) => replicas.resume_commits(id).is_ok(),
            None => false,
        };
        if has_resumed {
            on_expiry();
        }
    });

    spawned.map(drop).map_err(|error| {
        drop(replicas.resume_commits(id));
        ApiError::new(ErrorCode::UnknownServerError, format!("Failed to start a thread: {error}"))
    })
}

/// In parallel, because commits wait.
fn snapshot_dirs(dirs: &[Arc<LogDir>]) -> Result<Vec<Snapshot>, StoreError> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = dirs.iter().map(|dir| scope.spawn(move || snapshot_dir(dir))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap_or(Err(StoreError::Closed))).collect()
    })
}

fn snapshot_dir(dir: &LogDir) -> Result<Snapshot, StoreError> {
    dir.store()?.files().ok_or(StoreError::Closed)?.snapshot()
}

fn list(path: &Path, name: String, files: &mut Files) -> io::Result<()> {
    let metadata = path.metadata()?;
    if metadata.is_file() {
        files.insert(name, (Content::File(path.to_owned()), metadata.len()));
        return Ok(());
    }
    for entry in std::fs::read_dir(path)? {
        let entry = entry?;
        list(&entry.path(), format!("{name}/{}", entry.file_name().display()), files)?;
    }
    Ok(())
}
