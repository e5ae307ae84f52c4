//! Firehose delivery streams. A user sees one if they may describe the topic name in its ACLs.

use millrace_admin::error::Error;
use millrace_client::Client;
use millrace_client::admin::offsets::{EARLIEST, LATEST};
use millrace_metadata::Image;
use serde_json::{Value, json};

use crate::context::Cx;
use crate::reply::Reply;
use crate::rights::describable;
use crate::table::Table;

const KEY_PREFIX: &str = "firehose/";
const PROGRESS_PREFIX: &str = "firehose-progress/";
const ACL_PREFIX: &str = "__firehose.";

pub async fn list(cx: &Cx<'_>) -> Result<Reply, Error> {
    let image = cx.host.image();
    let names = image.documents().under(KEY_PREFIX).map(|document| document.key.replacen(KEY_PREFIX, ACL_PREFIX, 1));
    let allowed = describable(&cx.client, &Vec::from_iter(names)).await?;
    let rows = allowed.iter().map(|name| json!({ "name": name.strip_prefix(ACL_PREFIX) }));
    let mut table = Table::new(rows.collect(), cx.params, "name")?;
    for row in &mut table.rows {
        *row = describe(&cx.client, &image, row["name"].as_str().unwrap_or_default()).await;
    }
    Reply::page("delivery_streams.html", json!({ "table": table }))
}

/// Copies single fields, because the stored destination contains credentials.
async fn describe(client: &Client, image: &Image, name: &str) -> Value {
    let load = |prefix: &str| -> Value {
        let document = image.documents().get(&format!("{prefix}{name}"));
        document.and_then(|document| serde_json::from_str(&document.value).ok()).unwrap_or_default()
    };
    let stream = load(KEY_PREFIX);
    let progress = load(PROGRESS_PREFIX);
    let topic = match stream["source"]["topic"].as_str() {
        Some(id) => id.parse().ok().and_then(|id| image.topic_by_id(&id)).map(|topic| topic.name.to_string()),
        None => stream["id"].as_str().map(|id| format!("{ACL_PREFIX}{name}.{id}.records")),
    };
    let lag = match topic {
        Some(topic) => lag(client, topic, &progress["offsets"]).await,
        None => None,
    };

    json!({
        "name": name,
        "source": stream["source"]["kind"],
        "destination": stream["destination"]["kind"],
        "broker": progress["owner"]["broker"],
        "error": progress["error"],
        "lag": lag,
    })
}

/// The undelivered records. `None` if the user may not describe the source.
async fn lag(client: &Client, topic: String, delivered: &Value) -> Option<i64> {
    let metadata = client.topics(&[topic]).await.ok()?;
    let begins = client.list_offsets(&metadata, |_, _| true, EARLIEST).await.ok()?;
    let ends = client.list_offsets(&metadata, |_, _| true, LATEST).await.ok()?;
    let behind = ends.iter().map(|(key, end)| {
        let next = delivered[key.1.to_string()].as_i64().max(begins.get(key).copied())?;
        Some((end - next).max(0))
    });
    behind.sum()
}
