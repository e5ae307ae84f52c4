//! ListTransactions: the transactional ids that this broker coordinates (KIP-664, KIP-994, KIP-1152).

use std::collections::HashSet;

use millrace_metadata::ErrorCode;
use millrace_metadata::names::TRANSACTION_STATE;
use millrace_regex::whole;
use millrace_transactions::State;
use millrace_wire::extensions::{Details, ListingCoverage, Tagged};
use millrace_wire::messages::list_transactions_response::TransactionState;
use millrace_wire::messages::{ListTransactionsRequest, ListTransactionsResponse, ProducerId, TransactionalId};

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
    let before = wants_coverage(request).then(|| loaded_partitions(cx));

    cx.broker.coordinators.transactions.for_each(|id, txn| {
        if (states.is_empty() || states.contains(txn.state.name()))
            && (producers.is_empty() || producers.contains(&txn.producer.id))
            && (request.duration_filter < 0 || now_ms - txn.start_ms > request.duration_filter)
        {
            found.push((id.clone(), txn.producer.id, txn.state));
        }
    })?;

    let count = found.len();
    found.retain(|(id, ..)| pattern.as_ref().is_none_or(|p| p.is_match(id)) && cx.is_transactional_id_visible(id));
    let coverage = before.map(|before| {
        let mut coverage = loaded_partitions(cx);
        coverage.partitions.retain(|partition| before.partitions.contains(partition));
        ListingCoverage { has_hidden: found.len() < count, ..coverage }
    });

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
        .with_transaction_states(listed.collect())
        .with_unknown_tagged_fields(coverage.map(|coverage| coverage.tagged()).unwrap_or_default()))
}

/// With a filter, the coverage would tell which producers have hidden transactions.
fn wants_coverage(request: &ListTransactionsRequest) -> bool {
    let is_filtered = !request.producer_id_filters.is_empty() || request.transactional_id_pattern.is_some();
    !is_filtered && Details::among(&request.unknown_tagged_fields).is_some_and(|details| details.is_wanted)
}

fn loaded_partitions(cx: &Cx) -> ListingCoverage {
    let partition_count = cx.broker.image().topic(TRANSACTION_STATE).map_or(0, |topic| topic.partitions.len() as i32);
    let partitions = cx.broker.coordinators.transactions.loaded_partitions(partition_count);
    ListingCoverage { partition_count, partitions, has_hidden: false }
}

pub fn refuse(_: &ListTransactionsRequest, _version: i16, error: ErrorCode) -> ListTransactionsResponse {
    ListTransactionsResponse::default().with_error_code(error.code())
}
