//! Counts the requests to the bucket, and applies `remote.log.manager.*.max.bytes.per.second`.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use millrace_config::LiveConfig;
use millrace_tiering::bucket::{Bucket, BucketError};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The requests of one direction since the start. A request counts once, whatever its retries.
#[derive(Debug, Default)]
pub struct Traffic {
    pub requests: AtomicU64,
    pub errors: AtomicU64,
    pub bytes: AtomicU64,
    /// When the rate allows the next request.
    next: Mutex<Option<Instant>>,
}

impl Traffic {
    async fn pace(&self, bytes: u64, rate: Option<u64>) {
        let Some(rate) = rate else { return };
        let now = Instant::now();
        let due = {
            let mut next = self.next.lock();
            let due = next.map_or(now, |next| next.max(now));
            *next = Some(due + Duration::from_secs_f64(bytes as f64 / rate.max(1) as f64));
            due
        };
        tokio::time::sleep_until(due).await;
    }

    fn count<T>(&self, result: &Result<T, BucketError>, bytes: usize) {
        self.requests.fetch_add(1, Ordering::Relaxed);
        match result {
            Ok(_) => self.bytes.fetch_add(bytes as u64, Ordering::Relaxed),
            Err(_) => self.errors.fetch_add(1, Ordering::Relaxed),
        };
    }
}

pub struct MeteredBucket {
    pub inner: Arc<dyn Bucket>,
    pub config: Arc<LiveConfig>,
    pub puts: Arc<Traffic>,
    pub gets: Arc<Traffic>,
    /// Its reads are for consumers. The rate does not delay the others, which uploads and new replicas wait for.
    pub serves_consumers: bool,
}

impl Bucket for MeteredBucket {
    fn put<'a>(&'a self, name: &'a str, parts: Vec<Bytes>) -> BoxFuture<'a, Result<(), BucketError>> {
        Box::pin(async move {
            let bytes: usize = parts.iter().map(Bytes::len).sum();
            self.puts.pace(bytes as u64, self.config.current().tiering.upload_rate).await;

            let result = self.inner.put(name, parts).await;
            self.puts.count(&result, bytes);
            result
        })
    }

    fn create<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<bool, BucketError>> {
        Box::pin(async move {
            let len = bytes.len();
            let result = self.inner.create(name, bytes).await;
            self.puts.count(&result, len);
            result
        })
    }

    fn get<'a>(
        &'a self,
        name: &'a str,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'a, Result<Option<Bytes>, BucketError>> {
        Box::pin(async move {
            let rate = self.config.current().tiering.download_rate.filter(|_| self.serves_consumers);
            self.gets.pace(range.as_ref().map_or(0, |range| range.end - range.start), rate).await;

            let result = self.inner.get(name, range).await;
            self.gets.count(&result, result.iter().flatten().map(Bytes::len).sum());
            result
        })
    }

    fn list<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<String, BucketError>> {
        self.inner.list(folder)
    }

    fn delete(&self, names: Vec<String>) -> BoxFuture<'_, Result<(), BucketError>> {
        self.inner.delete(names)
    }

    fn remove_interrupted<'a>(&'a self, folder: &'a str, before_ms: i64) -> BoxFuture<'a, Result<(), BucketError>> {
        self.inner.remove_interrupted(folder, before_ms)
    }
}
