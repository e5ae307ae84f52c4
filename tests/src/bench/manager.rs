//! The benchmark of `millrace manager`.

use std::process::Command;
use std::time::Instant;

use anyhow::{Result, ensure};
use serde_json::Value;

use super::Variant;
use super::scenarios::{Bench, Row};
use crate::harness::{Dir, program};

/// Row names for the command line.
pub const ROWS: [Row; 1] = [("managed-cluster", Bench::managed_cluster)];

impl Bench {
    /// Times `millrace cluster create`, which also starts the manager, until the cluster is ACTIVE.
    fn managed_cluster(&mut self, variant: Variant) -> Result<()> {
        if variant != Variant::Millrace {
            return Ok(());
        }
        let dir = Dir::temp()?;
        let cluster = |args: &[&str]| -> Result<Value> {
            let mut command = Command::new(program("millrace"));
            let output =
                command.arg("cluster").args(args).args(["-o", "json", "--data-dir"]).arg(dir.path()).output()?;
            ensure!(output.status.success(), "cluster {args:?}: {}", String::from_utf8_lossy(&output.stderr));
            Ok(serde_json::from_slice(&output.stdout)?)
        };
        let start = Instant::now();
        let created = cluster(&["create", "bench", "--broker-count", "3", "--racks", "a,b,c"]);
        let (elapsed, deleted) = (start.elapsed(), cluster(&["delete", "bench", "--yes"]));
        let created = created?;
        ensure!(created["status"]["state"] == "ACTIVE", "{created}");
        self.add("managed cluster of three brokers, s until ACTIVE", variant, elapsed.as_secs_f64());
        deleted.map(drop)
    }
}
