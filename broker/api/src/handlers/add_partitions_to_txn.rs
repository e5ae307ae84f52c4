//! AddPartitionsToTxn (`KafkaApis.handleAddPartitionsToTxnRequest`). Clients send versions 0–3. Brokers send later ones,
//! to add or verify a partition before its first write (KIP-890).

use futures::future::join_all;
use millrace_core::transactions::verification::{Mode, Refused, ask_local};
use millrace_metadata::{ErrorCode, features};
use millrace_security::Operation;
use millrace_transactions::Partitions;
use millrace_wire::extensions::TXN_TOPIC_ID_TAG;
use millrace_wire::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use millrace_wire::messages::add_partitions_to_txn_response::*;
use millrace_wire::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

use crate::transactions::{for_connection, for_version, producer, reconnect_if_stale};
use crate::{Cx, Response};

const PRODUCER_FENCED: i16 = 2;
const FROM_BROKER: i16 = 4;

pub async fn handle(cx: Cx, request: AddPartitionsToTxnRequest) -> Response<AddPartitionsToTxnResponse> {
    let version = cx.version();
    if version < FROM_BROKER {
        let results = topic_results(&request.v3_and_below_topics, version, &for_client(&cx, &request).await);
        return Response::Send(AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(results));
    }
    if !cx.allows_cluster(Operation::ClusterAction) {
        return Response::Send(refuse(&request, version, ErrorCode::ClusterAuthorizationFailed));
    }

    let results = request.transactions.iter().map(async |txn| {
        AddPartitionsToTxnResult::default()
            .with_transactional_id(txn.transactional_id.clone())
            .with_topic_results(topic_results(&txn.topics, version, &for_broker(&cx, txn).await))
    });
    Response::Send(AddPartitionsToTxnResponse::default().with_results_by_transaction(join_all(results).await))
}

async fn for_client(cx: &Cx, request: &AddPartitionsToTxnRequest) -> Result<Refused, ErrorCode> {
    let id = &request.v3_and_below_transactional_id;
    let coordinator = cx.authorize_transactional_id(Operation::Write, id).map_err(|error| error.code)?;
    let partitions = match check(cx, &request.v3_and_below_topics, |topic| cx.allows_topic(Operation::Write, topic)) {
        Ok(partitions) => partitions,
        Err(refused) => return Ok(refused),
    };
    let producer = producer(request.v3_and_below_producer_id, request.v3_and_below_producer_epoch);
    let coordinator = for_connection(cx, coordinator);
    coordinator.add(id, producer, &partitions, false).await.map_err(|error| reconnect_if_stale(cx, error))?;
    Ok(Refused::new())
}

async fn for_broker(cx: &Cx, txn: &AddPartitionsToTxnTransaction) -> Result<Refused, ErrorCode> {
    features::require_transactions(&cx.broker.image()).map_err(|error| error.code)?;
    let mode = if txn.verify_only { Mode::Verify } else { Mode::Add };
    let writer = producer(txn.producer_id, txn.producer_epoch);
    match check(cx, &txn.topics, |_| true) {
        Ok(partitions) => ask_local(&cx.broker, &txn.transactional_id, writer, &partitions, mode).await,
        Err(refused) => Ok(refused),
    }
}

/// One bad partition fails all of them.
fn check(cx: &Cx, topics: &[AddPartitionsToTxnTopic], may_write: impl Fn(&str) -> bool) -> Result<Partitions, Refused> {
    let image = cx.broker.image();
    let mut partitions = Partitions::new();
    let mut codes = Refused::new();
    for topic in topics.iter().filter(|topic| !topic.partitions.is_empty()) {
        let is_allowed = may_write(&topic.name);
        // Markers go to the topic that has this name here, which must be the one that the leader writes to.
        let leaders_id = topic.unknown_tagged_fields.get(&TXN_TOPIC_ID_TAG);
        let is_recreated = leaders_id.zip(image.topic_id(&topic.name)).is_some_and(|(theirs, own)| theirs[..] != own.0);
        let is_read_only = image.topic(&topic.name).is_some_and(|known| known.is_read_only());

        partitions.entry(topic.name.to_string()).or_default().extend(&topic.partitions);
        for index in &topic.partitions {
            let code = if !is_allowed {
                ErrorCode::TopicAuthorizationFailed
            } else if image.partition(&topic.name, *index).is_none() || is_recreated {
                ErrorCode::UnknownTopicOrPartition
            } else if is_read_only {
                match leaders_id {
                    // The leader has seen a promotion that this broker has not applied yet.
                    Some(_) => ErrorCode::UnknownTopicOrPartition,
                    None => ErrorCode::PolicyViolation,
                }
            } else {
                ErrorCode::OperationNotAttempted
            };
            codes.insert((topic.name.to_string(), *index), code);
        }
    }
    if codes.values().all(|code| *code == ErrorCode::OperationNotAttempted) { Ok(partitions) } else { Err(codes) }
}

fn topic_results(
    topics: &[AddPartitionsToTxnTopic],
    version: i16,
    outcome: &Result<Refused, ErrorCode>,
) -> Vec<AddPartitionsToTxnTopicResult> {
    topics.iter().map(|topic| topic_result(topic, version, outcome)).collect()
}

fn topic_result(
    topic: &AddPartitionsToTxnTopic,
    version: i16,
    outcome: &Result<Refused, ErrorCode>,
) -> AddPartitionsToTxnTopicResult {
    let partitions = topic.partitions.iter().map(|index| {
        let error = match outcome {
            Ok(refused) => refused.get(&(topic.name.to_string(), *index)).copied().unwrap_or(ErrorCode::None),
            Err(error) => for_version(*error, version, PRODUCER_FENCED),
        };
        AddPartitionsToTxnPartitionResult::default()
            .with_partition_index(*index)
            .with_partition_error_code(error.code())
    });
    AddPartitionsToTxnTopicResult::default()
        .with_name(topic.name.clone())
        .with_results_by_partition(partitions.collect())
}

pub fn refuse(request: &AddPartitionsToTxnRequest, version: i16, error: ErrorCode) -> AddPartitionsToTxnResponse {
    if version >= FROM_BROKER {
        return AddPartitionsToTxnResponse::default().with_error_code(error.code());
    }
    let results = topic_results(&request.v3_and_below_topics, version, &Err(error));
    AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(results)
}
