//! What a group coordinator asks of the share coordinators: to create, reset, delete and describe a group's state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use millrace_client::inter_broker::latest_offsets;
use millrace_groups::share_types::{ChangeKind, StateChange};
use millrace_metadata::{ApiError, ErrorCode};
use millrace_share::{ShareKey, ShareState, StateRequest, TopicPartition};
use tokio::time::{Instant, timeout_at};

use super::persister;
use crate::Broker;
use crate::peers::Lane;

const MAX_CONCURRENT_CALLS: usize = 32;
/// Shorter than a client's default request timeout, and than the time for which a change blocks its group.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The partitions that were not changed, or may not have been.
pub type Failures = BTreeMap<TopicPartition, ApiError>;

/// Performs a change and reports it to the group. It goes on if the future is dropped.
///
/// # Errors
/// The group coordinator has moved, or a member joined a group that was being deleted.
pub fn apply(
    broker: &Arc<Broker>,
    change: StateChange,
) -> impl Future<Output = Result<Failures, ApiError>> + Send + use<> {
    let broker = broker.clone();
    let task = tokio::spawn(async move {
        let requests = change.partitions.iter().map(|(partition, start_offset)| match change.kind {
            ChangeKind::Initialize => {
                (*partition, StateRequest::Initialize { state_epoch: change.state_epoch, start_offset: *start_offset })
            }
            ChangeKind::DeleteTopics(_) | ChangeKind::DeleteGroup => (*partition, StateRequest::Delete),
        });

        let results = call_all(&broker, &change.group_id, requests.collect()).await;
        let failures: Failures = results.into_iter().filter_map(|(p, result)| Some((p, result.err()?))).collect();
        if let Some(error) = failures.values().find(|error| error.code != ErrorCode::UnknownTopicId) {
            tracing::warn!(group = change.group_id, partitions = failures.len(), %error, "failed to change share state");
        }
        broker.coordinators.groups.finish_share_change(&change, &failures.keys().copied().collect()).await?;
        Ok(failures)
    });

    async move { task.await.map_err(|_| ErrorCode::NotCoordinator)? }
}

/// Deletes a share group after its state.
///
/// # Errors
/// The group still exists, but may have lost some of its state.
pub async fn delete_group(broker: Arc<Broker>, id: String) -> Result<(), ErrorCode> {
    let change = broker.coordinators.groups.delete_share_offsets(&id, None).await.map_err(|error| error.code)?;
    let failures = apply(&broker, change).await.map_err(|error| error.code)?;
    match failures.values().next() {
        Some(error) => Err(error.code),
        None => Ok(()),
    }
}

/// The position of a group in one partition.
#[derive(Debug, Clone, Copy)]
pub struct Position {
    /// −1 if the group has not read the partition.
    pub start_offset: i64,
    pub leader_epoch: i32,
    /// `None` without a start offset, or if the partition's leader did not respond.
    pub lag: Option<i64>,
}

pub async fn positions(
    broker: &Broker,
    group: &str,
    partitions: &[TopicPartition],
) -> BTreeMap<TopicPartition, Result<Position, ApiError>> {
    let states = call_all(broker, group, partitions.iter().map(|p| (*p, StateRequest::Summary)).collect()).await;
    let started = states.iter().filter(|(_, state)| state.as_ref().is_ok_and(|state| state.start_offset >= 0));
    let ends = end_offsets(broker, started.map(|(partition, _)| *partition).collect()).await;
    states
        .into_iter()
        .map(|(partition, state)| (partition, state.map(|state| position(&state, ends.get(&partition).copied()))))
        .collect()
}

fn position(state: &ShareState, end: Option<i64>) -> Position {
    let lag = end.and_then(|end| state.lag(end));
    Position { start_offset: state.start_offset, leader_epoch: state.leader_epoch, lag }
}

async fn call_all(
    broker: &Broker,
    group: &str,
    requests: Vec<(TopicPartition, StateRequest)>,
) -> BTreeMap<TopicPartition, Result<ShareState, ApiError>> {
    let group = &Arc::<str>::from(group);
    let deadline = Instant::now() + TIMEOUT;
    let calls = stream::iter(requests).map(|((topic, partition), request)| async move {
        let key = ShareKey { group: group.clone(), topic, partition };
        let is_in_time = Instant::now() < deadline;
        let result =
            if is_in_time { timeout_at(deadline, persister::call(broker, &key, &request)).await.ok() } else { None };
        ((topic, partition), result.unwrap_or_else(|| Err(ErrorCode::CoordinatorNotAvailable.into())))
    });
    calls.buffer_unordered(MAX_CONCURRENT_CALLS).collect().await
}

/// The high watermarks of those partitions whose leaders respond.
async fn end_offsets(broker: &Broker, partitions: Vec<TopicPartition>) -> BTreeMap<TopicPartition, i64> {
    let image = broker.image();
    let mut ends = BTreeMap::new();
    let mut remote: BTreeMap<i32, Vec<(String, i32)>> = BTreeMap::new();
    for (topic, index) in partitions {
        let leader = image.partition_by_id((topic, index)).map_or(-1, |partition| partition.leader);
        if leader == broker.node_id {
            ends.extend(
                broker.replicas.partition_by_id(&topic, index).map(|log| ((topic, index), log.high_watermark())),
            );
        } else if let Some(name) = image.topic_name(&topic) {
            remote.entry(leader).or_default().push((name.to_owned(), index));
        }
    }

    let asked = remote.iter().map(|(leader, partitions)| {
        broker.send_to_peer(*leader, Lane::Share, move |peer| async move { latest_offsets(&peer, partitions).await })
    });
    let found = futures::future::join_all(Vec::from_iter(asked)).await.into_iter().flatten().flatten();
    ends.extend(found.filter_map(|((name, index), end)| Some(((image.topic_id(&name)?, index), end))));
    ends
}
