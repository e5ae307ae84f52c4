//! Open and hanging transactions, and their abort.

use std::collections::BTreeMap;

use millrace_admin::error::Error;
use millrace_admin::health::Health;
use millrace_admin::text::some;
use millrace_admin::transactions::{Abort, Open, survey};
use millrace_metadata::acl::Operation;
use serde::Serialize;

use crate::context::Cx;
use crate::need::{Need, Resource};
use crate::params::invalid;
use crate::reply::{Problem, Reply};
use crate::table::Table;

#[derive(Serialize)]
struct TransactionsPage<'a> {
    table: Table<TransactionRow<'a>>,
    problems: Vec<Problem>,
    hanging: Vec<Problem>,
    /// The transactional ids that the user may not abort, each with the ACL that it needs.
    denied_ids: BTreeMap<&'a str, String>,
}

#[derive(Serialize)]
struct TransactionRow<'a> {
    /// `None` if no coordinator reports the transaction.
    id: Option<&'a str>,
    state: &'a str,
    producer_id: i64,
    coordinator: Option<i32>,
    partitions: String,
    timeout_ms: Option<i32>,
    age_ms: Option<i64>,
}

pub async fn list(cx: &Cx<'_>) -> Result<Reply, Error> {
    let health = Health::fetch(&cx.client).await?;
    let survey = survey(&cx.client, None, health.incident_deadline()).await?;
    let hanging = survey.open.iter().filter(|open| open.is_hanging());
    let hanging = hanging.map(|open| Problem::new(format!("{}.", open.what()), open.remedy())).collect();
    let problems = health.staleness().iter().chain(&survey.errors).chain(survey.unchecked()).map(Problem::of).collect();
    let table = Table::new(survey.open.iter().map(row).collect(), cx.params, "id")?;

    let write = Need { operation: Operation::Write, resource: Resource::TransactionalId };
    let denied = table.rows.iter().filter_map(|row| row.id);
    let denied = denied.filter(|id| !cx.host.may_fence_producer(&cx.session.principal, cx.address, id));
    let denied_ids = denied.map(|id| (id, write.on(Some(id)))).collect();
    Reply::page("transactions.html", TransactionsPage { table, problems, hanging, denied_ids })
}

fn row(open: &Open) -> TransactionRow<'_> {
    let partitions = match open.description() {
        Some(txn) => some(txn.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| format!("{}-{partition}", topic.topic.as_str()))
        })),
        None => open.blocked_offsets(),
    };

    TransactionRow {
        id: open.listing().map(|listing| listing.id.as_str()),
        state: open.state(),
        producer_id: open.producer_id,
        coordinator: open.listing().map(|listing| listing.coordinator),
        partitions,
        timeout_ms: open.description().map(|txn| txn.transaction_timeout_ms),
        age_ms: open.age_ms(),
    }
}

/// By transactional id or, without one, by the producer of a hanging transaction.
pub async fn abort(cx: &Cx<'_>) -> Result<Reply, Error> {
    let abort = match cx.params.get("name") {
        Some(id) => Abort::by_id(&cx.client, id).await?,
        None => {
            let producer = cx.params.number("producer")?.ok_or_else(|| invalid("producer", "is missing"))?;
            Abort::hanging(&cx.client, producer).await?
        }
    };
    if abort.partitions == 0 {
        return Err(Error::failed("The transaction has already ended.", "Reload the page."));
    }

    abort.apply(&cx.client).await?;
    Reply::done("transactions", &[], "aborted")
}
