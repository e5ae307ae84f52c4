//! InitProducerId: a producer id and epoch. With a transactional id it fences earlier producers (KIP-98, KIP-360).

use millrace_metadata::error::ErrorCode;
use millrace_security::Operation;
use millrace_transactions::ProducerEpoch;
use millrace_wire::messages::{InitProducerIdRequest, InitProducerIdResponse};

use crate::transactions::for_version;
use crate::{Cx, Response};

/// The value of an absent producer id or epoch.
const NONE: i16 = -1;
const PRODUCER_FENCED: i16 = 4;

pub async fn handle(cx: Cx, request: InitProducerIdRequest) -> Response<InitProducerIdResponse> {
    Response::Send(match init(&cx, &request).await {
        Ok(new) => InitProducerIdResponse { producer_id: new.id, producer_epoch: new.epoch, ..Default::default() },
        Err(error) => refuse(&request, cx.version(), error),
    })
}

async fn init(cx: &Cx, request: &InitProducerIdRequest) -> Result<ProducerEpoch, ErrorCode> {
    let transactional = match &request.transactional_id {
        Some(id) => Some((id, cx.authorize_transactional_id(Operation::Write, id).map_err(|error| error.code)?)),
        None if cx.allows_any_topic_write() || cx.allows_cluster(Operation::IdempotentWrite) => None,
        None => return Err(ErrorCode::ClusterAuthorizationFailed),
    };
    let has_id = request.producer_id != i64::from(NONE);
    if has_id != (request.producer_epoch != NONE) {
        return Err(ErrorCode::InvalidRequest);
    }

    let Some((id, coordinator)) = transactional else {
        return Ok(ProducerEpoch { id: cx.broker.next_producer_id().await?, epoch: 0 });
    };
    // Two-phase commit (KIP-939) is not implemented. These are Kafka's responses while it is disabled.
    if request.enable2_pc {
        return Err(ErrorCode::TransactionalIdAuthorizationFailed);
    } else if request.keep_prepared_txn {
        return Err(ErrorCode::UnsupportedVersion);
    }

    let expected = has_id.then_some(ProducerEpoch { id: request.producer_id, epoch: request.producer_epoch });
    coordinator.init(id, expected, request.transaction_timeout_ms, || cx.broker.next_producer_id()).await
}

pub fn refuse(_request: &InitProducerIdRequest, version: i16, error: ErrorCode) -> InitProducerIdResponse {
    let error_code = for_version(error, version, PRODUCER_FENCED).code();
    InitProducerIdResponse { error_code, producer_id: NONE.into(), producer_epoch: NONE, ..Default::default() }
}
