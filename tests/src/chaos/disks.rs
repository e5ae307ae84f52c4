//! Replaces what nodes have stored: with nothing, with a snapshot, or with a backup.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::cluster::Cluster;
use crate::damage::replace_dir;
use crate::harness::program;

/// How long a replica misses writes, so that the others can remove tombstones and markers meanwhile.
pub const ABSENCE: Duration = Duration::from_secs(3);

/// The first also has the metadata log.
fn log_dirs(cluster: &Cluster, id: i32) -> [PathBuf; 2] {
    let first = cluster.spec(id).data_dir();
    [first.clone(), first.with_file_name("data-2")]
}

/// Gives each broker two directories, and its cleaner a pace of its own.
pub fn configure(cluster: &mut Cluster) -> Result<()> {
    for (id, backoff_ms) in cluster.brokers().into_iter().zip(["200", "500", "4000"].into_iter().cycle()) {
        let dirs = log_dirs(cluster, id).map(|dir| dir.display().to_string()).join(",");
        let spec = cluster.spec_mut(id)?;
        *spec = spec.clone().set("log.dirs", &dirs).set("log.cleaner.backoff.ms", backoff_ms);
    }
    Ok(())
}

pub fn replace_disk(cluster: &mut Cluster, id: i32) -> Result<()> {
    cluster.kill9(id)?;
    Ok(fs::remove_dir_all(&log_dirs(cluster, id)[1])?)
}

/// Copies a running broker's stores, kills it later, and puts the copies back.
pub fn roll_back(cluster: &mut Cluster, id: i32, kills_all: bool) -> Result<()> {
    let stores = log_dirs(cluster, id).map(|dir| dir.join("store"));
    let copies = ["snapshot", "snapshot-2"].map(|name| cluster.spec(id).dir.path().join(name));
    cluster.pause(id)?;
    stores.iter().zip(&copies).try_for_each(|(store, copy)| replace_dir(store, copy))?;
    cluster.resume(id)?;
    std::thread::sleep(ABSENCE);

    for other in cluster.brokers().into_iter().filter(|other| kills_all && *other != id) {
        cluster.kill9(other)?;
    }
    cluster.kill9(id)?;
    stores.iter().zip(&copies).try_for_each(|(store, copy)| replace_dir(copy, store))
}

pub fn back_up(cluster: &Cluster, backup: &Path) -> Result<()> {
    /// The backup is complete, but a broker is still repairing a replica.
    const REPORTS_DAMAGE: i32 = 6;

    let output = backup_command(cluster, "create", backup).output()?;
    let has_damage = String::from_utf8_lossy(&output.stderr).contains("the backup includes damage");
    ensure!(output.status.code() == Some(if has_damage { REPORTS_DAMAGE } else { 0 }), "backup create: {output:?}");
    Ok(())
}

/// Restarts a cluster of combined nodes from the backup.
pub fn restore(cluster: &mut Cluster, backup: &Path) -> Result<()> {
    cluster.ids().into_iter().try_for_each(|id| cluster.kill9(id))?;
    for id in cluster.ids() {
        let dirs = log_dirs(cluster, id);
        dirs.iter().try_for_each(fs::remove_dir_all)?;
        let output = backup_command(cluster, "restore", backup).args(dirs).arg(format!("--node={id}")).output()?;
        ensure!(output.status.success(), "backup restore: {output:?}");
    }
    cluster.ids().into_iter().try_for_each(|id| cluster.spawn(id))
}

fn backup_command(cluster: &Cluster, action: &str, backup: &Path) -> Command {
    let mut command = Command::new(program("millrace"));
    command.args(["--timeout", "60", "--bootstrap-server", &cluster.bootstrap(), "backup", action]).arg(backup);
    command
}
