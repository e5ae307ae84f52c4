//! A stream's topic: encrypted chunks in one partition, and index entries in the other.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use millrace_aws::Error;
use millrace_client::leader::{Fetched, Read};
use millrace_frontend::cluster::{Cluster, ClusterError, Route};
use millrace_metadata::ErrorCode;
use millrace_records::BatchBuilder;
use millrace_security::encryption::Cipher;
use tokio::time::timeout;

use crate::index::Entry;
use crate::stream::{View, not_found};
use crate::time_ranges::TimeRanges;

pub const PARTITIONS: i32 = 2;
const MEDIA_PARTITION: i32 = 0;
pub const INDEX_PARTITION: i32 = 1;
/// The plaintext of one record. The first chunk holds the whole header.
pub const CHUNK_BYTES: usize = 256 << 10;
/// About 400 entries.
const PAGE_BYTES: usize = 128 << 10;
/// How long a tiered stream's last entry may take. An outage of the bucket must not stop uploads.
const LAST_ENTRY_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub struct Storage {
    pub view: Arc<View>,
    pub cluster: Cluster,
    pub time_ranges: Arc<TimeRanges>,
}

/// Consecutive entries, without those that have expired.
pub struct Page {
    pub entries: Vec<Entry>,
    pub next_offset: i64,
    pub is_last: bool,
}

/// Binds a chunk to its place, so that it cannot be substituted for another.
fn chunk_context(entry: &Entry, index: usize) -> String {
    format!("chunk {} {index}", entry.number)
}

