//! Measures what limits the disk, which decides whether batches are written once or twice.
//!
//! A sync of a write-once segment also writes file system metadata, which doubles its latency. A recycled segment takes
//! twice the bandwidth instead. That is the better choice while a slow disk has bandwidth to spare.

use std::time::{Duration, Instant};

/// On a disk that commits a group faster, the copy costs more than the metadata.
const SLOW_DISK: Duration = Duration::from_micros(500);
/// A group waited for bandwidth if it took more than this many times as long as the fastest. With latency L and transfer
/// time T, a group takes 2L + T in a write-once segment and L + 2T in a recycled one. Both are 3L where they are equal.
const BANDWIDTH_FACTOR: u32 = 3;
/// A larger group certainly waited for it. After a start under load, even the fastest group may have.
const LARGE_GROUP_BYTES: u64 = 512 << 10;
/// Below this share of the rate that overloaded recycled segments, they are tried again.
const RETRY_SHARE: f64 = 0.75;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bottleneck {
    /// The disk is fast, so copies cost the most. Large batches are written once.
    Cpu,
    /// All batches are written twice.
    Latency,
    /// As many batches as possible are written once.
    Bandwidth,
}

#[derive(Default)]
pub(crate) struct DiskCost {
    /// The shortest time to write and sync a group.
    fastest: Option<Duration>,
    /// In bytes per second. Some disks need three writes for a write-once sync, so its time alone would never allow a return.
    overloading_rate: f64,
    segment: SegmentCost,
}

/// The groups of the active segment.
#[derive(Default)]
struct SegmentCost {
    started: Option<Instant>,
    bytes: u64,
    /// The bytes of the large groups, and of the others that took long.
    large_bytes: u64,
    slow_bytes: u64,
}

impl DiskCost {
    /// Records a group whose write began at `started`, and which was synced after `time`.
    pub(crate) fn record(&mut self, started: Instant, time: Duration, bytes: u64) {
        let fastest = self.fastest.map_or(time, |fastest| fastest.min(time));
        self.fastest = Some(fastest);

        self.segment.started.get_or_insert(started);
        self.segment.bytes += bytes;
        if bytes > LARGE_GROUP_BYTES {
            self.segment.large_bytes += bytes;
        } else if time > fastest * BANDWIDTH_FACTOR {
            self.segment.slow_bytes += bytes;
        }
    }

    /// Ends the measurement of a segment.
    pub(crate) fn seal(&mut self, was_write_once: bool, now: Instant) -> Bottleneck {
        let segment = std::mem::take(&mut self.segment);
        let Some(started) = segment.started else { return Bottleneck::Cpu };
        if self.fastest.is_none_or(|fastest| fastest < SLOW_DISK) {
            return Bottleneck::Cpu;
        }

        if (segment.large_bytes + segment.slow_bytes) * 2 < segment.bytes {
            return Bottleneck::Latency;
        }

        let rate = segment.bytes as f64 / (now - started).as_secs_f64();
        if !was_write_once {
            self.overloading_rate = rate;
        }

        // The rate is also low between bursts, so it decides only where the size of the groups does not.
        let has_large_groups = segment.large_bytes * 2 >= segment.bytes;
        let has_fallen = rate < self.overloading_rate * RETRY_SHARE;
        if has_fallen && !has_large_groups { Bottleneck::Latency } else { Bottleneck::Bandwidth }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUPS: u32 = 50;

    /// A disk whose groups take `latency` per write, and the time of their bytes at 125 MB/s.
    struct Disk {
        latency: Duration,
        /// The writes of a write-once sync.
        writes: u32,
        cost: DiskCost,
        is_write_once: bool,
        now: Instant,
    }

    impl Disk {
        fn new(latency_micros: u64, writes: u32) -> Disk {
            let latency = Duration::from_micros(latency_micros);
            let now = Instant::now();

            let mut cost = DiskCost::default();
            cost.record(now, latency, 100);
            Disk { latency, writes, cost, is_write_once: false, now }
        }

        /// Fills segments with groups of `kb`, one every `period_ms` at most. Returns the kinds that follow them.
        fn fill(&mut self, kb: u32, period_ms: u64, segments: usize) -> String {
            (0..segments).map(|_| self.fill_one(kb, Duration::from_millis(period_ms))).collect()
        }

        fn fill_one(&mut self, kb: u32, period: Duration) -> char {
            let transfer = Duration::from_micros(8) * kb;
            let time =
                if self.is_write_once { self.latency * self.writes + transfer } else { self.latency + transfer * 2 };
            for _ in 0..GROUPS {
                self.cost.record(self.now, time, u64::from(kb) * 1_000);
                self.now += time.max(period);
            }

            self.is_write_once = self.cost.seal(self.is_write_once, self.now) != Bottleneck::Latency;
            if self.is_write_once { 'w' } else { 'r' }
        }
    }

    #[test]
    fn a_fast_disk_always_writes_once() {
        let mut disk = Disk::new(100, 2);
        assert_eq!(disk.fill(1, 1, 3) + &disk.fill(2_000, 0, 3) + &disk.fill(1, 1, 3), "wwwwwwwww");
    }

    #[test]
    fn a_slow_disk_writes_once_only_while_bandwidth_is_the_limit() {
        for mut disk in [Disk::new(2_000, 2), Disk::new(800, 3)] {
            assert_eq!(disk.fill(64, 0, 3), "rrr");
            assert_eq!(disk.fill(2_000, 0, 3), "www");
            assert_eq!(disk.fill(64, 0, 3), "rrr");
        }
    }

    #[test]
    fn a_start_under_full_load_writes_once() {
        let mut disk = Disk { cost: DiskCost::default(), ..Disk::new(2_000, 2) };
        assert_eq!(disk.fill(2_000, 0, 3), "www");
    }

    #[test]
    fn pauses_between_bursts_change_nothing() {
        let mut disk = Disk::new(2_000, 2);
        assert_eq!(disk.fill(2_000, 0, 2) + &disk.fill(2_000, 500, 3), "wwwww");
    }

    #[test]
    fn many_small_groups_do_not_outweigh_the_bytes_of_a_few_large_ones() {
        let mut disk = Disk::new(2_000, 2);
        for _ in 0..GROUPS * 4 {
            disk.cost.record(disk.now, disk.latency, 1_000);
        }
        assert_eq!(disk.fill(2_000, 0, 1), "w");
    }

    #[test]
    fn a_steady_load_does_not_alternate() {
        for kb in [16, 64, 128, 200, 240, 260, 320, 1_000, 4_000] {
            for period_ms in [0, 5, 20, 500] {
                for mut disk in [Disk::new(2_000, 2), Disk::new(800, 3)] {
                    disk.fill(2_000, 0, 2);
                    disk.fill(kb, period_ms, 2);

                    let kinds = disk.fill(kb, period_ms, 4);
                    assert!(kinds == "rrrr" || kinds == "wwww", "{kb} kB every {period_ms} ms: {kinds}");
                }
            }
        }
    }

    #[test]
    fn without_syncs_nothing_is_written_twice() {
        assert_eq!(DiskCost::default().seal(false, Instant::now()), Bottleneck::Cpu);
    }
}
