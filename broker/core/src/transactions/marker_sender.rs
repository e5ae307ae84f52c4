//! Sends the markers of decided transactions to the partition leaders, until each is committed
//! (`TransactionMarkerChannelManager.scala`).

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::future::join_all;
use millrace_client::inter_broker::send_markers;
use millrace_metadata::{ErrorCode, NodeId};
use millrace_tasks::{Backoff, critical};
use millrace_transactions::{MarkerRequest, MarkerTask};
use millrace_wire::extensions::{MarkerAttempt, MarkerLeadership};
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
pub fn run(broker: Arc<Broker>, tasks: UnboundedReceiver<MarkerTask>) -> BoxFuture<'static, ()> {
    Box::pin(receive_tasks(broker, tasks))
}

async fn receive_tasks(broker: Arc<Broker>, mut tasks: UnboundedReceiver<MarkerTask>) {
    let mut running = JoinSet::new();
    while let Some(task) = tasks.recv().await {
        while running.try_join_next().is_some() {}
        running.spawn(critical("marker-writer", complete(broker.clone(), task)));
    }
}

async fn complete(broker: Arc<Broker>, task: MarkerTask) {
    let all = task.partitions.iter().flat_map(|(topic, indexes)| indexes.iter().map(|index| (topic.clone(), *index)));
    let mut left: Partitions = all.collect();
    let mut backoff = Backoff::new(MIN_BACKOFF, MAX_BACKOFF);
    let mut images = broker.images.clone();

    for attempt in 1.. {
        // The coordinator follows each image before it is published here.
        let image = images.borrow_and_update().clone();
        let Some(plan) = broker.coordinators.transactions.plan_markers(&task, &image, left) else { return };
        left = plan.postponed;

        let mut cause = "the partition has no leader".to_owned();
        let sent = plan.by_leader.iter().map(|(leader, request)| send(&broker, &task, *leader, request));
        for (failed, error) in join_all(sent).await {
            if !failed.is_empty() {
                cause = error;
                left.extend(failed);
            }
        }
        let Some((topic, partition)) = left.last() else {
            return broker.coordinators.transactions.markers_written(&task);
        };
        if attempt % WARN_EVERY == 0 {
            let transactional_id = &*task.transactional_id;
            tracing::warn!(transactional_id, topic, partition, cause, "failed to write a transaction marker; retrying");
        }
        let _ = tokio::time::timeout(backoff.next_delay(), images.changed()).await;
    }
}

/// Returns the partitions that must be tried again, and why the last one failed.
async fn send(broker: &Broker, task: &MarkerTask, leader: NodeId, request: &MarkerRequest) -> (Partitions, String) {
    let mut partitions: Partitions = request.partitions.keys().cloned().collect();
    let sent = if leader == broker.node_id {
        let written = markers::write_attempt(broker, task.marker, task.epoch_per_txn, request).await;
        Ok(partitions.iter().cloned().zip(written).collect())
    } else {
        let partitions = &partitions;
        broker
            .send_to_peer(leader, Lane::Markers, |peer| async move {
                send_markers(&peer, task.marker, task.epoch_per_txn, partitions, encode_attempt(request)).await
            })
            .await
    };

    let codes = match sent {
        Ok(codes) => codes,
        // A marker that is written twice has no further effect.
        Err(error) => return (partitions, error.to_string()),
    };

    // A newer epoch in the partition means that this transaction has already ended there. A fenced coordinator retries
    // until it learns that it no longer leads.
    let done = [ErrorCode::None, ErrorCode::InvalidProducerEpoch];
    partitions.retain(|partition| !codes.get(partition).is_some_and(|code| done.contains(code)));

    let code = partitions.last().and_then(|partition| codes.get(partition));
    (partitions, code.map_or("", |code| code.default_message()).to_owned())
}

fn encode_attempt(request: &MarkerRequest) -> MarkerAttempt {
    let leaderships = request
        .partitions
        .values()
        .map(|led| MarkerLeadership { topic_id: led.topic_id.0, leader_epoch: led.leader_epoch });
    MarkerAttempt {
        coordinator_partition: request.attempt.coordinator_partition,
        metadata_index: request.attempt.metadata_index.cast_signed(),
        number: request.attempt.number.cast_signed(),
        leaderships: leaderships.collect(),
    }
}
