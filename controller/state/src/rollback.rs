//! The rule for every way back in time: a restored backup or bucket, a recovered quorum, copied directories, a promoted link.
//!
//! Clients outlive a rollback, so the producer ids and leader epochs of the abandoned history must not be issued again.
//! No stored counter survives it, least of all if one backup is restored twice. Both therefore follow the wall clock.

use std::time::Duration;

use millrace_metadata::features::{MILLRACE_VERSION, ONE_HISTORY};
use millrace_metadata::limits::{ROLLBACK_EPOCH_GAP, follows_rollback};
use millrace_metadata::{Image, PartitionImage, Record, TopicImage};

use crate::snapshot;

/// 2026-01-01T00:00:00Z
const ORIGIN_MS: i64 = 1_767_225_600_000;

const MS_PER_EPOCH: i64 = 500;
/// The clock reaches this in 2057. The rest of the range is left to elections and gaps.
const CLOCK_EPOCH_MAX: i64 = 2_000_000_000;
/// Replaces [`ROLLBACK_EPOCH_GAP`] once the epochs follow the clock, because that gap would put them hours ahead of it,
/// and a later rollback to an older state would lower them.
const CLOCK_EPOCH_GAP: i64 = 10;

const PRODUCER_IDS_PER_MS: i64 = 32;
/// The clock reaches this after 139 years.
const CLOCK_PRODUCER_IDS_MAX: i64 = 1 << 47;
/// Kafka and earlier releases count from 0, and stay below this.
const FIRST_PRODUCER_ID_MIN: i64 = 1 << 40;
/// The cluster id chooses the first producer id among `2^CLUSTER_BITS`.
const CLUSTER_BITS: u32 = 46;
const PRODUCER_ID_GAP: i64 = 1 << 32;

/// The lowest producer id that a cluster issues at this time. It also holds after a rollback that nobody notices.
pub(crate) fn lowest_producer_id(cluster_id: &str, wall_ms: i64) -> i64 {
    // Every release must compute the same hash.
    let hash =
        cluster_id.bytes().fold(0, |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let elapsed = wall_ms.saturating_sub(ORIGIN_MS).saturating_mul(PRODUCER_IDS_PER_MS);
    FIRST_PRODUCER_ID_MIN + (hash >> (64 - CLUSTER_BITS)).cast_signed() + elapsed.clamp(0, CLOCK_PRODUCER_IDS_MAX)
}

/// The beginning of a new history.
#[derive(Debug, Clone, Copy)]
pub struct Rollback {
    wall_ms: i64,
    lowest_producer_id: i64,
}

impl Rollback {
    pub(crate) const WITHOUT_CLOCK: Rollback = Rollback { wall_ms: 0, lowest_producer_id: -1 };

    pub fn new(cluster_id: &str, wall_ms: i64) -> Rollback {
        Rollback { wall_ms, lowest_producer_id: lowest_producer_id(cluster_id, wall_ms) }
    }

    /// Skips the abandoned identifiers in one record of a snapshot.
    pub fn skip(self, record: &mut Record) {
        match record {
            Record::Partition { partition, .. } => self.skip_epochs(partition),
            // Some clock is or was wrong, so the next block would follow the last one.
            Record::ProducerIds { next, .. } if *next > self.lowest_producer_id => {
                *next = after_gap(*next, PRODUCER_ID_GAP, self.wall_ms.saturating_mul(PRODUCER_IDS_PER_MS));
            }
            _ => {}
        }
    }

    /// As [`Rollback::skip`], for a whole image.
    pub fn image(self, old: &Image) -> Image {
        let mut image = Image::at(old.index, old.term);
        for mut record in snapshot::records(old) {
            self.skip(&mut record);
            image.apply(&record);
        }
        image
    }

    /// The records that skip the epochs of `topic` in a log that continues. There are none below their feature level.
    pub fn records(self, image: &Image, topic: &TopicImage) -> Vec<Record> {
        if image.level(MILLRACE_VERSION) < ONE_HISTORY {
            return Vec::new();
        }

        let mut records = Vec::with_capacity(topic.partitions.len());
        for (index, old) in (0..).zip(&topic.partitions) {
            let mut partition = Box::new(old.clone());
            self.skip_epochs(&mut partition);
            records.push(Record::Partition { topic: topic.id, index, partition });
        }
        records
    }

    /// If the existing `topic` has been rolled back, the abandoned history may have had the `added` partition too.
    pub(crate) fn skip_in_added(self, topic: &TopicImage, added: &mut PartitionImage) {
        if topic.partitions.first().is_some_and(|first| follows_rollback(first.leader_epoch)) {
            self.skip_epochs(added);
        }
    }

    /// How long the clock takes to reach the epochs that this rollback has put into `records`: at most 10 s, because a
    /// wrong clock is not waited for. If no client learns them sooner, every later rollback raises them.
    pub fn delay(self, records: &[Record]) -> Duration {
        let mut longest = 0;
        for record in records {
            let Record::Partition { partition, .. } = record else { continue };
            let lead = i64::from(partition.leader_epoch) - self.clock_epoch();
            if lead <= 2 * CLOCK_EPOCH_GAP {
                longest = longest.max(lead);
            }
        }
        Duration::from_millis((longest * MS_PER_EPOCH).cast_unsigned())
    }

    fn clock_epoch(self) -> i64 {
        self.wall_ms.saturating_sub(ORIGIN_MS) / MS_PER_EPOCH
    }

    fn skip_epochs(self, partition: &mut PartitionImage) {
        let last = i64::from(partition.leader_epoch);
        let by_clock = self.clock_epoch();
        let follows_clock =
            partition.rollback_epoch > 0 && (last - CLOCK_EPOCH_GAP..=CLOCK_EPOCH_MAX).contains(&by_clock);
        let gap = if follows_clock { CLOCK_EPOCH_GAP } else { ROLLBACK_EPOCH_GAP.into() };

        let by_gap = after_gap(last, gap, by_clock);
        let epoch = if by_clock <= CLOCK_EPOCH_MAX { by_gap.max(by_clock) } else { by_gap };

        partition.skip_to_epoch(i32::try_from(epoch).unwrap_or(i32::MAX));
        partition.rollback_epoch = partition.leader_epoch;
        partition.partition_epoch = partition.partition_epoch.saturating_add(ROLLBACK_EPOCH_GAP);
    }
}

/// A number between one and two gaps above `last`. It moves with `clock`, so that two rollbacks to one state differ.
fn after_gap(last: i64, gap: i64, clock: i64) -> i64 {
    last + gap + clock.saturating_sub(last).rem_euclid(gap)
}
