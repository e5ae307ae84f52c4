//! Counts the requests to the bucket, and applies `remote.log.manager.*.max.bytes.per.second`.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use millrace_config::LiveConfig;
use millrace_tiering::bucket::{Bucket, BucketError, RequestError};
use millrace_tiering::format::DATA_FOLDER;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// How often a waiting request looks for a changed rate.
const RATE_CHECK: Duration = Duration::from_millis(200);

/// The requests of one direction since the start. A request counts once, whatever its retries.
#[derive(Debug, Default)]
pub struct Traffic {
    pub requests: AtomicU64,
    pub errors: AtomicU64,
    pub bytes: AtomicU64,
    /// Requests wait for this lock in order.
    debt: Mutex<Debt>,
}

/// The bytes that the rate must still allow before the next request.
#[derive(Debug, Default)]
struct Debt {
    bytes: f64,
    /// When `bytes` was computed.
    at: Option<Instant>,
}

impl Debt {
    /// Reduces it by what `rate` has allowed meanwhile. Returns how long the rest takes.
    fn repay(&mut self, rate: u64) -> Duration {
        let now = Instant::now();
        let rate = rate.max(1) as f64;
        let elapsed = self.at.map_or(Duration::ZERO, |at| now - at);
        self.at = Some(now);

        self.bytes = (self.bytes - elapsed.as_secs_f64() * rate).max(0.0);
        Duration::from_secs_f64(self.bytes / rate)
    }
}

impl Traffic {
    /// `rate` gives the current limit in bytes per second.
    async fn pace(&self, bytes: u64, rate: impl Fn() -> Option<u64>) {
        if rate().is_none() {
            return;
        }

        let mut debt = self.debt.lock().await;
        while let Some(rate) = rate() {
            let wait = debt.repay(rate);
            if wait.is_zero() {
                debt.bytes = bytes as f64;
                return;
            }
            tokio::time::sleep(wait.min(RATE_CHECK)).await;
        }
        *debt = Debt::default();
    }

    fn count<T>(&self, result: &Result<T, RequestError>, bytes: usize) {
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
    fn put_object<'a>(&'a self, name: &'a str, parts: Vec<Bytes>) -> BoxFuture<'a, Result<(), RequestError>> {
        Box::pin(async move {
            let bytes: usize = parts.iter().map(Bytes::len).sum();
            // A snapshot must not wait behind a backlog.
            if name.starts_with(DATA_FOLDER) {
                self.puts.pace(bytes as u64, || self.config.current().tiering.upload_rate).await;
            }

            let result = self.inner.put_object(name, parts).await;
            self.puts.count(&result, bytes);
            result
        })
    }

    fn create_object<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<bool, RequestError>> {
        Box::pin(async move {
            let len = bytes.len();
            let result = self.inner.create_object(name, bytes).await;
            self.puts.count(&result, len);
            result
        })
    }

    fn get_object<'a>(
        &'a self,
        name: &'a str,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'a, Result<Option<Bytes>, RequestError>> {
        Box::pin(async move {
            let bytes = range.as_ref().map_or(0, |range| range.end - range.start);
            self.gets
                .pace(bytes, || self.config.current().tiering.download_rate.filter(|_| self.serves_consumers))
                .await;

            let result = self.inner.get_object(name, range).await;
            self.gets.count(&result, result.iter().flatten().map(Bytes::len).sum());
            result
        })
    }

    fn list_objects<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<String, RequestError>> {
        self.inner.list_objects(folder)
    }

    fn list_sizes<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<(String, Option<u64>), RequestError>> {
        self.inner.list_sizes(folder)
    }

    fn delete_objects(&self, names: Vec<String>) -> BoxFuture<'_, Result<(), RequestError>> {
        self.inner.delete_objects(names)
    }

    fn remove_interrupted<'a>(&'a self, folder: &'a str, before_ms: i64) -> BoxFuture<'a, Result<(), BucketError>> {
        self.inner.remove_interrupted(folder, before_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn requests_keep_the_rate_and_follow_its_change() {
        let traffic = Traffic::default();
        let start = Instant::now();
        for _ in 0..4 {
            traffic.pace(1_000, || Some(100)).await;
        }
        assert_eq!(start.elapsed().as_secs(), 30);

        // Without the change, the last 1,000 bytes would take as many seconds.
        let rate = || Some(if start.elapsed().as_secs() < 35 { 1 } else { 1_000 });
        traffic.pace(1_000, rate).await;
        assert!((35..=36).contains(&start.elapsed().as_secs()), "{:?}", start.elapsed());
    }
}
