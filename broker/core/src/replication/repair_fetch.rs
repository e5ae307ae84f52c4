//! Fetches single batches from another replica, leader or follower, to replace damaged ones.

use std::time::Duration;

use bytes::Bytes;
use millrace_log::PartitionKey;
use millrace_metadata::NodeId;
use millrace_records::{BatchView, LOG_OVERHEAD};
use millrace_replica::can_repair_with;
use millrace_store::BatchMeta;
use millrace_wire::follower_fetch::{FollowedPartition, FollowerFetchRequest, REPAIR_REPLICA_ID};

use super::leader_connection::{Address, ConnectionError, LeaderConnection, SocketOptions};
use crate::Broker;

const MAX_BYTES: i32 = 1 << 20;

/// What a replica has at the damaged offsets.
#[derive(Default)]
pub struct Copies {
    /// Batches that can replace damaged ones.
    pub batches: Vec<Bytes>,
    /// The replica could read all of these offsets, although compaction may have changed or removed their batches.
    pub is_intact: bool,
}

/// Fetches the copies of `damaged` that broker `source` can serve, and verifies their checksums.
///
/// # Errors
/// The broker did not respond.
pub async fn fetch_copies(
    broker: &Broker,
    source: NodeId,
    (topic, index): PartitionKey,
    damaged: &[BatchMeta],
) -> Result<Copies, ConnectionError> {
    let config = broker.config.current();
    let address = Address::of(&broker.image(), source, &config.inter_broker_listener);
    let address = address.ok_or_else(|| std::io::Error::other("the broker has no inter-broker listener"))?;
    let options = SocketOptions::of(&config, &broker.tls);
    let mut connection =
        LeaderConnection::connect(&address, format!("broker-{}-repair", broker.node_id), options).await?;

    let mut copies = Copies { batches: Vec::new(), is_intact: true };
    let mut next_offset = 0;
    for batch in damaged {
        if batch.last_offset < next_offset {
            continue;
        }
        let partition = FollowedPartition {
            topic_id: topic.0,
            index,
            leader_epoch: -1,
            // The log start may lie inside the batch.
            offset: batch.last_offset,
            last_fetched_epoch: -1,
            log_start: -1,
            max_bytes: MAX_BYTES,
            high_watermark: None,
        };
        let request = FollowerFetchRequest {
            max_wait_ms: 0,
            min_bytes: 0,
            max_bytes: MAX_BYTES,
            session_id: 0,
            session_epoch: -1,
            replica_id: REPAIR_REPLICA_ID,
            replica_epoch: -1,
            partitions: &[partition],
            forgotten: &[],
        };
        connection.send(&request).await?;
        let mut records =
            connection.receive(Duration::ZERO).await?.partitions.pop().map(|p| p.records).unwrap_or_default();
        while let Some((copy, last_offset)) = split_batch(&mut records) {
            next_offset = last_offset + 1;
            if damaged.iter().any(|batch| can_repair_with(batch, &copy)) {
                copies.batches.push(copy);
            }
        }
        copies.is_intact &= batch.last_offset < next_offset;
    }
    Ok(copies)
}

/// The next whole batch with a valid checksum, and its last offset.
fn split_batch(records: &mut Bytes) -> Option<(Bytes, i64)> {
    let size = usize::try_from(BatchView::new(records)?.length_field()).ok()? + LOG_OVERHEAD;
    let last_offset = BatchView::new(records.get(..size)?).filter(BatchView::crc_matches)?.last_offset();
    Some((records.split_to(size), last_offset))
}
