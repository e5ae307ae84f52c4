//! DescribeTransactions (KIP-664; `KafkaApis.handleDescribeTransactionsRequest`).

use millrace_metadata::ErrorCode;
use millrace_security::Operation;
use millrace_wire::messages::describe_transactions_response::{TopicData, TransactionState};
use millrace_wire::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse, ProducerId, TransactionalId};

use crate::convert::{text, topic_name};
use crate::{Cx, Response};

pub async fn handle(cx: Cx, request: DescribeTransactionsRequest) -> Response<DescribeTransactionsResponse> {
    let states = request.transactional_ids.iter().map(|id| describe(&cx, id).unwrap_or_else(|error| failed(id, error)));
    Response::Send(DescribeTransactionsResponse::default().with_transaction_states(states.collect()))
}

fn describe(cx: &Cx, id: &TransactionalId) -> Result<TransactionState, ErrorCode> {
    let txn = cx.authorize_transactional_id(Operation::Describe, id).map_err(|error| error.code)?.describe(id)?;
    let topics = txn.partitions.into_iter().filter(|(topic, _)| cx.is_topic_visible(topic)).map(|(topic, indexes)| {
        TopicData::default().with_topic(topic_name(&topic)).with_partitions(indexes.into_iter().collect())
    });
    Ok(failed(id, ErrorCode::None)
        .with_transaction_state(text(txn.state.name()))
        .with_transaction_timeout_ms(txn.timeout_ms)
        .with_transaction_start_time_ms(txn.start_ms)
        .with_producer_id(ProducerId(txn.producer.id))
        .with_producer_epoch(txn.producer.epoch)
        .with_topics(topics.collect()))
}

fn failed(id: &TransactionalId, error: ErrorCode) -> TransactionState {
    TransactionState::default().with_transactional_id(id.clone()).with_error_code(error.code())
}

pub fn refuse(request: &DescribeTransactionsRequest, _version: i16, error: ErrorCode) -> DescribeTransactionsResponse {
    let states = request.transactional_ids.iter().map(|id| failed(id, error));
    DescribeTransactionsResponse::default().with_transaction_states(states.collect())
}
