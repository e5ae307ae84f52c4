//! Open transactions.

use millrace_admin::error::Error;
use millrace_admin::text::some;
use millrace_admin::timestamp::now_ms;
use millrace_admin::transactions::OPEN_STATES;
use serde::Serialize;

use crate::context::Cx;
use crate::reply::Reply;
use crate::table::{Table, TablePage};

#[derive(Default, Serialize)]
struct TransactionRow {
    id: String,
    state: String,
    producer_id: i64,
    coordinator: i32,
    partitions: String,
    timeout_ms: Option<i32>,
    age_ms: Option<i64>,
}

pub async fn list(cx: &Cx<'_>) -> Result<Reply, Error> {
    let brokers = cx.client.brokers().await?;
    let open = cx.client.list_transactions(&brokers, &OPEN_STATES).await?;
    let rows = open.into_iter().map(|txn| TransactionRow {
        id: txn.id,
        state: txn.state,
        producer_id: txn.producer_id,
        coordinator: txn.coordinator,
        ..TransactionRow::default()
    });
    let mut table = Table::new(rows.collect(), cx.params, "id")?;

    for row in &mut table.rows {
        let Some(coordinator) = brokers.iter().find(|broker| row.coordinator == broker.id) else { continue };
        let txn = cx.client.describe_transaction(coordinator, &row.id).await?;
        let partitions = txn
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|partition| format!("{}-{partition}", topic.topic.as_str())));
        row.partitions = some(partitions);
        row.timeout_ms = Some(txn.transaction_timeout_ms);
        // It may have ended since it was listed.
        row.age_ms = Some(txn.transaction_start_time_ms).filter(|ms| *ms > 0).map(|ms| now_ms() - ms);
    }

    Reply::page("transactions.html", TablePage { table })
}
