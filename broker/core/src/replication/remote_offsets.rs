//! Looks up high watermarks and record timestamps of partitions without a local replica, for the consumer lag metrics.
//! It fetches from their leaders as a consumer.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use millrace_metadata::{NodeId, TopicId};
use millrace_records::BatchView;
use millrace_wire::follower_fetch::{FetchedPartition, FollowedPartition, FollowerFetchRequest};
use tokio::time::timeout;

use super::leader_connection::{Address, ConnectionError, LeaderConnection, SocketOptions};
use crate::Broker;

/// Covers all requests to one leader.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(500);
/// Limit per leader and lookup. Each response has one batch, and so yields one timestamp.
const MAX_REQUESTS: usize = 8;
/// A consumer has no replica id, and this one sends no epochs.
const NONE: i32 = -1;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct OffsetLookup {
    pub topic: TopicId,
    pub index: i32,
    /// The record whose timestamp is needed.
    pub offset: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OffsetInfo {
    pub high_watermark: i64,
    /// Largest timestamp of the record's batch, in Unix milliseconds. `None` if the batch was not fetched.
    pub timestamp_ms: Option<i64>,
}

type CachedConnection = (Address, LeaderConnection);

/// Keeps connections to leaders open between lookups.
#[derive(Debug, Default)]
pub struct RemoteOffsets {
    connections: BTreeMap<NodeId, CachedConnection>,
}

impl RemoteOffsets {
    /// Queries the leaders. `lookups` must name each partition at most once. Failed lookups are omitted.
    pub async fn look_up(&mut self, broker: &Broker, lookups: &[OffsetLookup]) -> Vec<(OffsetLookup, OffsetInfo)> {
        let image = broker.image();
        let mut leaders: BTreeMap<NodeId, Vec<OffsetLookup>> = BTreeMap::new();
        for lookup in lookups {
            let partition = image.topic_by_id(&lookup.topic).and_then(|topic| topic.partition(lookup.index));
            if let Some(partition) = partition.filter(|partition| partition.has_leader()) {
                leaders.entry(partition.leader).or_default().push(*lookup);
            }
        }

        let queries = leaders.into_iter().map(|(leader, lookups)| {
            let connection = self.connections.remove(&leader);
            async move { (leader, timeout(LOOKUP_TIMEOUT, query_leader(broker, leader, connection, lookups)).await) }
        });
        let mut found = Vec::new();

        for (leader, response) in join_all(queries).await {
            match response {
                Ok(Ok((connection, infos))) => {
                    self.connections.insert(leader, connection);
                    found.extend(infos);
                }
                Ok(Err(error)) => tracing::debug!(leader, %error, "offset lookup for consumer lag failed"),
                Err(_) => tracing::debug!(leader, "offset lookup for consumer lag timed out"),
            }
        }

        found
    }
}

async fn query_leader(
    broker: &Broker,
    leader: NodeId,
    connection: Option<CachedConnection>,
    lookups: Vec<OffsetLookup>,
) -> Result<(CachedConnection, Vec<(OffsetLookup, OffsetInfo)>), ConnectionError> {
    let config = broker.config.current();
    let address = Address::of(&broker.image(), leader, &config.inter_broker_listener);
    let address = address.ok_or_else(|| std::io::Error::other("the leader has no inter-broker listener"))?;
    let mut connection = match connection {
        Some((at, connection)) if at == address => connection,
        _ => {
            let options = SocketOptions::of(&config, &broker.tls);
            LeaderConnection::connect(&address, format!("broker-{}-lag", broker.node_id), options).await?
        }
    };

    let mut found: BTreeMap<OffsetLookup, OffsetInfo> = BTreeMap::new();
    let mut pending = lookups;
    for _ in 0..MAX_REQUESTS {
        pending.sort_unstable();
        for (lookup, info) in fetch(&mut connection, &pending).await? {
            // At the high watermark there is no record to fetch.
            if info.timestamp_ms.is_some() || info.high_watermark <= lookup.offset {
                pending.retain(|other| *other != lookup);
            }
            found.insert(lookup, info);
        }

        pending.retain(|lookup| found.contains_key(lookup));
        if pending.is_empty() {
            break;
        }
    }

    Ok(((address, connection), found.into_iter().collect()))
}

async fn fetch(
    connection: &mut LeaderConnection,
    lookups: &[OffsetLookup],
) -> Result<Vec<(OffsetLookup, OffsetInfo)>, ConnectionError> {
    let partition = |lookup: &OffsetLookup| FollowedPartition {
        topic_id: lookup.topic.0,
        index: lookup.index,
        leader_epoch: NONE,
        offset: lookup.offset,
        last_fetched_epoch: NONE,
        log_start: NONE.into(),
        max_bytes: 1,
        high_watermark: None,
    };

    let partitions: Vec<FollowedPartition> = lookups.iter().map(partition).collect();
    let request = FollowerFetchRequest {
        max_wait_ms: 0,
        min_bytes: 0,
        // The leader returns the first batch regardless of this limit.
        max_bytes: 1,
        session_id: 0,
        session_epoch: NONE,
        replica_id: NONE,
        replica_epoch: NONE.into(),
        partitions: &partitions,
        forgotten: &[],
    };

    connection.send(&request).await?;
    let response = connection.receive(Duration::ZERO).await?;
    let to_info = |fetched: FetchedPartition| {
        let lookup =
            lookups.iter().find(|lookup| (lookup.topic.0, lookup.index) == (fetched.topic_id, fetched.index))?;
        let ms = BatchView::new(&fetched.records).map(|batch| batch.max_timestamp());
        (fetched.high_watermark >= 0)
            .then_some((*lookup, OffsetInfo { high_watermark: fetched.high_watermark, timestamp_ms: ms }))
    };
    Ok(response.partitions.into_iter().filter_map(to_info).collect())
}
