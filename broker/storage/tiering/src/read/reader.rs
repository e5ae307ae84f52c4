//! Serves fetches from the caches, and loads what they lack in tasks that outlive the fetch.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::future::BoxFuture;
use millrace_log::{PartitionKey, TimestampOffset};
use millrace_metadata::tiering::RemoteHead;
use millrace_replica::{RemoteBatches, RemoteError, RemoteLog, RemoteRead, TimeQuery};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::block_cache::BlockCache;
use super::select::Selection;
use super::time_lookup::find_by_time;
use crate::cursor::Cursor;
use crate::error::TieringError;
use crate::format::BLOCK;
use crate::objects::Objects;
use crate::status::{Activity, Status};

/// The blocks that are read ahead of a consumer double with each block that it reads, up to this number.
const MAX_WINDOW: usize = 32;
/// Positions that are being loaded. A fetch of any other returns nothing, and its client asks again.
const MAX_LOADS: usize = 4_096;
/// The loads that open pages at a time, and likewise those that read ahead.
const ACTIVE_LOADS: usize = 64;
/// How long fetches get the error of a failed load before the next attempt.
const FAILURE_HOLD: Duration = Duration::from_secs(1);
/// Each lookup by time holds one block.
const CONCURRENT_LOOKUPS: usize = 8;

type Position = (PartitionKey, i64);

#[derive(Clone)]
pub struct Reader(Arc<Inner>);

struct Inner {
    objects: Objects,
    lookup_objects: Objects,
    blocks: Arc<BlockCache>,
    status: Arc<Status>,
    runtime: Handle,
    /// The positions that are being loaded, or whose load has just failed.
    loads: Mutex<BTreeMap<Position, Option<RemoteError>>>,
    /// The ends of the blocks behind which pages are being opened.
    reading_ahead: Mutex<BTreeSet<Position>>,
    active_loads: Semaphore,
    active_read_aheads: Semaphore,
    lookups: Semaphore,
}

impl Reader {
    /// Its tasks run on the current runtime.
    pub fn new(objects: Objects, cache_bytes: usize, status: Arc<Status>) -> Reader {
        Reader::with_lookups(objects.clone(), objects, cache_bytes, status)
    }

    /// Lookups by time read `lookup_objects`, so that a rate limit of `objects` does not delay them.
    pub fn with_lookups(objects: Objects, lookup_objects: Objects, cache_bytes: usize, status: Arc<Status>) -> Reader {
        Reader(Arc::new(Inner {
            blocks: BlockCache::new(objects.clone(), cache_bytes),
            objects,
            lookup_objects,
            status,
            runtime: Handle::current(),
            loads: Mutex::default(),
            reading_ahead: Mutex::default(),
            active_loads: Semaphore::new(ACTIVE_LOADS),
            active_read_aheads: Semaphore::new(ACTIVE_LOADS),
            lookups: Semaphore::new(CONCURRENT_LOOKUPS),
        }))
    }

    pub fn cached_bytes(&self) -> usize {
        self.0.blocks.bytes()
    }

    /// `None` if the caches lack the first block.
    fn read_cached(&self, read: &RemoteRead) -> Option<RemoteBatches> {
        let Inner { objects, blocks, .. } = &*self.0;
        let mut cursor = Cursor::new(&objects.pages.get(read.head.root?)?.entries);
        let mut selection = Selection::new(read.spec);
        // The end of the last block that was read, and its window.
        let mut last_block = None;

        while !selection.is_complete()
            && let Some(entry) = cursor.next_entry(selection.next)
        {
            if entry.level != BLOCK {
                let Some(page) = objects.pages.get(entry.location) else { break };
                cursor.push(&page.entries);
                continue;
            }

            let Some((block, window)) = blocks.get(entry.location, min_window(read)) else { break };
            last_block = Some((entry.end, window));
            if !selection.add(&block) {
                break;
            }
            blocks.finish(entry.location);
        }

        let (end, window) = last_block?;
        if min_window(read) > 0 {
            self.read_ahead(read, end, window);
        }
        Some(selection.found)
    }

    fn read_ahead(&self, read: &RemoteRead, from: i64, window: usize) {
        let position = (read.partition, from);
        if from >= read.head.end || !self.0.reading_ahead.lock().insert(position) {
            return;
        }

        let inner = self.0.clone();
        let head = read.head.clone();
        self.0.runtime.spawn(async move {
            // The fetch that needs a block reports its error.
            let _ = inner.load_ahead(&head, from, window).await;
            inner.reading_ahead.lock().remove(&position);
        });
    }
}

/// A lag query reads one batch, and nothing ahead of it.
fn min_window(read: &RemoteRead) -> usize {
    usize::from(read.spec.max_bytes > 0)
}

impl Inner {
    async fn load_ahead(&self, head: &RemoteHead, from: i64, window: usize) -> Result<(), TieringError> {
        let _permit = self.active_read_aheads.acquire().await;
        let mut cursor = Cursor::at_root(&self.objects, head.root).await?;
        for _ in 0..window {
            let Some(entry) = cursor.next_block(&self.objects, from).await? else { break };
            if !self.blocks.load_ahead(entry.location, (window * 2).min(MAX_WINDOW)) {
                break;
            }
        }
        Ok(())
    }

    /// Loads the first block of the read, and the pages that lead to it. False if the cache had no room in time.
    async fn load(&self, read: &RemoteRead) -> Result<bool, TieringError> {
        let permit = self.active_loads.acquire().await;
        let mut cursor = Cursor::at_root(&self.objects, read.head.root).await?;
        let entry = cursor.next_block(&self.objects, read.spec.from).await?.ok_or(TieringError::Interrupted)?;
        drop(permit);

        let Ok(mut load) = self.blocks.load(read.partition, entry.location, min_window(read)).await else {
            return Ok(false);
        };
        let outcome = load.wait_for(Option::is_some).await.map_err(|_| TieringError::Interrupted)?;
        outcome.clone().unwrap_or(Ok(())).map(|()| true)
    }

    async fn load_and_wake(self: Arc<Self>, read: RemoteRead) {
        let position = (read.partition, read.spec.from);
        let result = self.load(&read).await;
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64;
        if !matches!(result, Ok(false)) {
            self.status.record(Activity::Read(read.partition), &result, now_ms);
        }

        if let Err(error) = result {
            self.loads.lock().insert(position, Some(error.into()));
            read.wake_fetches();
            tokio::time::sleep(FAILURE_HOLD).await;
        }
        self.loads.lock().remove(&position);
        read.wake_fetches();
    }
}

impl RemoteLog for Reader {
    fn read(&self, read: RemoteRead) -> Option<Result<RemoteBatches, RemoteError>> {
        self.0.blocks.record_read();
        if let Some(batches) = self.read_cached(&read) {
            return Some(Ok(batches));
        }

        let position = (read.partition, read.spec.from);
        let mut loads = self.0.loads.lock();
        if let Some(failure) = loads.get(&position) {
            return failure.clone().map(Err);
        }
        if loads.len() < MAX_LOADS {
            loads.insert(position, None);
            self.0.runtime.spawn(self.0.clone().load_and_wake(read));
        }
        None
    }

    fn find(
        &self,
        head: Arc<RemoteHead>,
        offsets: Range<i64>,
        query: TimeQuery,
    ) -> BoxFuture<'static, Result<Option<TimestampOffset>, RemoteError>> {
        let inner = self.0.clone();
        Box::pin(async move {
            let _permit = inner.lookups.acquire().await;
            Ok(find_by_time(&inner.lookup_objects, head.root, offsets, query).await?)
        })
    }
}
