//! The blocks that consumers are reading or are about to read, in bounded memory.
//!
//! A block that nobody has read to its end is protected for a while. Otherwise many readers would evict each other's
//! blocks before their first use.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_metadata::tiering::Location;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use crate::error::TieringError;
use crate::format::Block;
use crate::objects::Objects;

/// A smaller block counts as this large, which bounds the number of blocks.
const MIN_BLOCK_BYTES: usize = 16 << 10;
/// Each takes a connection.
const CONCURRENT_GETS: usize = 64;
/// The share of the cache that unfinished blocks may take before reading ahead stops.
const READ_AHEAD_PERCENT: usize = 75;
/// A waiting fetch evicts unfinished blocks that were loaded this long ago.
const PROTECTED_FROM_FETCHES: Duration = Duration::from_secs(1);
/// Reading ahead evicts unfinished blocks that have been unused for this long.
const PROTECTED_FROM_READ_AHEAD: Duration = Duration::from_secs(10);

/// `None` until the load has ended.
pub type Load = watch::Receiver<Option<Result<(), TieringError>>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Fetch,
    ReadAhead,
}

struct Slot {
    block: Option<Arc<Block>>,
    load: Load,
    loaded: Instant,
    used: Instant,
    /// A read has taken its last batch.
    is_finished: bool,
    /// How many blocks to read ahead of this one.
    window: usize,
}

impl Slot {
    fn is_evictable(&self, purpose: Purpose, now: Instant) -> bool {
        let is_stale = match purpose {
            Purpose::Fetch => now - self.loaded >= PROTECTED_FROM_FETCHES,
            Purpose::ReadAhead => now - self.used >= PROTECTED_FROM_READ_AHEAD,
        };
        self.block.is_some() && (self.is_finished || is_stale)
    }
}

fn weight(location: Location) -> usize {
    (location.len as usize).max(MIN_BLOCK_BYTES)
}

#[derive(Default)]
struct Slots {
    slots: BTreeMap<Location, Slot>,
    bytes: usize,
}

impl Slots {
    fn remove(&mut self, location: Location) {
        if self.slots.remove(&location).is_some() {
            self.bytes -= weight(location);
        }
    }

    /// Evicts blocks until `needed` bytes fit, finished ones first. False if they do not.
    fn make_room(&mut self, needed: usize, capacity: usize, purpose: Purpose) -> bool {
        let now = Instant::now();
        let limit = if purpose == Purpose::ReadAhead { capacity / 100 * READ_AHEAD_PERCENT } else { capacity };
        if self.bytes + needed <= limit {
            return true;
        }

        let evictable = self.slots.iter().filter(|(_, slot)| slot.is_evictable(purpose, now));
        let mut victims: Vec<_> = evictable.map(|(location, slot)| (!slot.is_finished, slot.used, *location)).collect();
        let protected = self.bytes - victims.iter().map(|(.., location)| weight(*location)).sum::<usize>();
        // A fetch must progress even if one batch is larger than the cache.
        if protected + needed > limit && (protected > 0 || purpose == Purpose::ReadAhead) {
            return false;
        }

        victims.sort_unstable();
        for (.., location) in victims {
            if self.bytes + needed <= capacity {
                break;
            }
            self.remove(location);
        }
        true
    }
}

pub struct BlockCache {
    objects: Objects,
    capacity: usize,
    slots: Mutex<Slots>,
    gets: Semaphore,
}

impl BlockCache {
    pub fn new(objects: Objects, capacity: usize) -> Arc<BlockCache> {
        Arc::new(BlockCache { objects, capacity, slots: Mutex::default(), gets: Semaphore::new(CONCURRENT_GETS) })
    }

    pub fn bytes(&self) -> usize {
        self.slots.lock().bytes
    }

    /// The block, and how many blocks to read ahead of it.
    pub fn get(&self, location: Location) -> Option<(Arc<Block>, usize)> {
        let mut slots = self.slots.lock();
        let slot = slots.slots.get_mut(&location)?;
        slot.used = Instant::now();
        Some((slot.block.clone()?, slot.window))
    }

    pub fn finish(&self, location: Location) {
        if let Some(slot) = self.slots.lock().slots.get_mut(&location) {
            slot.is_finished = true;
        }
    }

    /// Starts to load the block unless the cache has it. `None` if there is no room.
    pub fn load(self: &Arc<Self>, location: Location, purpose: Purpose, window: usize) -> Option<Load> {
        let mut slots = self.slots.lock();
        let now = Instant::now();
        if let Some(slot) = slots.slots.get_mut(&location) {
            slot.window = slot.window.max(window);
            slot.used = now;
            return Some(slot.load.clone());
        }
        if !slots.make_room(weight(location), self.capacity, purpose) {
            return None;
        }

        let (done, load) = watch::channel(None);
        slots.bytes += weight(location);
        slots.slots.insert(
            location,
            Slot { block: None, load: load.clone(), loaded: now, used: now, is_finished: false, window },
        );

        let cache = self.clone();
        tokio::spawn(async move { done.send_replace(Some(cache.fill(location).await)) });
        Some(load)
    }

    async fn fill(&self, location: Location) -> Result<(), TieringError> {
        let _permit = self.gets.acquire().await;
        let loaded = self.objects.block(location).await;
        let mut slots = self.slots.lock();
        let block = loaded.inspect_err(|_| slots.remove(location))?;

        if let Some(slot) = slots.slots.get_mut(&location) {
            slot.block = Some(Arc::new(block));
            slot.loaded = Instant::now();
            slot.used = slot.loaded;
        }
        Ok(())
    }
}
