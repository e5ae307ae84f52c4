//! Measures the disk's own rate with `fio`.

use std::process::Command;

use anyhow::Context;
use serde_json::Value;

use super::{Options, fill_page_cache};

/// MB per second when 1 MiB writes to a new file are each followed by `fdatasync`: the better of direct and buffered I/O.
pub fn synced_rate(options: &Options) -> anyhow::Result<f64> {
    let rate = |direct: &str| {
        let dir = tempfile::tempdir()?;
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
