//! Measures the disk's own rate and latency.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::Context;
use hdrhistogram::Histogram;
use serde_json::Value;

use super::load::histogram;
use super::{Options, fill_page_cache};
use crate::harness::Dir;

/// MB per second when 1 MiB writes to a new file are each followed by `fdatasync`: the better of direct and buffered I/O.
pub fn synced_rate(options: &Options) -> anyhow::Result<f64> {
    let rate = |direct: &str| {
        let dir = Dir::temp()?;
        fill_page_cache()?;
        let done = Command::new("fio")
            .args(["--name=disk", "--rw=write", "--bs=1m", "--fdatasync=1", "--output-format=json", direct])
            .arg(format!("--size={}", options.bytes(1.0)))
            .current_dir(dir.path())
            .output()
            .context("run fio; `make deps` installs it")?;
        let report: Value = serde_json::from_slice(&done.stdout).context("fio printed no report")?;
        report["jobs"][0]["write"]["bw_bytes"].as_f64().context("fio's report has no rate")
    };
    Ok(rate("--direct=1")?.max(rate("--direct=0")?) / 1e6)
}

/// Microseconds from each of `rate` scheduled writes per second until a sync covers it. One 4 KiB overwrite and its sync
/// serve all writes that are due, as in a group commit.
pub fn sync_latencies(rate: u32, length: Duration) -> anyhow::Result<Histogram<u64>> {
    const BLOCK: [u8; 4096] = [1; 4096];
    const BLOCKS: u32 = 1024;
    let dir = Dir::temp()?;
    let file = File::create_new(dir.path().join("disk"))?;
    let write = |index: u32| file.write_all_at(&BLOCK, u64::from(index % BLOCKS) * BLOCK.len() as u64);
    (0..BLOCKS).try_for_each(write)?;
    file.sync_all()?;

    let mut latencies = histogram()?;
    let start = Instant::now();
    let due = |index: u32| start + Duration::from_secs(1) * index / rate;
    let mut next = 0;
    while start.elapsed() < length {
        std::thread::sleep(due(next).saturating_duration_since(Instant::now()));
        let begun = Instant::now();
        write(next)?;
        file.sync_data()?;

        while due(next) <= begun {
            latencies.saturating_record(due(next).elapsed().as_micros() as u64);
            next += 1;
        }
    }
    Ok(latencies)
}
