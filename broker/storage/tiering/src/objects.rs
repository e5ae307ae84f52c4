//! Reads parts of objects, verifies them, and caches the pages.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use millrace_metadata::tiering::Location;
use parking_lot::Mutex;

use crate::bucket::Bucket;
use crate::error::TieringError;
use crate::format::{Block, Page, locate, object_name};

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
        let name = object_name(location.object);
        let start = u64::from(location.offset);
        let Some(bytes) = self.bucket.get_object(&name, Some(start..start + u64::from(location.len))).await? else {
            return Err(TieringError::Missing(name));
        };

        let is_intact = locate(location.object, location.offset as usize, &bytes) == location;
        if !is_intact {
            return Err(TieringError::Damaged(name));
        }
        decode(bytes).ok_or(TieringError::Damaged(name))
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
