//! Former methods.

use crate::memory::MemoryKv;

#[doc(hidden)]
impl MemoryKv {
    /// While `failing`, every write returns [`crate::StoreError::Poisoned`].
    pub fn fail_writes(&self, failing: bool) {
        self.inner.lock().failing = failing;
    }
}
