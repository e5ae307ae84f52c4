//! ListTransactions: the transactional ids that this broker coordinates (KIP-664, KIP-994, KIP-1152).

use std::collections::HashSet;

use millrace_core::pattern::whole;
use millrace_metadata::ErrorCode;
use millrace_transactions::State;
use millrace_wire::kp::messages::list_transactions_response::TransactionState;
use millrace_wire::kp::messages::{ListTransactionsRequest, ListTransactionsResponse, ProducerId, TransactionalId};

use crate::convert::text;
use crate::{Cx, Response};

/// Kafka's states that a transaction never has here.
const UNUSED_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

pub async fn handle(cx: Cx, request: ListTransactionsRequest) -> Response<ListTransactionsResponse> {
    Response::Send(list(&cx, &request).unwrap_or_else(|error| refuse(&request, cx.version(), error)))
}

fn list(cx: &Cx, request: &ListTransactionsRequest) -> Result<ListTransactionsResponse, ErrorCode> {
    let pattern = request
        .transactional_id_pattern
        .as_deref()
        .filter(|pattern| !pattern.is_empty())
        .map(whole)
        .transpose()
        .map_err(|error| error.code)?;

    let states: HashSet<&str> = request.state_filters.iter().map(|state| &**state).collect();
    let producers: HashSet<i64> = request.producer_id_filters.iter().map(|id| id.0).collect();
    let now_ms = cx.broker.clock.now_ms();
    let mut found = Vec::new();

    cx.broker.transactions.for_each(|id, txn| {
        if (states.is_empty() || states.contains(txn.state.name()))
            && (producers.is_empty() || producers.contains(&txn.producer.id))
            && (request.duration_filter < 0 || now_ms - txn.start_ms > request.duration_filter)
        {
            found.push((id.clone(), txn.producer.id, txn.state));
        }
    })?;

    found.retain(|(id, ..)| pattern.as_ref().is_none_or(|p| p.is_match(id)) && cx.is_transactional_id_visible(id));
    let listed = found.into_iter().map(|(id, producer_id, state)| {
        TransactionState::default()
            .with_transactional_id(TransactionalId(text(&id)))
            .with_producer_id(ProducerId(producer_id))
            .with_transaction_state(text(state.name()))
    });

    let is_known = |name: &str| State::ALL.iter().any(|state| state.name() == name) || UNUSED_STATES.contains(&name);
    let unknown = request.state_filters.iter().filter(|name| !is_known(name)).cloned();
    Ok(ListTransactionsResponse::default()
        .with_unknown_state_filters(unknown.collect())
        .with_transaction_states(listed.collect()))
}

pub fn refuse(_: &ListTransactionsRequest, _version: i16, error: ErrorCode) -> ListTransactionsResponse {
    ListTransactionsResponse::default().with_error_code(error.code())
}
