//! Holds all token buckets, so that connections share them and usage survives a reconnect. It is consulted only for a
//! new connection, a changed client id or a quota update.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use millrace_metadata::quota::QuotaKey;
use parking_lot::Mutex;

use super::token_bucket::{Bucket, Limit};

/// Above this limit, new entities share one overflow bucket per quota key.
const MAX_BUCKETS: usize = 100_000;
/// Eviction starts at this many buckets.
const EVICTION_THRESHOLD: usize = 1_024;
/// Minimum time between eviction scans.
const EVICTION_INTERVAL_MS: i64 = 1_000;

/// Quota key, user or IP address, and client id.
pub type Owner<'a> = (QuotaKey, Option<&'a str>, Option<&'a str>);

pub type SharedBucket = Arc<Mutex<Bucket>>;

#[derive(Debug, Default)]
pub struct BucketRegistry {
    /// Clients control the length of names, so only a randomly keyed hash is stored.
    hasher: RandomState,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    buckets: HashMap<u64, SharedBucket>,
    /// The bucket count that triggers the next eviction scan.
    evict_at: usize,
    last_eviction_ms: i64,
}

impl BucketRegistry {
    /// Returns the owner's bucket, creating it at level `start` if necessary.
    pub fn bucket(&self, owner: Owner<'_>, limit: Limit, start: f64, now_ms: i64) -> SharedBucket {
        let id = self.hasher.hash_one(owner);
        let mut state = self.state.lock();
        if let Some(bucket) = state.buckets.get(&id) {
            return bucket.clone();
        }
        state.evict_idle(now_ms);
        let id = if state.buckets.len() < MAX_BUCKETS { id } else { self.hasher.hash_one(owner.0) };
        let new = || Arc::new(Mutex::new(Bucket::new(limit, start, now_ms)));
        state.buckets.entry(id).or_insert_with(new).clone()
    }

    #[cfg(test)]
    pub fn len(&self) -> usize {
        self.state.lock().buckets.len()
    }
}

impl State {
    /// Evicts full buckets that no connection references.
    fn evict_idle(&mut self, now_ms: i64) {
        if self.buckets.len() < self.evict_at.max(EVICTION_THRESHOLD)
            || now_ms - self.last_eviction_ms < EVICTION_INTERVAL_MS
        {
            return;
        }
        self.last_eviction_ms = now_ms;
        self.buckets.retain(|_, bucket| Arc::strong_count(bucket) > 1 || !bucket.lock().is_full(now_ms));
        self.evict_at = (self.buckets.len() * 2).min(MAX_BUCKETS);
    }
}
