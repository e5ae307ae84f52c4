//! Histograms of durations that many threads add to: each has a copy of its own, and a scrape adds them up.

use std::cell::Cell;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// Copies. Threads beyond that share them.
const COPIES: usize = 16;
/// Logarithm of the first border in µs.
const FIRST: u32 = 6;
/// Borders double from 64 µs to 33 s.
const BORDERS: usize = 20;
const MICROS: f64 = 1e6;

/// A value for each of some threads.
#[derive(Debug)]
pub struct PerThread<T> {
    copies: [OnceLock<Box<T>>; COPIES],
}

impl<T> Default for PerThread<T> {
    fn default() -> Self {
        Self { copies: [const { OnceLock::new() }; COPIES] }
    }
}

impl<T: Default> PerThread<T> {
    /// That of this thread.
    pub fn own(&self) -> &T {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        thread_local! {
            static PLACE: Cell<usize> = const { Cell::new(usize::MAX) };
        }
        let place = PLACE.with(|place| {
            if place.get() == usize::MAX {
                place.set(NEXT.fetch_add(1, Ordering::Relaxed) % COPIES);
            }
            place.get()
        });
        self.copies[place].get_or_init(Box::default)
    }

    /// Those that are in use.
    pub fn all(&self) -> impl Iterator<Item = &T> {
        self.copies.iter().filter_map(|copy| copy.get().map(|copy| &**copy))
    }
}

/// Counts durations. Those of 0 are not written: whoever reads knows how many there were in all.
#[derive(Debug, Default)]
pub struct Times {
    counts: [AtomicU64; BORDERS + 1],
    sum_us: AtomicU64,
}

impl Times {
    #[inline]
    pub fn add(&self, us: u64) {
        if us > 0 {
            let place = (u64::BITS - (us >> FIRST).leading_zeros()) as usize;
            self.counts[place.min(BORDERS)].fetch_add(1, Ordering::Relaxed);
            self.sum_us.fetch_add(us, Ordering::Relaxed);
        }
    }
}

/// How often something took how long.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Spread {
    /// Upper borders in seconds, and how often it took less than each but not less than the one before.
    pub buckets: Vec<(f64, u64)>,
    /// How often it took longer than the last border.
    pub above: u64,
    /// In seconds.
    pub sum: f64,
}

impl Spread {
    pub fn count(&self) -> u64 {
        self.buckets.iter().map(|(_, count)| count).sum::<u64>() + self.above
    }
}

/// Adds up the copies of a histogram that took `all` durations, those of 0 included; `None`: as many as it has.
pub fn sum<'a>(copies: impl Iterator<Item = &'a Times>, all: Option<u64>) -> Spread {
    let (mut counts, mut sum_us) = ([0; BORDERS + 1], 0);
    for copy in copies {
        for (sum, count) in counts.iter_mut().zip(&copy.counts) {
            *sum += count.load(Ordering::Relaxed);
        }
        sum_us += copy.sum_us.load(Ordering::Relaxed);
    }
    let written: u64 = counts.iter().sum();
    counts[0] += all.unwrap_or(written).saturating_sub(written);
    let border = |at: usize| (1u64 << (FIRST as usize + at)) as f64 / MICROS;
    let buckets = counts[..BORDERS].iter().enumerate().map(|(at, count)| (border(at), *count)).collect();
    Spread { buckets, above: counts[BORDERS], sum: sum_us as f64 / MICROS }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_duration_is_below_its_border() {
        let times = Times::default();
        for us in [0, 1, 63, 64, 127, 128, 33_554_431, 33_554_432, u64::from(u32::MAX)] {
            times.add(us);
        }
        let spread = sum([&times].into_iter(), Some(9));
        let count = |at: usize| (spread.buckets[at].0, spread.buckets[at].1);
        assert_eq!((count(0), count(1), count(2)), ((0.000_064, 3), (0.000_128, 2), (0.000_256, 1)));
        assert_eq!((count(BORDERS - 1), spread.above), ((33.554_432, 1), 2));
    }

    #[test]
    fn threads_count_apart_and_are_added_up() {
        let times: PerThread<Times> = PerThread::default();
        std::thread::scope(|scope| {
            (0..4).for_each(|_| drop(scope.spawn(|| (0..1000).for_each(|_| times.own().add(100)))));
        });
        assert_eq!(sum(times.all(), None).buckets[1].1, 4000);
    }
}