impl Storage {
    /// Repeats `request` across leader changes. It must be idempotent.
    async fn request<T, F>(&self, partition: i32, request: impl Fn(Route) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, ClusterError>>,
    {
        let id = self.view.topic.id;
        let request = &request;
        let attempt = |image: Arc<millrace_metadata::Image>| async move {
            let topic = image.topic_by_id(&id).ok_or(ClusterError::Rejected(ErrorCode::UnknownTopicId.into()))?;
            request(self.cluster.route(topic, partition)).await.map_err(|error| match error {
                ClusterError::Indeterminate(why) => ClusterError::Retriable(why),
                error => error,
            })
        };
        let result = self.cluster.retry(attempt).await;
        result.map_err(|error| self.check_exists().err().unwrap_or_else(|| error.into()))
    }

    /// Fails once the stream is deleted, even if another has taken its name.
    pub fn check_exists(&self) -> Result<(), Error> {
        self.cluster.image().topic_by_id(&self.view.topic.id).map(drop).ok_or_else(|| not_found(&self.view.name))
    }

    /// Stores the entry's next chunk. A retry may leave a copy that no entry refers to.
    pub async fn append_chunk(&self, cipher: &Cipher, entry: &mut Entry, data: &[u8]) -> Result<(), Error> {
        let value = cipher.encrypt(&chunk_context(entry, entry.chunks.len()), data)?;
        let timestamp = entry.server_ms();
        let offset = self.append(MEDIA_PARTITION, timestamp, &value, None).await?;
        entry.chunks.push(offset);
        entry.bytes += data.len();
        Ok(())
    }

    /// Makes a fragment visible. The leader drops a retry by its producer id and sequence number (KIP-98).
    pub async fn commit(&self, entry: &Entry, producer_id: i64, sequence: i32) -> Result<(), Error> {
        let value = serde_json::to_vec(entry).map_err(|error| Error::internal(error.to_string()))?;
        self.append(INDEX_PARTITION, entry.server_ms(), &value, Some((producer_id, sequence))).await.map(drop)
    }

    async fn append(
        &self,
        partition: i32,
        timestamp: i64,
        value: &[u8],
        producer: Option<(i64, i32)>,
    ) -> Result<i64, Error> {
        self.request(partition, |route| async move {
            let capacity = millrace_records::HEADER_LEN + millrace_records::MAX_RECORD_OVERHEAD + value.len();
            let mut batch = BatchBuilder::with_capacity(capacity);
            if let Some((id, sequence)) = producer {
                batch = batch.producer(id, 0, sequence);
            }
            batch.append(timestamp, None, Some(value));
            route.append(batch.finish()).await
        })
        .await
    }

    /// The plaintext of the entry's chunk `index`.
    pub async fn chunk(&self, cipher: &Cipher, entry: &Entry, index: usize) -> Result<Bytes, Error> {
        let damaged = || Error::internal(format!("Fragment {} is damaged, and cannot be decrypted.", entry.number));
        let expired = || Error::not_found(format!("Fragment {} has expired.", entry.number)).with_status(404);

        let offset = *entry.chunks.get(index).ok_or_else(damaged)?;
        let value = self.ciphertext(offset).await?.ok_or_else(expired)?;
        cipher.decrypt(&chunk_context(entry, index), &value).map(Bytes::from).ok_or_else(damaged)
    }

    /// Whether a restore has brought back the entry without all its chunks. The partitions are uploaded separately.
    pub async fn is_lost(&self, cipher: &Cipher, entry: &Entry) -> Result<bool, Error> {
        let claim = self.cluster.image().tiering().claim();
        let is_restored = claim.is_some_and(|claim| claim.is_rolled_back || claim.generation.incarnation > 0);
        let Some(offset) = entry.chunks.last().filter(|_| is_restored) else { return Ok(false) };

        // A later upload may have taken the offset.
        let context = chunk_context(entry, entry.chunks.len() - 1);
        Ok(self.ciphertext(*offset).await?.is_none_or(|value| cipher.decrypt(&context, &value).is_none()))
    }

    /// `None` if the media partition no longer has the offset.
    async fn ciphertext(&self, from: i64) -> Result<Option<Bytes>, Error> {
        let read = |route: Route| async move {
            match route.read(Read { from, max_bytes: 1, wait: Duration::ZERO }).await {
                // A new leader's high watermark can lag.
                Ok(fetched) if fetched.next_offset == from && route.log_end().await? > from => {
                    Err(ClusterError::Retriable("the leader has not committed the fragment".to_owned()))
                }
                Ok(fetched) => Ok(fetched.records.into_iter().find(|record| record.offset == from)),
                Err(ClusterError::OutOfRange) => Ok(None),
                Err(error) => Err(error),
            }
        };

        Ok(self.request(MEDIA_PARTITION, read).await?.map(|record| record.value.unwrap_or_default()))
    }

    /// The entries from offset `from` on. Waits up to `wait` if there is none.
    pub async fn page(&self, from: i64, wait: Duration) -> Result<Page, Error> {
        self.read_index(Read { from, max_bytes: PAGE_BYTES, wait }).await
    }

    /// `None` if the entry has expired or does not exist yet.
    pub async fn entry(&self, offset: i64) -> Result<Option<Entry>, Error> {
        let page = self.read_index(Read { from: offset.max(0), max_bytes: 1, wait: Duration::ZERO }).await?;
        Ok(page.entries.into_iter().find(|entry| entry.offset == offset))
    }

    async fn read_index(&self, read: Read) -> Result<Page, Error> {
        let fetch = |route: Route| async move {
            match route.read_retained(read).await? {
                Some(fetched) => Ok(fetched),
                None => route.end().await.map(Fetched::at_end),
            }
        };

        let Fetched { records, next_offset, end_offset, .. } = self.request(INDEX_PARTITION, fetch).await?;
        let horizon_ms = self.view.horizon_ms();
        let mut entries = Vec::new();
        for record in records.into_iter().filter(|record| record.timestamp >= horizon_ms) {
            let entry = serde_json::from_slice(&record.value.unwrap_or_default());
            let entry =
                entry.map_err(|error| Error::internal(format!("Index entry {} is invalid: {error}", record.offset)))?;
            entries.push(Entry { offset: record.offset, ..entry });
        }
        Ok(Page { entries, next_offset, is_last: next_offset >= end_offset })
    }

    /// The offset after the last entry.
    pub async fn end(&self) -> Result<i64, Error> {
        self.request(INDEX_PARTITION, |route| async move { route.end().await }).await
    }

    /// The entry before `end`, for uploads and live readers. `None` also if the bucket does not return it promptly.
    pub async fn last_entry(&self, end: i64) -> Result<Option<Entry>, Error> {
        if !self.is_tiered() {
            return self.entry(end - 1).await;
        }
        timeout(LAST_ENTRY_TIMEOUT, self.entry(end - 1)).await.unwrap_or(Ok(None))
    }

    /// The entry that a new upload follows on the timeline.
    pub async fn predecessor(&self) -> Result<Option<Entry>, Error> {
        let end = self.end().await?;
        // No entry has more discontinuities than predecessors, so playlists show one here.
        let unknown = (end > 0 && self.is_tiered()).then(|| Entry { discontinuities: end, ..Entry::default() });
        Ok(self.last_entry(end).await?.or(unknown))
    }

    fn is_tiered(&self) -> bool {
        self.cluster.image().is_tiered(&self.view.topic.name)
    }

    /// The offset of the first retained entry with this server timestamp or a later one, or else the end.
    pub async fn offset_at(&self, server_ms: i64) -> Result<i64, Error> {
        // Read first, so that an entry that is committed in between is not skipped.
        let end = self.end().await?;
        let server_ms = server_ms.max(self.view.horizon_ms());
        Ok(self.request(INDEX_PARTITION, |route| async move { route.offset_at(server_ms).await }).await?.unwrap_or(end))
    }
}
