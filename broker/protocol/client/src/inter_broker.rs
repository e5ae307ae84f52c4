//! The requests between coordinators and partition leaders.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millrace_metadata::{ErrorCode, Image};
use millrace_records::Marker;
use millrace_wire::extensions::{MarkerAttempt, TXN_TOPIC_ID_TAG};
use millrace_wire::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use millrace_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use millrace_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use millrace_wire::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use millrace_wire::messages::{
    AddPartitionsToTxnRequest, ProduceRequest, ProducerId, TransactionalId, WriteTxnMarkersRequest,
};

use crate::connection::Connection;
use crate::error::{Error, check};
use crate::protocol::{
    LAST_VERSION_WITH_TOPIC_NAMES, Offsets, SERVER_TIMEOUT_MS, TopicPartition, str_bytes, topic_name,
};

/// The result for each partition of a response.
pub type PartitionCodes = BTreeMap<TopicPartition, ErrorCode>;

/// The producer whose transaction a request names.
#[derive(Debug, Clone, Copy)]
pub struct TxnWriter<'a> {
    pub transactional_id: &'a str,
    pub producer_id: i64,
    pub producer_epoch: i16,
}

#[doc(hidden)]
pub use crate::compat::in_inter_broker::*;

/// Sends WriteTxnMarkers. `partitions` must be grouped by topic.
///
/// # Errors
/// There was no response. The markers may have been written.
pub async fn send_markers(
    connection: &Connection,
    marker: Marker,
    epoch_per_txn: bool,
    partitions: &[TopicPartition],
    attempt: MarkerAttempt,
) -> Result<PartitionCodes, Error> {
    let topics = partitions.chunk_by(|a, b| a.0 == b.0).map(|topic| {
        let partition_indexes = topic.iter().map(|(_, index)| *index).collect();
        WritableTxnMarkerTopic { name: topic[0].0.clone(), partition_indexes }
    });

    let entry = WritableTxnMarker {
        producer_id: marker.producer_id,
        producer_epoch: marker.producer_epoch,
        transaction_result: marker.committed,
        coordinator_epoch: marker.coordinator_epoch,
        topics: topics.collect(),
        transaction_version: if epoch_per_txn { 2 } else { 1 },
        attempt,
    };

    let response = connection.send(&WriteTxnMarkersRequest { markers: vec![entry] }).await?;
    let topics = response.markers.iter().flat_map(|marker| &marker.topics);
    Ok(topics.flat_map(|t| t.partitions.iter().map(|p| entry_of(&t.name, p.partition_index, p.error_code))).collect())
}

/// Sends AddPartitionsToTxn in the form that only brokers use (KIP-890), with the topic ids from `image`.
///
/// # Errors
/// There was no response, or the whole request was refused.
pub async fn add_partitions_to_txn(
    connection: &Connection,
    writer: TxnWriter<'_>,
    partitions: &BTreeMap<String, BTreeSet<i32>>,
    image: &Image,
    verify_only: bool,
) -> Result<PartitionCodes, Error> {
    let topics = partitions.iter().map(|(topic, indexes)| {
        let indexes = indexes.iter().copied().collect();
        let topic_id = image.topic_id(topic).map(|id| (TXN_TOPIC_ID_TAG, Bytes::copy_from_slice(&id.0)));
        AddPartitionsToTxnTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(indexes)
            .with_unknown_tagged_fields(topic_id.into_iter().collect())
    });

    let transaction = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(TransactionalId(str_bytes(writer.transactional_id)))
        .with_producer_id(ProducerId(writer.producer_id))
        .with_producer_epoch(writer.producer_epoch)
        .with_verify_only(verify_only)
        .with_topics(topics.collect());

    let response = connection.send(&AddPartitionsToTxnRequest::default().with_transactions(vec![transaction])).await?;
    check(writer.transactional_id, response.error_code, None)?;
    let topics = response.results_by_transaction.iter().flat_map(|result| &result.topic_results);
    let codes = topics.flat_map(|t| {
        t.results_by_partition.iter().map(|p| entry_of(&t.name, p.partition_index, p.partition_error_code))
    });
    Ok(codes.collect())
}

/// The high watermarks of those of `partitions` that the broker leads. They must be grouped by topic.
///
/// # Errors
/// There was no response.
pub async fn latest_offsets(connection: &Connection, partitions: &[TopicPartition]) -> Result<Offsets, Error> {
    let latest = |(_, index): &TopicPartition| ListOffsetsPartition {
        partition_index: *index,
        current_leader_epoch: -1,
        timestamp: -1,
    };
    let topics = partitions.chunk_by(|a, b| a.0 == b.0);
    let topics = topics
        .map(|topic| ListOffsetsTopic { name: topic[0].0.clone(), partitions: topic.iter().map(latest).collect() });
    let response =
        connection.send(&ListOffsetsRequest { replica_id: -1, topics: topics.collect(), ..Default::default() }).await?;
    let listed =
        response.topics.iter().flat_map(|topic| topic.partitions.iter().map(|partition| (&topic.name, partition)));
    Ok(listed
        .filter(|(_, p)| p.error_code == 0)
        .map(|(name, p)| ((name.clone(), p.partition_index), p.offset))
        .collect())
}

/// Writes one batch with `acks=all`.
///
/// # Errors
/// The batch may have been written.
pub async fn produce(connection: &Connection, topic: &str, index: i32, batch: Bytes) -> Result<(), Error> {
    let partition = PartitionProduceData::default().with_index(index).with_records(Some(batch));
    let data = TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(vec![partition]);
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(SERVER_TIMEOUT_MS).with_topic_data(vec![data]);
    let response = connection.send_version(LAST_VERSION_WITH_TOPIC_NAMES, &request).await?;
    let result = response.responses.iter().flat_map(|topic| &topic.partition_responses).next();
    check(topic, result.map_or(ErrorCode::UnknownServerError.code(), |partition| partition.error_code), None)
}

fn entry_of(topic: &str, index: i32, code: i16) -> (TopicPartition, ErrorCode) {
    ((topic.to_owned(), index), ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError))
}
