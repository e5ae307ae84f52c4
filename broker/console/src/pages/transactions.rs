//! Open transactions.

use millrace_admin::error::Error;
use millrace_admin::text::some;
use millrace_admin::timestamp::now_ms;
use millrace_admin::transactions::OPEN_STATES;
use serde_json::json;

use crate::context::Cx;
use crate::reply::Reply;
use crate::table::Table;

pub async fn list(cx: &Cx<'_>) -> Result<Reply, Error> {
    let brokers = cx.client.brokers().await?;
    let open = cx.client.list_transactions(&brokers, &OPEN_STATES).await?;
    let rows = open.iter().map(
        |txn| json!({ "id": txn.id, "state": txn.state, "producer_id": txn.producer_id, "coordinator": txn.coordinator }),
    );
    let mut table = Table::new(rows.collect(), cx.params, "id")?;

    for row in &mut table.rows {
        let Some(coordinator) = brokers.iter().find(|broker| row["coordinator"] == broker.id) else { continue };
        let txn = cx.client.describe_transaction(coordinator, row["id"].as_str().unwrap_or_default()).await?;
        let partitions = txn
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|partition| format!("{}-{partition}", topic.topic.as_str())));
        row["partitions"] = some(partitions).into();
        row["timeout_ms"] = txn.transaction_timeout_ms.into();
        // It may have ended since it was listed.
        row["age_ms"] = Some(txn.transaction_start_time_ms).filter(|ms| *ms > 0).map(|ms| now_ms() - ms).into();
    }

    Reply::page("transactions.html", json!({ "table": table }))
}
