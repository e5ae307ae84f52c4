//! Duration histograms, sharded by thread to avoid contention. A scrape sums the shards.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// With more threads than this, some share a shard.
const SHARDS: usize = 16;
/// The first bucket ends at 2⁶ µs.
const FIRST_BOUND_LOG2: u32 = 6;
/// Bucket bounds double from 64 µs to 33 s.
const BUCKETS: usize = 20;
const MICROS: f64 = 1e6;

/// One lazily allocated value per shard.
#[derive(Debug, Default)]
pub struct PerThread<T> {
    shards: [OnceLock<Box<T>>; SHARDS],
}

impl<T: Default> PerThread<T> {
    /// The calling thread's shard.
    pub fn local(&self) -> &T {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        thread_local! {
            static SHARD: usize = NEXT.fetch_add(1, Ordering::Relaxed) % SHARDS;
        }
        self.shards[SHARD.with(|index| *index)].get_or_init(Box::default)
    }

    /// The allocated shards.
    pub fn all(&self) -> impl Iterator<Item = &T> {
        self.shards.iter().filter_map(|shard| shard.get().map(|shard| &**shard))
    }
}

/// Does not record zero durations. The reader derives their number from the total count.
#[derive(Debug, Default)]
pub struct Histogram {
    counts: [AtomicU64; BUCKETS + 1],
    sum_us: AtomicU64,
}

impl Histogram {
    #[inline]
    pub fn add(&self, us: u64) {
        if us > 0 {
            let index = (u64::BITS - (us >> FIRST_BOUND_LOG2).leading_zeros()) as usize;
            self.counts[index.min(BUCKETS)].fetch_add(1, Ordering::Relaxed);
            self.sum_us.fetch_add(us, Ordering::Relaxed);
        }
    }
}

/// The sum of a histogram's shards.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct HistogramSnapshot {
    /// Exclusive upper bound in seconds, and count. Counts are not cumulative.
    pub buckets: Vec<(f64, u64)>,
    /// Count of the durations beyond the last bound.
    pub above: u64,
    /// In seconds.
    pub sum: f64,
}

impl HistogramSnapshot {
    pub fn count(&self) -> u64 {
        self.buckets.iter().map(|(_, count)| count).sum::<u64>() + self.above
    }
}

/// Sums the shards. `total` is the number of durations including zeros; `None` means that there were no zeros.
pub fn sum<'a>(shards: impl Iterator<Item = &'a Histogram>, total: Option<u64>) -> HistogramSnapshot {
    let mut counts = [0; BUCKETS + 1];
    let mut sum_us = 0;
    for shard in shards {
        for (sum, count) in counts.iter_mut().zip(&shard.counts) {
            *sum += count.load(Ordering::Relaxed);
        }
        sum_us += shard.sum_us.load(Ordering::Relaxed);
    }

    let recorded: u64 = counts.iter().sum();
    counts[0] += total.unwrap_or(recorded).saturating_sub(recorded);
    let buckets = counts[..BUCKETS].iter().enumerate().map(|(at, count)| (bound_seconds(at), *count)).collect();
    HistogramSnapshot { buckets, above: counts[BUCKETS], sum: sum_us as f64 / MICROS }
}

fn bound_seconds(at: usize) -> f64 {
    (1u64 << (FIRST_BOUND_LOG2 as usize + at)) as f64 / MICROS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_bounds_are_exclusive() {
        let histogram = Histogram::default();
        for us in [0, 1, 63, 64, 127, 128, 33_554_431, 33_554_432, u64::from(u32::MAX)] {
            histogram.add(us);
        }
        let snapshot = sum([&histogram].into_iter(), Some(9));
        let count = |at: usize| (snapshot.buckets[at].0, snapshot.buckets[at].1);
        assert_eq!((count(0), count(1), count(2)), ((0.000_064, 3), (0.000_128, 2), (0.000_256, 1)));
        assert_eq!((count(BUCKETS - 1), snapshot.above), ((33.554_432, 1), 2));
    }

    #[test]
    fn shards_of_all_threads_are_summed() {
        let histogram: PerThread<Histogram> = PerThread::default();
        std::thread::scope(|scope| {
            (0..4).for_each(|_| drop(scope.spawn(|| (0..1000).for_each(|_| histogram.local().add(100)))));
        });
        assert_eq!(sum(histogram.all(), None).buckets[1].1, 4000);
    }
}
