//! The key-value interface, implemented on RocksDB and in memory.

use crate::error::StoreError;

/// Small ordered key-value store with atomic batches.
pub trait Kv: Send + Sync {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError>;
    /// Visits `[from, to)` in key order until `visit` returns false.
    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), StoreError>;
    /// Applies `batch` atomically. With `durable`, blocks until it is on disk. Batches become durable in call order.
    fn write(&self, batch: KvBatch, durable: bool) -> Result<(), StoreError>;
}

/// Changes for [`Kv::write`], applied in order.
#[derive(Debug, Default, Clone)]
pub struct KvBatch {
    pub ops: Vec<KvOp>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KvOp {
    Put(Vec<u8>, Vec<u8>),
    Delete(Vec<u8>),
    /// Deletes `[from, to)`.
    DeleteRange(Vec<u8>, Vec<u8>),
}

impl KvBatch {
    pub fn put(&mut self, key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> &mut Self {
        self.ops.push(KvOp::Put(key.into(), value.into()));
        self
    }
    pub fn delete(&mut self, key: impl Into<Vec<u8>>) -> &mut Self {
        self.ops.push(KvOp::Delete(key.into()));
        self
    }
    pub fn delete_range(&mut self, from: impl Into<Vec<u8>>, to: impl Into<Vec<u8>>) -> &mut Self {
        self.ops.push(KvOp::DeleteRange(from.into(), to.into()));
        self
    }
    pub fn is_empty(&self) -> bool {
        self.ops.is_empty()
    }
}
