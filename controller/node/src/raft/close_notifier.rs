//! Signals when the last reference to the store is dropped, which closes it.

use std::sync::Arc;

use millrace_kv::{Kv, KvBatch, StoreError};
use tokio::sync::oneshot;

/// Wraps a store so that its closing can be awaited.
pub struct CloseNotifier {
    /// `None` only during drop.
    kv: Option<Arc<dyn Kv>>,
    closed: Option<oneshot::Sender<()>>,
}

impl CloseNotifier {
    pub fn wrap(kv: Arc<dyn Kv>) -> (Arc<dyn Kv>, oneshot::Receiver<()>) {
        let (sender, closed) = oneshot::channel();
        (Arc::new(CloseNotifier { kv: Some(kv), closed: Some(sender) }), closed)
    }

    fn kv(&self) -> Result<&dyn Kv, StoreError> {
        self.kv.as_deref().ok_or(StoreError::Closed)
    }
}

impl Kv for CloseNotifier {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.kv()?.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) -> Result<(), StoreError> {
        self.kv()?.scan(from, to, visit)
    }

    fn write(&self, batch: KvBatch, durable: bool) -> Result<(), StoreError> {
        self.kv()?.write(batch, durable)
    }
}

impl Drop for CloseNotifier {
    fn drop(&mut self) {
        drop(self.kv.take());
        if let Some(closed) = self.closed.take() {
            // There is no receiver if the controller was dropped without a shutdown.
            closed.send(()).ok();
        }
    }
}
