//! Looks up what groups have yet to receive, at a bounded cost per scrape.
//!
//! A lookup may read from disk, so a scrape makes a limited number, and the other partitions reuse their last result.
//! The leaders of partitions without an in-sync local replica are queried periodically.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_core::Broker;
use millrace_core::replication::{query_leaders, unread_range};
use millrace_metadata::{Image, TopicId};
use millrace_replica::Partition;
use millrace_wire::extensions::{ConsumerPosition, UnreadRange};
use tokio::runtime::Handle;

/// Lookups in local replicas per scrape.
const MAX_LOOKUPS: usize = 200;
/// The interval between queries to other brokers, and the same while a partition's lag is unknown.
const REMOTE_INTERVAL: Duration = Duration::from_secs(10);
const MIN_REMOTE_INTERVAL: Duration = Duration::from_secs(1);

/// Topic and partition.
type PartitionKey = (TopicId, i32);
type CacheKey = (Arc<str>, PartitionKey);

/// A group's position in a partition.
pub struct Position<'a> {
    pub group: &'a Arc<str>,
    pub key: PartitionKey,
    pub offset: i64,
    /// `None` while it is unknown.
    pub range: Option<UnreadRange>,
}

impl Position<'_> {
    fn cache_key(&self) -> CacheKey {
        (self.group.clone(), self.key)
    }
}

#[derive(Clone)]
struct Cached {
    /// The committed offset at the time of the lookup.
    offset: i64,
    range: UnreadRange,
    /// Whether the timestamp is that of an earlier offset, because the batch was not loaded from the bucket yet.
    is_approximate: bool,
    /// Number of the scrape that looked it up.
    scrape: u64,
}

/// State kept between scrapes.
#[derive(Default)]
pub struct UnreadCache {
    scrape: u64,
    local: HashMap<CacheKey, Cached>,
    remote: HashMap<CacheKey, Cached>,
    last_query: Option<Instant>,
}

impl UnreadCache {
    /// Fills in the ranges. Blocks, so it must run on a scrape's own thread.
    pub fn resolve(&mut self, broker: &Broker, positions: Vec<&mut Position<'_>>) {
        self.scrape += 1;
        let image = broker.image();
        let mut local = Vec::new();
        let mut remote = Vec::new();
        for position in positions {
            match in_sync_replica(broker, &image, position.key) {
                Some(partition) => local.push((partition, position)),
                None => remote.push(position),
            }
        }

        self.resolve_local(local);
        self.resolve_remote(broker, &image, remote);
    }

