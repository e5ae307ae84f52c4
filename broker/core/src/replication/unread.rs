//! What consumers have yet to receive, from a local replica or from the leader.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use millrace_client::CallError;
use millrace_metadata::NodeId;
use millrace_replica::Unread;
use millrace_wire::extensions::{ConsumerPosition, UnreadRange};
use tokio::time::timeout;

use crate::Broker;
use crate::peers::Lane;

/// Covers all requests to one leader. A scrape waits for it.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

pub fn unread_range(unread: Unread) -> UnreadRange {
    UnreadRange {
        error_code: 0,
        log_start_offset: unread.log_start,
        last_stable_offset: unread.last_stable,
        high_watermark: unread.high_watermark,
        first_offset: unread.first.map_or(unread.high_watermark, |first| first.offset),
        timestamp: unread.first.map_or(-1, |first| first.timestamp),
    }
}

/// The range after each position, in their order. `None` where the leader does not report it.
pub async fn query_leaders(broker: &Broker, positions: &[ConsumerPosition]) -> Vec<Option<UnreadRange>> {
    let image = broker.image();
    let mut by_leader: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
    for (index, position) in positions.iter().enumerate() {
        let partition = image.topic(&position.topic).and_then(|topic| topic.partition(position.partition));
        if let Some(partition) = partition.filter(|partition| partition.has_leader()) {
            by_leader.entry(partition.leader).or_default().push(index);
        }
    }

    let responses =
        join_all(by_leader.iter().map(|(leader, indexes)| query(broker, *leader, positions, indexes))).await;

    let mut ranges = vec![None; positions.len()];
    for (indexes, response) in by_leader.values().zip(responses) {
        for (index, range) in indexes.iter().zip(response) {
            ranges[*index] = range;
        }
    }
    ranges
}

async fn query(
    broker: &Broker,
    leader: NodeId,
    positions: &[ConsumerPosition],
    indexes: &[usize],
) -> Vec<Option<UnreadRange>> {
    let wanted: Vec<_> = indexes.iter().map(|index| positions[*index].clone()).collect();
    let call = broker.send_to_peer(leader, Lane::ConsumerLag, async |peer| peer.describe_lag(&wanted).await);
    let result =
        timeout(QUERY_TIMEOUT, call).await.unwrap_or_else(|elapsed| Err(CallError::Indeterminate(elapsed.to_string())));
    result.inspect_err(|error| tracing::debug!(leader, %error, "consumer lag query failed")).unwrap_or_default()
}
