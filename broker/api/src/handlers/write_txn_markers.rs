//! WriteTxnMarkers: ends a transaction in the partitions that this broker leads. Coordinators send it, and operators do
//! to abort a hanging transaction (KIP-664).

use futures::future::join_all;
use millrace_core::transactions::markers;
use millrace_metadata::{ErrorCode, TopicId, features};
use millrace_records::Marker;
use millrace_security::Operation;
use millrace_transactions::{Attempt, Leadership, MarkerRequest};
use millrace_wire::extensions::MarkerAttempt;
use millrace_wire::messages::write_txn_markers_request::WritableTxnMarker;
use millrace_wire::messages::write_txn_markers_response::*;
use millrace_wire::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: WriteTxnMarkersRequest) -> Response<WriteTxnMarkersResponse> {
    if !cx.allows_cluster_wide(Operation::ClusterAction) && !cx.allows_cluster(Operation::Alter) {
        return Response::Send(refuse(&request, cx.version(), ErrorCode::ClusterAuthorizationFailed));
    }
    if let Err(error) = features::require_transactions(&cx.broker.image()) {
        return Response::Send(refuse(&request, cx.version(), error.code));
    }
    let results = join_all(request.markers.iter().map(|entry| write(&cx, entry))).await;
    Response::Send(WriteTxnMarkersResponse { markers: results })
}

async fn write(cx: &Cx, entry: &WritableTxnMarker) -> WritableTxnMarkerResult {
    if entry.producer_id < 0 || entry.producer_epoch < 0 {
        return result(entry, std::iter::repeat(ErrorCode::InvalidRequest));
    }
    let marker = Marker {
        producer_id: entry.producer_id,
        producer_epoch: entry.producer_epoch,
        coordinator_epoch: entry.coordinator_epoch,
        committed: entry.transaction_result,
    };
    let partitions =
        entry.topics.iter().flat_map(|t| t.partition_indexes.iter().map(|index| (t.name.to_string(), *index)));
    let partitions: Vec<_> = partitions.collect();
    let epoch_per_txn = entry.transaction_version >= 2;
    if entry.attempt.leaderships.is_empty() {
        return result(entry, markers::write(&cx.broker, marker, epoch_per_txn, &partitions).await.into_iter());
    }

    let Some(request) = decode_attempt(&entry.attempt, partitions) else {
        return result(entry, std::iter::repeat(ErrorCode::InvalidRequest));
    };
    result(entry, markers::write_attempt(&cx.broker, marker, epoch_per_txn, &request).await.into_iter())
}

/// `None` unless the partitions are in ascending order, and each has a leadership.
fn decode_attempt(field: &MarkerAttempt, partitions: Vec<(String, i32)>) -> Option<MarkerRequest> {
    if partitions.len() != field.leaderships.len() || !partitions.is_sorted_by(|a, b| a < b) {
        return None;
    }

    let attempt = Attempt {
        coordinator_partition: field.coordinator_partition,
        metadata_index: field.metadata_index.try_into().ok()?,
        number: field.number.try_into().ok()?,
    };
    let leaderships = field
        .leaderships
        .iter()
        .map(|led| Leadership { topic_id: TopicId(led.topic_id), leader_epoch: led.leader_epoch });
    Some(MarkerRequest { attempt, partitions: partitions.into_iter().zip(leaderships).collect() })
}

/// `codes` are in request order.
fn result(entry: &WritableTxnMarker, mut codes: impl Iterator<Item = ErrorCode>) -> WritableTxnMarkerResult {
    let topics =
        entry.topics.iter().map(|topic| {
            let partitions = topic.partition_indexes.iter().zip(&mut codes).map(|(index, code)| {
                WritableTxnMarkerPartitionResult { partition_index: *index, error_code: code.code() }
            });
            WritableTxnMarkerTopicResult { name: topic.name.clone(), partitions: partitions.collect() }
        });
    WritableTxnMarkerResult { producer_id: entry.producer_id, topics: topics.collect() }
}

pub fn refuse(request: &WriteTxnMarkersRequest, _version: i16, error: ErrorCode) -> WriteTxnMarkersResponse {
    let results = request.markers.iter().map(|entry| result(entry, std::iter::repeat(error)));
    WriteTxnMarkersResponse { markers: results.collect() }
}
