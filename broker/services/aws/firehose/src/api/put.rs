//! PutRecord and PutRecordBatch. A call is one batch in the log, so its records succeed or fail together.

use std::sync::Arc;

use millrace_aws::{Call, Error, Response};
use millrace_aws_model::firehose::{
    PutRecordBatchInput, PutRecordBatchOutput, PutRecordBatchResponseEntry, PutRecordInput, PutRecordOutput, Record,
};
use millrace_delivery::topic::Topic;
use millrace_frontend::cluster::{ClusterError, Route};
use millrace_records::BatchBuilder;
use millrace_security::Operation;

use super::encryption::is_encrypted;
use super::lookup::{authorize, find};
use crate::documents::{STREAMS, owned_topic};
use crate::record::now_ms;
use crate::service::Firehose;
use crate::stats::add;

const MAX_CALL_BYTES: usize = 4 * 1024 * 1024;
/// Bytes that the batch format adds, at most.
const RECORD_FRAME_BYTES: usize = 16;

pub async fn record(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let PutRecordInput { delivery_stream_name, record } = call.decode()?;
    let mut ids = append(&firehose, &call, &delivery_stream_name, vec![record]).await?;
    let encrypted = Some(is_encrypted(&firehose, &delivery_stream_name));
    call.reply(&PutRecordOutput { record_id: ids.pop().unwrap_or_default(), encrypted })
}

pub async fn batch(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let PutRecordBatchInput { delivery_stream_name, records } = call.decode()?;
    let ids = append(&firehose, &call, &delivery_stream_name, records).await?;

    let entries = ids.into_iter().map(|id| PutRecordBatchResponseEntry { record_id: Some(id), ..Default::default() });
    call.reply(&PutRecordBatchOutput {
        failed_put_count: 0,
        encrypted: Some(is_encrypted(&firehose, &delivery_stream_name)),
        request_responses: entries.collect(),
    })
}

/// Returns the ids of the records.
async fn append(firehose: &Firehose, call: &Call, name: &str, entries: Vec<Record>) -> Result<Vec<String>, Error> {
    authorize(call, name, Operation::Write)?;
    let count = entries.len();
    let bytes = entries.iter().map(|entry| entry.data.0.len()).sum::<usize>();
    if bytes > MAX_CALL_BYTES {
        let message =
            format!("The records have {bytes} bytes, and a call may have {MAX_CALL_BYTES}; send fewer at once.");
        return Err(Error::invalid_argument(message));
    }

    let topic = direct_put_topic(firehose, call, name).await?;
    let appended = topic.request(0, |route| append_batch(route, &entries, bytes)).await;
    let first =
        appended.map_err(|error| Error::new("ServiceUnavailableException", format!("{error}")).with_status(503))?;

    let stats = firehose.stats_of(name);
    add(&stats.incoming_records, count);
    add(&stats.incoming_bytes, bytes);

    let id = topic.id.to_string();
    Ok((first..).take(count).map(|offset| format!("{id}.{offset}")).collect())
}

async fn append_batch(route: Route, entries: &[Record], data_bytes: usize) -> Result<i64, ClusterError> {
    let capacity = millrace_records::HEADER_LEN + data_bytes + entries.len() * RECORD_FRAME_BYTES;
    let mut batch = BatchBuilder::with_capacity(capacity);
    let now = now_ms();
    for entry in entries {
        batch.append(now, None, Some(&entry.data.0));
    }
    route.append(batch.finish()).await
}

async fn direct_put_topic(firehose: &Firehose, call: &Call, name: &str) -> Result<Topic, Error> {
    let cluster = &firehose.cluster;
    let key = format!("{STREAMS}{name}");
    if owned_topic(&cluster.image(), &key).is_none() {
        // Another broker may have just created it.
        find(firehose, call, name).await?;
    }

    match owned_topic(&cluster.image(), &key) {
        Some(topic) => Ok(Topic { cluster: cluster.clone(), id: topic.id }),
        None => {
            Err(Error::invalid_argument(format!("{name} is not of the type DirectPut; write to its source instead.")))
        }
    }
}
