//! The blocks that consumers are reading or are about to read, in bounded memory.
//!
//! If they do not all fit, partitions take turns: a load waits until another block has been read to its end. Evicting
//! that block earlier would only make its consumer download it again. Ages are measured by the [`ReadClock`].

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use millrace_log::PartitionKey;
use millrace_metadata::tiering::Location;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::Instant;

use super::load_queue::LoadQueue;
use super::read_clock::{MAX_STEP, ReadClock};
use crate::error::TieringError;
use crate::format::Block;
use crate::objects::Objects;

/// A smaller block counts as this large, which bounds the number of blocks.
const MIN_BLOCK_BYTES: usize = 16 << 10;
/// Each takes a connection.
const CONCURRENT_GETS: usize = 64;
/// The share of the cache that unfinished blocks may take before reading ahead stops.
const READ_AHEAD_PERCENT: usize = 75;
/// Any load may evict an unfinished block that has been unused for this long.
const ABANDONED_AFTER: Duration = Duration::from_secs(10);
/// If no load has started for this long, one may evict blocks that have been unused for as long.
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// It may also evict blocks in use that were loaded this long ago.
const MAX_TURN: Duration = Duration::from_secs(10);
/// For this long after a load had to wait, all loads of fetches queue and nothing is read ahead.
const CONTENDED_FOR: Duration = Duration::from_secs(1);
/// A load gives up after this real time, so that nothing is loaded for a consumer that has left. A fetch that still
/// waits then reads again, which keeps the clock running.
const ROOM_WAIT: Duration = MAX_STEP;
/// How often the queue checks for room. Meanwhile the other loads of the same fetch join it.
const ROOM_POLL: Duration = Duration::from_millis(10);
/// A block that is not used during one such interval of real time is dropped, so that the memory of a replay returns.
const SWEEP_INTERVAL: Duration = Duration::from_secs(300);

/// `None` until the load has ended.
pub type Load = watch::Receiver<Option<Result<(), TieringError>>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Fetch,
    /// See [`STALLED_AFTER`].
    StalledFetch,
    ReadAhead,
}

struct WaitingLoad {
    partition: PartitionKey,
    location: Location,
    window: usize,
    deadline: Instant,
    started: oneshot::Sender<Load>,
}

struct Slot {
    block: Option<Arc<Block>>,
    load: Load,
    loaded: Duration,
    used: Duration,
    /// A read has taken its last batch.
    is_finished: bool,
    is_used_since_sweep: bool,
    /// How many blocks to read ahead of this one. 0 if only lag queries have asked for it.
    window: usize,
}

