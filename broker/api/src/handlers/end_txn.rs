//! EndTxn: commits or aborts a transaction (KIP-98, KIP-890; `KafkaApis.handleEndTxnRequest`).

use millrace_metadata::ErrorCode;
use millrace_security::Operation;
use millrace_transactions::EndRequest;
use millrace_wire::messages::{EndTxnRequest, EndTxnResponse, ProducerId};

use crate::transactions::{for_connection, for_version, producer, reconnect_if_stale};
use crate::{Cx, Response};

const PRODUCER_FENCED: i16 = 2;
/// First version that bumps the producer epoch and returns it.
const EPOCH_PER_TXN: i16 = 5;

pub async fn handle(cx: Cx, request: EndTxnRequest) -> Response<EndTxnResponse> {
    let id = &request.transactional_id;
    let bumps = cx.version() >= EPOCH_PER_TXN;
    let ended = async {
        let coordinator = cx.authorize_transactional_id(Operation::Write, id).map_err(|error| error.code)?;
        let coordinator = for_connection(&cx, coordinator);
        let producer = producer(request.producer_id, request.producer_epoch);
        let end = EndRequest { producer, commit: request.committed, epoch_per_txn: bumps };
        coordinator.end_transaction(id, end, || cx.broker.next_producer_id()).await
    };

    Response::Send(match ended.await {
        Ok(next) if bumps => {
            EndTxnResponse::default().with_producer_id(ProducerId(next.id)).with_producer_epoch(next.epoch)
        }
        Ok(_) => EndTxnResponse::default(),
        Err(error) => refuse(&request, cx.version(), reconnect_if_stale(&cx, error)),
    })
}

pub fn refuse(_: &EndTxnRequest, version: i16, error: ErrorCode) -> EndTxnResponse {
    EndTxnResponse::default().with_error_code(for_version(error, version, PRODUCER_FENCED).code())
}
