//! The service's state on one broker.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use millrace_aws::Error;
use millrace_aws::cluster::Cluster;
use parking_lot::RwLock;
use serde::Serialize;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::cipher::Cipher;
use crate::decoder::Decoder;
use crate::index::Entry;
use crate::keys::MasterKeys;
use crate::storage::Storage;
use crate::stream::{View, acl_topic};
use crate::time_ranges::TimeRanges;

/// A broker allows one media connection for this much of `memory.limit`. A connection holds one chunk and its copies.
const BYTES_PER_CONNECTION: usize = 1 << 20;
/// Whole fragments, for MP4 and images, may use `memory.limit` divided by this.
const FRAGMENT_MEMORY_DIVISOR: usize = 4;
/// Fragments above this size share three quarters of that memory.
const LARGE_FRAGMENT_BYTES: usize = 4 << 20;
const MEMORY_TIMEOUT: Duration = Duration::from_secs(15);

/// A response body that is produced as it is read.
pub type Media = BoxStream<'static, Result<Bytes, Error>>;

pub struct Settings {
    /// `aws.video.endpoint`.
    pub endpoint: Option<String>,
    pub ffmpeg: PathBuf,
    pub key_file: Option<PathBuf>,
    /// `memory.limit` in bytes.
    pub memory_limit: usize,
}

pub struct Video {
    pub(crate) cluster: Cluster,
    pub(crate) settings: Settings,
    pub(crate) keys: RwLock<MasterKeys>,
    pub(crate) decoder: Decoder,
    /// Cancelled when the broker shuts down.
    pub(crate) stop: CancellationToken,
    time_ranges: Arc<TimeRanges>,
    connections: Arc<Semaphore>,
    fragment_memory: Budget,
    /// A large fragment waits here first, so that it does not delay small ones in the queue of `fragment_memory`.
    large_fragment_memory: Budget,
}

#[derive(Debug, Clone, Serialize)]
pub struct StreamSummary {
    pub name: String,
    pub created_ms: i64,
    /// 0 keeps five minutes.
    pub retention_hours: i64,
    pub device_name: Option<String>,
    pub media_type: Option<String>,
    pub master_key_id: Option<String>,
    /// The topic name that ACLs apply to.
    pub acl_topic: String,
    /// The last part of the ARN that policies apply to.
    pub resource: String,
}

/// A stream whose data key is available.
#[derive(Clone)]
pub(crate) struct OpenStream {
    pub storage: Storage,
    pub cipher: Arc<Cipher>,
}

struct Budget {
    free: Arc<Semaphore>,
    total_bytes: usize,
}

impl Budget {
    fn new(total_bytes: usize) -> Budget {
        Budget { free: Arc::new(Semaphore::new(total_bytes)), total_bytes }
    }

    /// A request for more than the budget gets all of it.
    async fn reserve(&self, bytes: usize) -> Result<OwnedSemaphorePermit, Error> {
        let permit =
            self.free.clone().acquire_many_owned(u32::try_from(bytes.min(self.total_bytes)).unwrap_or(u32::MAX));
        timeout(MEMORY_TIMEOUT, permit).await.ok().and_then(Result::ok).ok_or_else(|| {
            Error::new(
                "ClientLimitExceededException",
                "Other requests hold the memory for fragments; retry, or raise memory.limit.",
            )
        })
    }
}

/// Returns its memory once the last slice of it is dropped.
struct Reserved(Vec<u8>, #[expect(dead_code, reason = "held until dropped")] [OwnedSemaphorePermit; 2]);

impl AsRef<[u8]> for Reserved {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Video {
    /// # Errors
    /// The key file cannot be used.
    pub fn new(cluster: Cluster, settings: Settings, stop: CancellationToken) -> Result<Arc<Video>, String> {
        Ok(Arc::new(Video {
            keys: RwLock::new(settings.key_file.as_deref().map(MasterKeys::load).transpose()?.unwrap_or_default()),
            decoder: Decoder::new(settings.ffmpeg.clone()),
            time_ranges: Arc::default(),
            connections: Arc::new(Semaphore::new(settings.memory_limit / BYTES_PER_CONNECTION)),
            fragment_memory: Budget::new(settings.memory_limit / FRAGMENT_MEMORY_DIVISOR),
            large_fragment_memory: Budget::new(settings.memory_limit / FRAGMENT_MEMORY_DIVISOR / 4 * 3),
            cluster,
            settings,
            stop,
        }))
    }

    /// All streams, sorted by name. The caller must authorize its user.
    pub fn streams(&self) -> Vec<StreamSummary> {
        let image = self.cluster.image();
        let summary = |view: View| StreamSummary {
            retention_hours: view.retention_hours(),
            acl_topic: acl_topic(&view.name),
            resource: view.resource(),
            name: view.name,
            created_ms: view.stream.created_ms,
            device_name: view.stream.device_name,
            media_type: view.stream.media_type,
            master_key_id: view.stream.data_key.master_key_id,
        };
        View::names(&image).filter_map(|name| View::find(&image, name).ok()).map(summary).collect()
    }

    pub(crate) fn storage(&self, view: View) -> Storage {
        Storage { view: Arc::new(view), cluster: self.cluster.clone(), time_ranges: self.time_ranges.clone() }
    }

    pub(crate) fn open(&self, view: View) -> Result<OpenStream, Error> {
        let key = self.keys.read().unwrap_key(&view.name, &view.stream.data_key)?;
        let cipher = Cipher::new(&key).ok_or_else(|| Error::internal("The stream's data key has the wrong length."))?;
        Ok(OpenStream { storage: self.storage(view), cipher: Arc::new(cipher) })
    }

    /// Admits a request that transfers media, until the permit is dropped.
    pub(crate) fn connect(&self) -> Result<OwnedSemaphorePermit, Error> {
        self.connections.clone().try_acquire_owned().map_err(|_| {
            let limit = self.settings.memory_limit / BYTES_PER_CONNECTION;
            let why = format!("This broker has {limit} media connections; use another broker, or raise memory.limit.");
            Error::new("ConnectionLimitExceededException", why)
        })
    }

    /// Reads a whole fragment. A task must drop one fragment before it loads the next.
    pub(crate) async fn load(&self, stream: &OpenStream, entry: &Entry) -> Result<Bytes, Error> {
        let large_bytes = if entry.bytes > LARGE_FRAGMENT_BYTES { entry.bytes } else { 0 };
        let permits =
            [self.large_fragment_memory.reserve(large_bytes).await?, self.fragment_memory.reserve(entry.bytes).await?];
        let mut data = Vec::with_capacity(entry.bytes);
        for index in 0..entry.chunks.len() {
            data.extend_from_slice(&stream.chunk(entry, index).await?);
        }
        Ok(Bytes::from_owner(Reserved(data, permits)))
    }
}

impl OpenStream {
    pub async fn chunk(&self, entry: &Entry, index: usize) -> Result<Bytes, Error> {
        self.storage.chunk(&self.cipher, entry, index).await
    }
}
