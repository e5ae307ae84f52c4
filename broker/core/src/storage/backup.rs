//! The snapshot that `millrace backup create` copies from this broker.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use millrace_metadata::{ApiError, ErrorCode, Image};
use millrace_replica::ReplicaManager;
use millrace_store::Snapshot;
use parking_lot::Mutex;

use super::layout::{IDENTITY, STORE};
use super::partition_list;

const CHUNK_BYTES: u64 = 1 << 20;
/// A snapshot keeps deleted files on the disk, so an abandoned one is released.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// File names with their sizes in bytes.
pub type Listing = Vec<(String, u64)>;

enum Content {
    File(PathBuf),
    Memory(Bytes),
}

struct Session {
    id: i64,
    /// Only these can be read, so a client never chooses a path.
    files: BTreeMap<String, (Content, u64)>,
    last_used: Instant,
    _snapshots: Vec<Snapshot>,
}

/// One backup at a time. All methods block on the disk.
#[derive(Default)]
pub struct Backups(Mutex<Option<Session>>);

fn storage_error(error: impl std::fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::KafkaStorageError, error.to_string())
}

impl Backups {
    pub fn begin(&self, replicas: &ReplicaManager, image: &Image) -> Result<(i64, Listing), ApiError> {
        let mut current = self.0.lock();
        if current.is_some() {
            let why = format!("Another backup is running. An abandoned one ends after {} s.", IDLE_TIMEOUT.as_secs());
            return Err(ApiError::new(ErrorCode::InvalidRequest, why));
        }
        let (mut files, mut snapshots) = (BTreeMap::new(), Vec::new());
        for (number, dir) in replicas.dirs().iter().enumerate() {
            let store = dir.store().map_err(storage_error)?.files().ok_or(ErrorCode::KafkaStorageError)?;
            let snapshot = store.snapshot().map_err(storage_error)?;
            list(&dir.path().join(IDENTITY), format!("{number}/{IDENTITY}"), &mut files).map_err(storage_error)?;
            list(snapshot.path(), format!("{number}/{STORE}"), &mut files).map_err(storage_error)?;
            let names = partition_list::encode(partition_list::of_dir(replicas, image, dir)).map_err(storage_error)?;
            let (name, size) = (format!("{number}/{STORE}/{}", partition_list::FILE), names.len() as u64);
            files.insert(name, (Content::Memory(names.into()), size));
            snapshots.push(snapshot);
        }
        let (id, listing) = (rand::random(), files.iter().map(|(name, (_, size))| (name.clone(), *size)).collect());
        *current = Some(Session { id, files, last_used: Instant::now(), _snapshots: snapshots });
        Ok((id, listing))
    }

    pub fn add(&self, id: i64, name: &str, bytes: Bytes) -> Result<Listing, ApiError> {
        let size = bytes.len() as u64;
        self.with(id, |session| session.files.insert(name.to_owned(), (Content::Memory(bytes), size)))?;
        Ok(vec![(name.to_owned(), size)])
    }

    pub fn read(&self, id: i64, name: &str, position: u64) -> Result<Bytes, ApiError> {
        self.with(id, |session| {
            let unknown = || ApiError::new(ErrorCode::InvalidRequest, "The snapshot has no such file.");
            let (content, size) = session.files.get(name).ok_or_else(unknown)?;
            let (from, to) = (position.min(*size), position.saturating_add(CHUNK_BYTES).min(*size));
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
        self.0.lock().take_if(|session| session.id == id);
    }

    pub fn end_if_idle(&self) {
        if let Some(mut current) = self.0.try_lock() {
            current.take_if(|session| session.last_used.elapsed() > IDLE_TIMEOUT);
        }
    }

    fn with<T>(&self, id: i64, act: impl FnOnce(&mut Session) -> T) -> Result<T, ApiError> {
        let mut current = self.0.lock();
        let session = current.as_mut().filter(|session| session.id == id).ok_or_else(|| {
            ApiError::new(ErrorCode::InvalidRequest, "The snapshot has expired, or the broker restarted. Start again.")
        })?;
        session.last_used = Instant::now();
        Ok(act(session))
    }
}

fn list(path: &Path, name: String, files: &mut BTreeMap<String, (Content, u64)>) -> io::Result<()> {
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
