//! Firehose delivery streams. A user sees one if they may describe the topic name in its ACLs.

use std::collections::BTreeMap;

use millrace_admin::error::Error;
use millrace_client::Client;
use millrace_client::admin::offsets::{EARLIEST, LATEST};
use millrace_client::admin::status_text::redact_delivery_error;
use millrace_metadata::document::FIREHOSE_TOPIC_PREFIX;
use serde::Serialize;

use crate::context::Cx;
use crate::host::DeliveryError;
use crate::reply::Reply;
use crate::rights::{describable, require_read};
use crate::table::{Table, TablePage};

#[derive(Default, Serialize)]
struct DeliveryRow<'a> {
    name: &'a str,
    source: &'static str,
    destination: String,
    broker: Option<i32>,
    error: Option<DeliveryError>,
    lag: Option<i64>,
}

pub async fn list(cx: &Cx<'_>) -> Result<Reply, Error> {
    let names = cx.host.delivery_stream_names();
    let acl_names: Vec<_> = names.iter().map(|name| format!("{FIREHOSE_TOPIC_PREFIX}{name}")).collect();
    let allowed = describable(&cx.client, &acl_names).await?;

    let names = allowed.iter().filter_map(|name| name.strip_prefix(FIREHOSE_TOPIC_PREFIX));
    let rows = names.map(|name| DeliveryRow { name, ..DeliveryRow::default() });
    let mut table = Table::new(rows.collect(), cx.params, "name")?;
    for row in &mut table.rows {
        *row = describe(cx, row.name).await;
    }
    Reply::page("delivery_streams.html", TablePage { table })
}

async fn describe<'a>(cx: &Cx<'_>, name: &'a str) -> DeliveryRow<'a> {
    let mut stream = cx.host.delivery_stream(name).unwrap_or_default();
    if let Some(error) = &mut stream.error {
        let may_read = match &stream.topic {
            Some(topic) => require_read(&cx.client, topic).await.is_ok(),
            None => false,
        };
        if !may_read {
            error.message = redact_delivery_error(&error.code, &error.message).to_owned();
        }
    }

    let lag = match stream.topic {
        Some(topic) => lag(&cx.client, topic, &stream.offsets).await,
        None => None,
    };

    DeliveryRow {
        name,
        source: stream.source,
        destination: stream.destination,
        broker: stream.broker,
        error: stream.error,
        lag,
    }
}

/// The undelivered records. `None` if the user may not describe the source.
async fn lag(client: &Client, topic: String, delivered: &BTreeMap<i32, i64>) -> Option<i64> {
    let metadata = client.topics(&[topic]).await.ok()?;
    let begins = client.list_offsets(&metadata, |_, _| true, EARLIEST).await.ok()?;
    let ends = client.list_offsets(&metadata, |_, _| true, LATEST).await.ok()?;
    let behind = ends.iter().map(|(key, end)| {
        let next = delivered.get(&key.1).max(begins.get(key))?;
        Some((end - next).max(0))
    });
    behind.sum()
}
