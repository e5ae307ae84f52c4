//! Parts of a frame that are read just before they are sent.

use bytes::Bytes;

/// Bytes whose size is known in advance. Both reads return exactly [`DeferredBytes::size`] bytes.
pub trait DeferredBytes: std::fmt::Debug + Send + Sync + std::panic::RefUnwindSafe {
    fn size(&self) -> usize;
    /// The memory that it takes until it is read, in bytes.
    fn memory(&self) -> usize;
    /// Never blocks. On `None`, use [`DeferredBytes::read`].
    fn read_cached(&self) -> Option<Vec<Bytes>>;
    /// May block. After an error the frame cannot be completed.
    fn read(&self) -> std::io::Result<Vec<Bytes>>;
}

pub type Deferred = std::sync::Arc<dyn DeferredBytes>;
