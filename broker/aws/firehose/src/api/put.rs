//! PutRecord and PutRecordBatch. A call is one batch in the log, so its records succeed or fail together.

use std::sync::Arc;

use millrace_aws::cluster::Route;
use millrace_aws::{Blob, Call, Error, List, Response, validate};
use millrace_records::BatchBuilder;
use millrace_security::Operation;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::lookup::{authorize, find};
use crate::delivery::source::Topic;
use crate::documents::{STREAMS, owned_topic};
use crate::record::now_ms;
use crate::service::Firehose;
use crate::stats::add;

const MAX_RECORD_BYTES: usize = 1_024_000;
const MAX_RECORDS: usize = 500;
const MAX_CALL_BYTES: usize = 4 * 1024 * 1024;
/// Bytes that the batch format adds, at most.
const RECORD_FRAME_BYTES: usize = 16;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    data: Blob,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RecordInput {
    delivery_stream_name: String,
    record: Entry,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct BatchInput {
    delivery_stream_name: String,
    records: List<Entry, MAX_RECORDS>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Accepted {
    record_id: String,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct BatchOutput {
    failed_put_count: u32,
    encrypted: bool,
    request_responses: Vec<Accepted>,
}

pub async fn record(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let RecordInput { delivery_stream_name, record } = call.input()?;
    let accepted = append(&firehose, &call, &delivery_stream_name, vec![record]).await?;
    call.reply(&json!({ "RecordId": accepted.first().map(|it| &it.record_id), "Encrypted": false }))
}

pub async fn batch(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let BatchInput { delivery_stream_name, records } = call.input()?;
    let request_responses = append(&firehose, &call, &delivery_stream_name, records.0).await?;
    call.reply(&BatchOutput { failed_put_count: 0, encrypted: false, request_responses })
}

async fn append(firehose: &Firehose, call: &Call, name: &str, entries: Vec<Entry>) -> Result<Vec<Accepted>, Error> {
    authorize(call, name, Operation::Write)?;
    let count = entries.len();
    let bytes = entries.iter().map(|entry| entry.data.0.len()).sum::<usize>();
    validate::length("records", count, 1..=MAX_RECORDS)?;
    entries.iter().try_for_each(|entry| validate::length("record.data", entry.data.0.len(), 0..=MAX_RECORD_BYTES))?;
    if bytes > MAX_CALL_BYTES {
        let message =
            format!("The records have {bytes} bytes, and a call may have {MAX_CALL_BYTES}; send fewer at once.");
        return Err(Error::invalid_argument(message));
    }

    let topic = direct_put_topic(firehose, call, name).await?;
    let append = |route: Route| {
        let capacity = millrace_records::HEADER_LEN + bytes + count * RECORD_FRAME_BYTES;
        let mut batch = BatchBuilder::with_capacity(capacity);
        let now = now_ms();
        for entry in entries.iter() {
            batch.append(now, None, Some(&entry.data.0));
        }
        async move { route.append(batch.finish()).await }
    };

    let unavailable = |error| Error::new("ServiceUnavailableException", format!("{error}")).with_status(503);
    let first = topic.request(0, append).await.map_err(unavailable)?;
    let stats = firehose.stats_of(name);
    add(&stats.incoming_records, count);
    add(&stats.incoming_bytes, bytes);

    let id = topic.id.to_string();
    Ok((first..).take(count).map(|offset| Accepted { record_id: format!("{id}.{offset}") }).collect())
}

async fn direct_put_topic(firehose: &Firehose, call: &Call, name: &str) -> Result<Topic, Error> {
    let cluster = &firehose.cluster;
    let key = format!("{STREAMS}{name}");
    if owned_topic(&cluster.image(), &key).is_none() {
        // Another broker may have just created it.
        find(firehose, call, name).await?;
    }
    let wrong_type =
        || Error::invalid_argument(format!("{name} is not of the type DirectPut; write to its source instead."));
    Ok(Topic { cluster: cluster.clone(), id: owned_topic(&cluster.image(), &key).ok_or_else(wrong_type)?.id })
}
