//! Runs partition reassignments with a progress bar.

use std::collections::BTreeSet;
use std::time::Duration;

use millrace_admin::placement::{Moving, Placement};
pub use millrace_admin::reassign::{begin, cancel, moving};
use millrace_admin::replica_sizes::Sizes;
use millrace_client::Client;

use crate::error::Error;
use crate::output::Progress;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Reassigns partitions, `at_once` at a time, and waits for them and for those `begun` by an earlier command.
pub async fn execute(client: &Client, partitions: &[Placement], at_once: usize, begun: &[Moving]) -> Result<(), Error> {
    let is_new =
        |moving: &&Moving| !partitions.iter().any(|p| p.topic == moving.topic && p.partition == moving.partition);
    let ours: Vec<Placement> =
        partitions.iter().cloned().chain(begun.iter().filter(is_new).map(Moving::then)).collect();
    let keys: BTreeSet<(&str, i32)> = ours.iter().map(|placed| (placed.topic.as_str(), placed.partition)).collect();
    let mut progress = Progress::bytes(0);
    let mut before = None;
    let mut to_come = partitions;

    loop {
        let under_way = moving(client).await?;
        let moves = under_way.iter().filter(|m| keys.contains(&(m.topic.as_str(), m.partition))).count();
        if moves == 0 && to_come.is_empty() {
            return Ok(());
        }

        let (next, later) = to_come.split_at(at_once.saturating_sub(moves).min(to_come.len()));
        if !next.is_empty() {
            begin(client, next).await?;
            to_come = later;
        }

        if progress.is_visible() {
            let (here, all) = Sizes::fetch(client).await?.arrived(&ours);
            let before = *before.get_or_insert(here);
            let done = ours.len().saturating_sub(moves + later.len() + next.len());
            progress.note(format!("{done}/{} partitions, ", ours.len()), all.saturating_sub(before));
            progress.at(here.saturating_sub(before));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
