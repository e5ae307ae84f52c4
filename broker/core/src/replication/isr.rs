//! Sends the ISR changes of the partitions that this broker leads to the controller (Kafka's `AlterPartitionManager`).
//! One command is in flight at a time. A change whose outcome is unknown stays pending.

use std::time::Duration;

use millrace_metadata::command::{Command, IsrChange, IsrState, PerPartition, Reply};
use tokio::time::sleep;

use super::Replication;

/// Delay before a retry, after no response or a retriable error.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// Proposes ISR changes until the future is dropped.
pub async fn run(replication: Replication) {
    loop {
        replication.replicas.wait_for_isr_changes().await;
        loop {
            let changes = replication.replicas.isr_changes(replication.clock.monotonic_ms());
            if changes.is_empty() {
                break;
            }
            let response = propose(&replication, &changes).await;
            if replication.replicas.handle_isr_response(changes, response) {
                sleep(RETRY_BACKOFF).await;
            }
        }
    }
}

/// Returns `None` if the command failed or its outcome is unknown.
async fn propose(replication: &Replication, changes: &[IsrChange]) -> Option<PerPartition<IsrState>> {
    let before: Vec<usize> = changes.iter().map(|change| isr_size(replication, change)).collect();
    let command = Command::AlterPartition {
        broker: replication.node_id,
        broker_epoch: *replication.epoch.borrow(),
        changes: changes.to_vec(),
    };

    match replication.controller.submit(command).await {
        Ok(Reply::AlterPartition(Ok(results))) => {
            // First apply whatever else changed with this decision, such as the minimum ISR size.
            let index = replication.controller.images().borrow().index;
            drop(replication.served.clone().wait_for(|served| *served >= index).await);
            update_metrics(replication, changes, &before, &results);
            Some(results)
        }
        Ok(Reply::AlterPartition(Err(error))) | Err(error) => {
            replication.meters.count_failed_isr_updates(changes.len());
            tracing::info!(%error, changes = changes.len(), "failed to update ISRs; retrying");
            None
        }
        Ok(_) => None,
    }
}

fn isr_size(replication: &Replication, change: &IsrChange) -> usize {
    let partition = replication.replicas.partition_by_id(&change.topic, change.partition);
    partition.map_or(0, |partition| partition.state().isr.len())
}

/// `results` follows the order of `changes`.
fn update_metrics(
    replication: &Replication,
    changes: &[IsrChange],
    before: &[usize],
    results: &PerPartition<IsrState>,
) {
    for ((change, before), (key, result)) in changes.iter().zip(before).zip(results) {
        match result {
            Ok(state) if *key == (change.topic, change.partition) => {
                replication.meters.count_isr_change(*before, state.isr.len())
            }
            Ok(_) => {}
            Err(_) => replication.meters.count_failed_isr_updates(1),
        }
    }
}
