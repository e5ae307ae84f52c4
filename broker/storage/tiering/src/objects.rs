//! Reads parts of objects, verifies them, and caches the pages.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use millrace_metadata::tiering::{Location, ObjectId};
use parking_lot::Mutex;

use crate::bucket::{Bucket, RequestError};
use crate::error::TieringError;
use crate::format::{Block, Page, byte_range, locate, object_name};

/// The memory of a cached page, beyond its stored size.
const PAGE_OVERHEAD_BYTES: usize = 256;

/// The most recently used pages. A page never changes.
pub struct PageCache {
    capacity: usize,
    inner: Mutex<CachedPages>,
}

#[derive(Default)]
struct CachedPages {
    /// Each page with the tick of its last use.
    pages: BTreeMap<Location, (Arc<Page>, u64)>,
    by_use: BTreeMap<u64, Location>,
    tick: u64,
    bytes: usize,
}

impl CachedPages {
    fn insert(&mut self, location: Location, page: Arc<Page>) {
        self.remove(location);
        self.tick += 1;
        self.pages.insert(location, (page, self.tick));
        self.by_use.insert(self.tick, location);
        self.bytes += location.len as usize + PAGE_OVERHEAD_BYTES;
    }

    fn remove(&mut self, location: Location) -> Option<Arc<Page>> {
        let (page, tick) = self.pages.remove(&location)?;
        self.by_use.remove(&tick);
        self.bytes -= location.len as usize + PAGE_OVERHEAD_BYTES;
        Some(page)
    }
}

impl PageCache {
    pub fn new(capacity: usize) -> Arc<PageCache> {
        Arc::new(PageCache { capacity, inner: Mutex::default() })
    }

    pub(crate) fn get(&self, location: Location) -> Option<Arc<Page>> {
        let mut inner = self.inner.lock();
        let page = inner.remove(location)?;
        inner.insert(location, page.clone());
        Some(page)
    }

    pub(crate) fn insert(&self, location: Location, page: Arc<Page>) {
        let mut inner = self.inner.lock();
        inner.insert(location, page);

        while inner.bytes > self.capacity
            && inner.pages.len() > 1
            && let Some(oldest) = inner.by_use.values().next().copied()
        {
            inner.remove(oldest);
        }
    }

    pub(crate) fn remove(&self, location: Location) {
        self.inner.lock().remove(location);
    }
}

#[derive(Clone)]
pub struct Objects {
    pub bucket: Arc<dyn Bucket>,
    pub pages: Arc<PageCache>,
}

impl Objects {
    /// Reads the bytes at `location`, and decodes them if they have its checksum.
    pub(crate) async fn read<T>(
        &self,
        location: Location,
        decode: impl FnOnce(Bytes) -> Option<T>,
    ) -> Result<T, TieringError> {
        decode_verified(location, self.get(location.object, byte_range(location)).await?, decode)
    }

    /// Verifies nothing. The result is shorter if the object ends within `range`.
    pub(crate) async fn get(&self, object: ObjectId, range: Range<u64>) -> Result<Bytes, TieringError> {
        let name = object_name(object);
        match self.bucket.get_object(&name, Some(range)).await {
            Err(RequestError::Denied(message)) => Err(TieringError::DeniedObject { name, message }),
            read => read?.ok_or(TieringError::Missing(name)),
        }
    }

    pub async fn block(&self, location: Location) -> Result<Block, TieringError> {
        self.read(location, Block::decode).await
    }

    pub async fn page(&self, location: Location) -> Result<Arc<Page>, TieringError> {
        if let Some(page) = self.pages.get(location) {
            return Ok(page);
        }

        let page = Arc::new(self.read(location, |bytes| Page::decode(&bytes)).await?);
        self.pages.insert(location, page.clone());
        Ok(page)
    }

    /// An empty page for a head without uploaded batches.
    pub async fn root(&self, root: Option<Location>) -> Result<Arc<Page>, TieringError> {
        match root {
            Some(location) => self.page(location).await,
            None => Ok(Arc::default()),
        }
    }
}

/// Decodes `bytes` if they have the length and the checksum of `location`.
pub(crate) fn decode_verified<T>(
    location: Location,
    bytes: Bytes,
    decode: impl FnOnce(Bytes) -> Option<T>,
) -> Result<T, TieringError> {
    let intact = Some(bytes).filter(|bytes| locate(location.object, location.offset as usize, bytes) == location);
    intact.and_then(decode).ok_or_else(|| TieringError::Damaged(object_name(location.object)))
}
