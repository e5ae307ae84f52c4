//! AddOffsetsToTxn: adds a group's partition of `__consumer_offsets` to a transaction
//! (`KafkaApis.handleAddOffsetsToTxnRequest`).

use millrace_core::coordinator::internal_topics;
use millrace_metadata::ErrorCode;
use millrace_metadata::names::CONSUMER_OFFSETS;
use millrace_security::Operation;
use millrace_wire::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

use crate::transactions::{for_connection, for_version, one_partition, producer, reconnect_if_stale};
use crate::{Cx, Response};

const PRODUCER_FENCED: i16 = 2;

pub async fn handle(cx: Cx, request: AddOffsetsToTxnRequest) -> Response<AddOffsetsToTxnResponse> {
    Response::Send(refuse(&request, cx.version(), add(&cx, &request).await.err().unwrap_or(ErrorCode::None)))
}

async fn add(cx: &Cx, request: &AddOffsetsToTxnRequest) -> Result<(), ErrorCode> {
    let coordinator = cx.authorize_transactional_id(Operation::Write, &request.transactional_id).map_err(|e| e.code)?;
    let groups = cx.authorize_group(Operation::Read, &request.group_id)?;
    // The group's partition depends on the topic's partition count.
    internal_topics::ensure(&cx.broker, CONSUMER_OFFSETS).await?;
    let partition = one_partition(CONSUMER_OFFSETS, groups.partition_for(&request.group_id));
    for_connection(cx, coordinator)
        .add(&request.transactional_id, producer(request.producer_id, request.producer_epoch), &partition, false)
        .await
        .map_err(|error| reconnect_if_stale(cx, error))
}

pub fn refuse(_: &AddOffsetsToTxnRequest, version: i16, error: ErrorCode) -> AddOffsetsToTxnResponse {
    AddOffsetsToTxnResponse::default().with_error_code(for_version(error, version, PRODUCER_FENCED).code())
}
