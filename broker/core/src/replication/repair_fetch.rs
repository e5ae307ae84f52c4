//! Fetches batches from another replica, leader or follower, to replace damaged ones.

use std::time::Duration;

use bytes::Bytes;
use millrace_metadata::{DirId, ErrorCode, Image};
use millrace_replica::RepairFetch;
use millrace_wire::follower_fetch::{FollowedPartition, FollowerFetchRequest, REPAIR_REPLICA_ID};

use super::leader_connection::{Address, ConnectionError, LeaderConnection, SocketOptions};
use crate::Broker;

const MAX_BYTES: i32 = 1 << 20;

/// The source's batches from the offset on, which are none if it lacks the offset or cannot read it.
///
/// # Errors
/// The source did not respond, or does not serve the partition at the moment, as after a restart. It may have the batches.
pub async fn fetch_copies(broker: &Broker, fetch: RepairFetch) -> Result<Bytes, ConnectionError> {
    // Its storage error would look like damage.
    if is_in_offline_dir(&broker.image(), fetch) {
        return Err(std::io::Error::other("the source's directory is offline").into());
    }

    let config = broker.config.current();
    let address = Address::of(&broker.image(), fetch.source, &config.inter_broker_listener);
    let address = address.ok_or_else(|| std::io::Error::other("the broker has no inter-broker listener"))?;
    let options = SocketOptions::of(&config, &broker.security.tls);
    let mut connection =
        LeaderConnection::connect(&address, format!("broker-{}-repair", broker.node_id), options).await?;

    let (topic, index) = fetch.key;
    let partition = FollowedPartition {
        topic_id: topic.0,
        index,
        leader_epoch: -1,
        offset: fetch.offset,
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

    let mut response = connection.receive(Duration::ZERO).await?;
    let fetched = response.partitions.pop().ok_or_else(|| std::io::Error::other("the response has no partition"))?;
    match ErrorCode::from_code(fetched.error) {
        Some(ErrorCode::None | ErrorCode::OffsetOutOfRange | ErrorCode::KafkaStorageError) => Ok(fetched.records),
        _ => Err(std::io::Error::other(format!("the source returned error {}", fetched.error)).into()),
    }
}

/// A withdrawn replica has [`DirId::LOST`], but still serves its intact batches.
fn is_in_offline_dir(image: &Image, fetch: RepairFetch) -> bool {
    let Some(source) = image.broker(fetch.source) else { return false };
    let dir = image.partition_by_id(fetch.key).and_then(|partition| partition.dir_of(fetch.source));
    dir.is_some_and(|dir| ![DirId::LOST, DirId::UNASSIGNED].contains(&dir) && !source.dirs.contains(&dir))
}