    fn resolve_local(&mut self, positions: Vec<(Arc<Partition>, &mut Position<'_>)>) {
        let before = std::mem::take(&mut self.local);
        let mut lagging = Vec::new();
        for (partition, position) in positions {
            let range = bounds(&partition, position.offset);
            let is_lagging = range.first_offset < range.high_watermark;
            position.range = Some(range);
            if is_lagging {
                lagging.push((before.get(&position.cache_key()).cloned(), partition, position));
            }
        }

        // Half of the lookups go to the oldest results, because new records, a trim or an abort outdate those of a
        // stalled group too. The other half prefers changed offsets.
        lagging.sort_by_key(|(known, ..)| known.as_ref().map(|it| it.scrape));
        if let Some(others) = lagging.get_mut(MAX_LOOKUPS / 2..) {
            others.sort_by_key(|(known, _, position)| known.as_ref().map(|it| it.offset == position.offset));
        }

        for (index, (known, partition, position)) in lagging.into_iter().enumerate() {
            let found =
                (index < MAX_LOOKUPS).then(|| self.look_up(&partition, position.offset, known.as_ref())).flatten();
            let Some(cached) = found.or(known) else { continue };

            if let Some(range) = &mut position.range {
                range.timestamp = cached.range.timestamp;
                // An offset that was reset to before the lookup skips nothing.
                if cached.offset <= position.offset {
                    range.first_offset = range.first_offset.max(cached.range.first_offset);
                }
            }
            self.local.insert(position.cache_key(), cached);
        }
    }

    /// A batch that is only in the bucket has no timestamp until it is loaded, which the first lookup starts.
    fn look_up(&self, partition: &Partition, offset: i64, known: Option<&Cached>) -> Option<Cached> {
        let from = offset.max(partition.log_start_offset());
        let known = known.filter(|known| from < partition.local_start_offset() && known.offset <= offset);
        let is_exact = |known: &&Cached| known.range.timestamp >= 0 && !known.is_approximate;
        // A stalled group must not cost a GET in each scrape.
        if let Some(known) = known.filter(is_exact).filter(|known| known.range.first_offset == from) {
            return Some(Cached { offset, scrape: self.scrape, ..known.clone() });
        }

        let mut range = unread_range(partition.unread(offset).ok()?);
        // A group that keeps reading is at another batch in each scrape. The previous one has been loaded since.
        let earlier = known.filter(|known| range.timestamp < 0 && known.offset < offset);
        if let Some(earlier) = earlier {
            let loaded = || Some(partition.unread(earlier.offset).ok()?.first?.timestamp);
            range.timestamp = if is_exact(&earlier) { earlier.range.timestamp } else { loaded().unwrap_or(-1) };
        }
        Some(Cached { offset, range, is_approximate: earlier.is_some(), scrape: self.scrape })
    }

    fn resolve_remote(&mut self, broker: &Broker, image: &Image, positions: Vec<&mut Position<'_>>) {
        let is_known = |remote: &HashMap<CacheKey, Cached>, position: &Position<'_>| {
            remote.get(&position.cache_key()).is_some_and(|cached| cached.offset <= position.offset)
        };
        let are_known = positions.iter().all(|position| is_known(&self.remote, position));
        let interval = if are_known { REMOTE_INTERVAL } else { MIN_REMOTE_INTERVAL };

        if positions.is_empty() {
            self.remote = HashMap::new();
        } else if self.last_query.is_none_or(|at| at.elapsed() >= interval) {
            self.query_leaders(broker, image, &positions);
        }

        for position in positions.into_iter().filter(|position| is_known(&self.remote, position)) {
            position.range = self.remote.get(&position.cache_key()).map(|cached| cached.range.clone());
        }
    }

    fn query_leaders(&mut self, broker: &Broker, image: &Image, positions: &[&mut Position<'_>]) {
        let wanted = positions.iter().map(|position| ConsumerPosition {
            topic: image.topic_name(&position.key.0).unwrap_or_default().to_owned(),
            partition: position.key.1,
            offset: position.offset,
        });
        let ranges = Handle::current().block_on(query_leaders(broker, &wanted.collect::<Vec<_>>()));

        self.remote.clear();
        for (position, range) in positions.iter().zip(ranges) {
            let cached = range.map(|range| Cached {
                offset: position.offset,
                range,
                is_approximate: false,
                scrape: self.scrape,
            });
            self.remote.extend(cached.map(|cached| (position.cache_key(), cached)));
        }
        self.last_query = Some(Instant::now());
    }
}

/// The high watermark of any other replica may be outdated.
fn in_sync_replica(broker: &Broker, image: &Image, key: PartitionKey) -> Option<Arc<Partition>> {
    let (topic, index) = key;
    let assigned = image.topic_by_id(&topic)?.partition(index)?;
    let is_in_sync = assigned.has_leader() && assigned.isr.contains(&broker.node_id);
    broker.replicas.partition_by_id(&topic, index).ok().filter(|_| is_in_sync)
}

/// The range without a lookup, which takes every offset for a record.
fn bounds(partition: &Partition, offset: i64) -> UnreadRange {
    let log_start_offset = partition.log_start_offset();
    let high_watermark = partition.high_watermark();
    let first_offset = offset.max(log_start_offset).min(high_watermark);
    UnreadRange { log_start_offset, high_watermark, first_offset, timestamp: -1, ..UnreadRange::default() }
}
