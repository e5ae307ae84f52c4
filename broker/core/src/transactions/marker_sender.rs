//! Sends the markers of decided transactions to the partition leaders, until each is committed
//! (`TransactionMarkerChannelManager.scala`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use millrace_client::inter_broker::{PartitionCodes, write_markers};
use millrace_metadata::names::TRANSACTION_STATE;
use millrace_metadata::{ErrorCode, NodeId};
use millrace_tasks::critical;
use millrace_transactions::MarkerTask;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::JoinSet;

use super::markers;
use crate::Broker;
use crate::peers::Lane;

/// The pause before a retry doubles between these bounds. New metadata ends it early.
const MIN_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// Failures are normal during a failover. After this many attempts they are logged, and again as often.
const WARN_EVERY: u64 = 30;

type Partitions = Vec<(String, i32)>;

/// Runs until it is dropped.
pub async fn run(broker: Arc<Broker>, mut tasks: UnboundedReceiver<MarkerTask>) {
    let mut running = JoinSet::new();
    while let Some(task) = tasks.recv().await {
        while running.try_join_next().is_some() {}
        running.spawn(critical("marker-writer", complete(broker.clone(), task)));
    }
}

async fn complete(broker: Arc<Broker>, task: MarkerTask) {
    let all = task.partitions.iter().flat_map(|(topic, indexes)| indexes.iter().map(|index| (topic.clone(), *index)));
    let (mut left, mut backoff, mut images): (Partitions, _, _) = (all.collect(), MIN_BACKOFF, broker.images.clone());
    for attempt in (1..).take_while(|_| broker.transactions.is_pending(&task)) {
        let mut cause = "the partition has no leader".to_owned();
        let image = images.borrow_and_update().clone();
        let own = image.partition(TRANSACTION_STATE, broker.transactions.partition_for(&task.transactional_id));
        let is_as_new_as_task = own.is_some_and(|own| own.leader_epoch >= task.marker.coordinator_epoch);
        let mut by_leader: BTreeMap<NodeId, Partitions> = BTreeMap::new();
        for (topic, index) in std::mem::take(&mut left) {
            match image.partition(&topic, index) {
                Some(partition) if partition.has_leader() => {
                    by_leader.entry(partition.leader).or_default().push((topic, index))
                }
                // The topic was deleted: a coordinator adds only partitions that it knows, and the image that made its
                // successor the leader is at least as new.
                None if is_as_new_as_task => {}
                _ => left.push((topic, index)),
            }
        }
        let sent = by_leader.into_iter().map(|(leader, partitions)| send(&broker, &task, leader, partitions));
        for (failed, error) in join_all(sent).await {
            if !failed.is_empty() {
                cause = error;
                left.extend(failed);
            }
        }
        let Some((topic, partition)) = left.last() else { return broker.transactions.markers_written(&task) };
        if attempt % WARN_EVERY == 0 {
            let transactional_id = &*task.transactional_id;
            tracing::warn!(transactional_id, topic, partition, cause, "failed to write a transaction marker; retrying");
        }
        let _ = tokio::time::timeout(backoff, images.changed()).await;
        backoff = (backoff * 2).min(MAX_BACKOFF);
    }
}

/// Returns the partitions that must be tried again, and why the last one failed.
async fn send(broker: &Broker, task: &MarkerTask, leader: NodeId, mut partitions: Partitions) -> (Partitions, String) {
    let sent: Result<PartitionCodes, String> = if leader == broker.node_id {
        let written = markers::write(broker, task.marker, task.epoch_per_txn, &partitions).await;
        Ok(partitions.iter().cloned().zip(written).collect())
    } else {
        let (marker, partitions) = ((task.marker, task.epoch_per_txn), &partitions);
        broker
            .call_peer((leader, Lane::Markers), |peer| async move { write_markers(&peer, marker, partitions).await })
            .await
    };
    let codes = match sent {
        Ok(codes) => codes,
        Err(error) => return (partitions, error),
    };
    // A newer epoch in the partition means that this transaction has already ended there. A fenced coordinator retries
    // until it learns that it no longer leads.
    let done = [ErrorCode::None, ErrorCode::InvalidProducerEpoch];
    partitions.retain(|partition| !codes.get(partition).is_some_and(|code| done.contains(code)));
    let code = partitions.last().and_then(|partition| codes.get(partition));
    (partitions, code.map_or("", |code| code.default_message()).to_owned())
}