impl Slot {
    fn is_evictable(&self, purpose: Purpose, now: Duration) -> bool {
        let is_stale = match purpose {
            _ if self.window == 0 => now - self.loaded >= STALLED_AFTER,
            Purpose::StalledFetch => now - self.used >= STALLED_AFTER || now - self.loaded >= MAX_TURN,
            Purpose::Fetch | Purpose::ReadAhead => now - self.used >= ABANDONED_AFTER,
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
    clock: ReadClock,
    /// One task runs [`BlockCache::serve_queue`] while it is not empty.
    queue: LoadQueue<WaitingLoad>,
    last_start: Duration,
    contended_until: Duration,
    /// A task runs [`sweep`].
    is_swept: bool,
}

impl Slots {
    fn is_contended(&self) -> bool {
        !self.queue.waiting.is_empty() || self.clock.now() < self.contended_until
    }

    fn touch(&mut self, location: Location, window: usize) -> Option<&Slot> {
        let slot = self.slots.get_mut(&location)?;
        slot.window = slot.window.max(window);
        slot.used = self.clock.now();
        slot.is_used_since_sweep = true;
        Some(slot)
    }

    fn remove(&mut self, location: Location) {
        if self.slots.remove(&location).is_some() {
            self.bytes -= weight(location);
        }
    }

    fn remove_idle(&mut self) {
        let idle = self.slots.iter().filter(|(_, slot)| slot.block.is_some() && !slot.is_used_since_sweep);
        for location in Vec::from_iter(idle.map(|(location, _)| *location)) {
            self.remove(location);
        }

        for slot in self.slots.values_mut() {
            slot.is_used_since_sweep = false;
        }
    }

    /// Evicts blocks until `needed` bytes fit, finished ones first. False if they do not.
    fn make_room(&mut self, needed: usize, capacity: usize, purpose: Purpose) -> bool {
        let now = self.clock.now();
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

/// Drops idle blocks until the cache is empty.
async fn sweep(cache: Weak<BlockCache>) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        let Some(cache) = cache.upgrade() else { return };

        let mut slots = cache.slots.lock();
        slots.remove_idle();
        if slots.slots.is_empty() {
            slots.is_swept = false;
            return;
        }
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

    pub fn record_read(&self) {
        self.slots.lock().clock.record_read();
    }

    /// The block, and how many blocks to read ahead of it.
    pub fn get(&self, location: Location, min_window: usize) -> Option<(Arc<Block>, usize)> {
        let mut slots = self.slots.lock();
        let slot = slots.touch(location, min_window)?;
        Some((slot.block.clone()?, slot.window))
    }

    pub fn finish(&self, location: Location) {
        if let Some(slot) = self.slots.lock().slots.get_mut(&location) {
            slot.is_finished = true;
        }
    }

    /// False if there is no room to spare.
    pub fn load_ahead(self: &Arc<Self>, location: Location, window: usize) -> bool {
        self.start_unqueued(&mut self.slots.lock(), location, Purpose::ReadAhead, window).is_some()
    }

    /// Starts to load the block in the partition's turn. The channel closes if that takes over [`ROOM_WAIT`].
    pub fn load(
        self: &Arc<Self>,
        partition: PartitionKey,
        location: Location,
        window: usize,
    ) -> oneshot::Receiver<Load> {
        let (started, receiver) = oneshot::channel();
        let mut slots = self.slots.lock();
        if let Some(load) = self.start_unqueued(&mut slots, location, Purpose::Fetch, window) {
            slots.queue.record_turn(partition);
            let _ = started.send(load);
            return receiver;
        }

        if slots.queue.waiting.is_empty() {
            tokio::spawn(self.clone().serve_queue());
        }
        let deadline = Instant::now() + ROOM_WAIT;
        slots.queue.push(partition, WaitingLoad { partition, location, window, deadline, started });
        receiver
    }

    async fn serve_queue(self: Arc<Self>) {
        loop {
            tokio::time::sleep(ROOM_POLL).await;
            let mut slots = self.slots.lock();
            self.start_queued(&mut slots);

            let now = Instant::now();
            slots.queue.waiting.retain(|_, waiting| now < waiting.deadline);
            if slots.queue.waiting.is_empty() {
                return;
            }
        }
    }

    fn start_queued(self: &Arc<Self>, slots: &mut Slots) {
        let now = slots.clock.now();
        while let Some((rank, waiting)) = slots.queue.waiting.pop_first() {
            let purpose = if now - slots.last_start >= STALLED_AFTER { Purpose::StalledFetch } else { Purpose::Fetch };
            let Some(load) = self.start(slots, waiting.location, purpose, waiting.window) else {
                slots.queue.waiting.insert(rank, waiting);
                slots.contended_until = now + CONTENDED_FOR;
                return;
            };

            slots.queue.record_turn(waiting.partition);
            let _ = waiting.started.send(load);
        }
    }

    /// As [`BlockCache::start`], but takes no room that other partitions wait for.
    fn start_unqueued(
        self: &Arc<Self>,
        slots: &mut Slots,
        location: Location,
        purpose: Purpose,
        window: usize,
    ) -> Option<Load> {
        if slots.is_contended() && !slots.slots.contains_key(&location) {
            return None;
        }
        self.start(slots, location, purpose, window)
    }

    /// Starts to load the block unless the cache has it. `None` if there is no room.
    fn start(self: &Arc<Self>, slots: &mut Slots, location: Location, purpose: Purpose, window: usize) -> Option<Load> {
        if let Some(slot) = slots.touch(location, window) {
            return Some(slot.load.clone());
        }
        if !slots.make_room(weight(location), self.capacity, purpose) {
            return None;
        }

        let (done, load) = watch::channel(None);
        let now = slots.clock.now();
        slots.last_start = now;
        slots.bytes += weight(location);
        slots.slots.insert(
            location,
            Slot {
                block: None,
                load: load.clone(),
                loaded: now,
                used: now,
                is_finished: false,
                is_used_since_sweep: true,
                window,
            },
        );
        if !std::mem::replace(&mut slots.is_swept, true) {
            tokio::spawn(sweep(Arc::downgrade(self)));
        }

        let cache = self.clone();
        tokio::spawn(async move { done.send_replace(Some(cache.fill(location).await)) });
        Some(load)
    }

    async fn fill(&self, location: Location) -> Result<(), TieringError> {
        let _permit = self.gets.acquire().await;
        let loaded = self.objects.block(location).await;
        let mut slots = self.slots.lock();
        let block = loaded.inspect_err(|_| slots.remove(location))?;

        let now = slots.clock.now();
        if let Some(slot) = slots.slots.get_mut(&location) {
            slot.block = Some(Arc::new(block));
            slot.loaded = now;
            slot.used = slot.loaded;
        }
        Ok(())
    }
}
