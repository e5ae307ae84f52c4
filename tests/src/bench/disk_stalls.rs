//! Watches for times in which the disk completes none of its requests. A virtual disk can stall for hundreds of milliseconds,
//! and every acknowledgement that needs a sync then waits as long.

use std::fs;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::device_stat;
use crate::harness::Dir;

const INTERVAL: Duration = Duration::from_millis(20);
/// The fields of a block device's `stat` file that count completed reads, writes, discards and flushes.
const COMPLETED: [usize; 4] = [0, 4, 11, 15];
const IN_FLIGHT: usize = 8;

#[derive(Default)]
struct Stalls {
    /// The completed requests, and the first sample that had no more of them and one in flight.
    current: Option<(u64, Instant)>,
    longest: Duration,
}

impl Stalls {
    fn sample(&mut self, stat: &str, now: Instant) -> Result<()> {
        let fields = stat.split_whitespace().map(str::parse).collect::<Result<Vec<u64>, _>>()?;
        let completed = COMPLETED.iter().filter_map(|index| fields.get(*index)).sum();
        if *fields.get(IN_FLIGHT).context("short block stat")? == 0 {
            self.current = None;
            return Ok(());
        }

        match self.current {
            Some((before, since)) if before == completed => self.longest = self.longest.max(now - since),
            _ => self.current = Some((completed, now)),
        }
        Ok(())
    }
}

/// Runs `load`, and also returns the longest stall of the brokers' disk in ms. That is up to 40 ms too short, and zero without
/// a block device.
pub fn during<T>(load: impl FnOnce() -> Result<T>) -> Result<(T, f64)> {
    let stat = device_stat(Dir::temp()?.path())?;
    let (running, stopped) = mpsc::channel::<()>();
    let watch = move || {
        let mut stalls = Stalls::default();
        while stat.exists() && stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
            stalls.sample(&fs::read_to_string(&stat)?, Instant::now())?;
        }
        anyhow::Ok(stalls.longest)
    };

    let watcher = std::thread::spawn(watch);
    let result = load();
    drop(running);

    let longest = watcher.join().ok().context("the disk's watcher panicked")??;
    Ok((result?, longest.as_secs_f64() * 1e3))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_has_a_request_in_flight_and_no_completion() {
        // Completed writes, requests in flight, and completed flushes.
        let idle = [(1, 0, 0); 6];
        let flushing = [1, 2, 3, 4, 5, 6].map(|flushes| (1, 1, flushes));
        let stalled = [(2, 1, 6); 4];

        let start = Instant::now();
        let mut stalls = Stalls::default();
        for ((writes, in_flight, flushes), number) in [&idle[..], &flushing, &stalled, &idle].concat().iter().zip(0..) {
            let stat = format!("0 0 0 0 {writes} 0 0 0 {in_flight} 0 0 0 0 0 0 {flushes} 0\n");
            stalls.sample(&stat, start + INTERVAL * number).unwrap();
        }
        assert_eq!(stalls.longest, INTERVAL * 3);
    }
}
