//! A store that closes on request. Waiting for its last reference is not enough: each gRPC connection holds one until
//! the peer closes it, and openraft does not join its replication and snapshot tasks.

use std::sync::Arc;

use millrace_kv::{Kv, KvBatch, StoreError};
use parking_lot::RwLock;

pub struct ClosableKv(RwLock<Option<Arc<dyn Kv>>>);

impl ClosableKv {
    pub fn new(kv: Arc<dyn Kv>) -> Arc<ClosableKv> {
        Arc::new(ClosableKv(RwLock::new(Some(kv))))
    }

    /// Waits for calls in progress and drops the store. Later calls fail with [`StoreError::Closed`]. Blocks on the
    /// disk.
    pub fn close(&self) {
        *self.0.write() = None;
    }
}

impl Kv for ClosableKv {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.0.read().as_ref().ok_or(StoreError::Closed)?.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), StoreError> {
        self.0.read().as_ref().ok_or(StoreError::Closed)?.scan(from, to, visit)
    }

    fn write(&self, batch: KvBatch, durable: bool) -> Result<(), StoreError> {
        self.0.read().as_ref().ok_or(StoreError::Closed)?.write(batch, durable)
    }
}
