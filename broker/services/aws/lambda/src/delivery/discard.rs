//! Gives up on records, and writes them to the failure destination.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::BytesMut;
use millrace_aws::{IsoTimestamp, Timestamp};
use millrace_client::Record;
use millrace_client::admin::status_text::MappingCode;
use millrace_client::producer::partition_for_key;
use millrace_delivery::buckets::{Bucket, Object};
use millrace_delivery::failure::Failure;
use millrace_frontend::cluster::ClusterError;
use millrace_metadata::{ErrorCode, Image};
use millrace_records::BatchBuilder;
use serde::Serialize;
use serde_json::value::RawValue;

use super::context::Context;
use crate::event::{Kind, Origin};
use crate::rules::{Destination, Rules};

pub enum Condition {
    /// With the last failure.
    RetryAttemptsExhausted(Failure),
    RecordAgeExceeded,
    MaximumPayloadSizeExceeded,
}

impl Condition {
    fn code(&self) -> MappingCode<'static> {
        match self {
            Condition::RetryAttemptsExhausted(_) => MappingCode::RetryAttemptsExhausted,
            Condition::RecordAgeExceeded => MappingCode::RecordAgeExceeded,
            Condition::MaximumPayloadSizeExceeded => MappingCode::MaximumPayloadSizeExceeded,
        }
    }

    fn name(&self) -> &'static str {
        match self {
            Condition::RetryAttemptsExhausted(_) => "RetryAttemptsExhausted",
            Condition::RecordAgeExceeded => "RecordAgeExceeded",
            Condition::MaximumPayloadSizeExceeded => "MaximumPayloadSizeExceeded",
        }
    }
}

pub struct Discarded<'a> {
    pub origin: &'a Origin,
    /// At least one.
    pub records: &'a [&'a Record],
    pub condition: Condition,
    pub invocations: u32,
}

/// AWS's invocation record.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Report<'a, P> {
    request_context: RequestContext<'a>,
    response_context: Option<ResponseContext>,
    version: &'static str,
    timestamp: IsoTimestamp,
    #[serde(flatten)]
    batch: BatchInfo<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<P>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RequestContext<'a> {
    request_id: String,
    function_arn: &'a str,
    condition: &'static str,
    approximate_invoke_count: u32,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ResponseContext {
    status_code: u16,
    executed_version: &'static str,
    function_error: Option<&'static str>,
}

#[derive(Serialize)]
#[serde(rename_all_fields = "camelCase")]
enum BatchInfo<'a> {
    KinesisBatchInfo {
        shard_id: String,
        start_sequence_number: String,
        end_sequence_number: String,
        approximate_arrival_of_first_record: IsoTimestamp,
        approximate_arrival_of_last_record: IsoTimestamp,
        batch_size: usize,
        stream_arn: &'a str,
    },
    KafkaBatchInfo {
        batch_size: usize,
        event_source_arn: &'a str,
        bootstrap_servers: &'a str,
        payload_size: usize,
        records_info: BTreeMap<String, RecordsInfo>,
    },
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RecordsInfo {
    first_record_offset: i64,
    last_record_offset: i64,
    first_record_timestamp: IsoTimestamp,
    last_record_timestamp: IsoTimestamp,
}

/// # Errors
/// The destination did not take the records, so they must not be skipped.
pub async fn discard(cx: &Context, rules: &Rules, discarded: Discarded<'_>) -> Result<(), Failure> {
    match &rules.destination {
        Some(Destination::Bucket(name)) => to_bucket(cx, rules, &discarded, name).await?,
        Some(Destination::Topic(name)) => {
            for record in discarded.records {
                to_topic(cx, rules, &discarded, record, name).await?;
            }
        }
        None => {}
    }

    let Discarded { origin, records, condition, .. } = &discarded;
    let fate = if rules.destination.is_some() { "went to the failure destination" } else { "were skipped" };
    let cause =
        if let Condition::RetryAttemptsExhausted(failure) = condition { format!("; {failure}") } else { String::new() };
    let message =
        format!("{} record(s) from offset {} of {} {fate}{cause}", records.len(), records[0].offset, origin.name());
    cx.stats.discarded_records.fetch_add(records.len() as u64, Relaxed);

    let failure = Failure::new(condition.code(), message);
    if rules.destination.is_some() {
        cx.failed(&failure);
    } else {
        cx.lost(&failure);
    }
    Ok(())
}

async fn to_bucket(cx: &Context, rules: &Rules, discarded: &Discarded<'_>, name: &str) -> Result<(), Failure> {
    let event = String::from_utf8(discarded.origin.event(discarded.records, None)).map_err(Failure::internal)?;
    let body = report(rules, discarded, discarded.records, event.len(), Some(event))?;

    let time = jiff::Timestamp::now().strftime("%Y/%m/%d/%Y-%m-%dT%H.%M.%S");
    let key = format!("aws/lambda/{}/{}/{time}-{}", cx.uuid, discarded.origin.name(), uuid::Uuid::new_v4());
    let bucket = Bucket { name: name.to_owned(), kms_key_arn: None };
    cx.lambda.outputs.buckets.put(&bucket, Object { key, body: body.into(), content_encoding: None }).await
}

/// One message for each record, with the record's key.
async fn to_topic(
    cx: &Context,
    rules: &Rules,
    discarded: &Discarded<'_>,
    record: &Record,
    name: &str,
) -> Result<(), Failure> {
    let event = String::from_utf8(discarded.origin.event(&[record], None)).map_err(Failure::internal)?;
    let size = event.len();
    let payload = RawValue::from_string(event).map_err(Failure::internal)?;

    // A compacted topic refuses a record without a key.
    let position = format!("{}@{}", discarded.origin.name(), record.offset);
    let substitute = cx.lambda.cluster.topic_config(name).cleanup_policy.compact.then_some(position.as_bytes());

    let key = record.key.as_deref().or(substitute);
    let mut appended = append(cx, name, key, &report(rules, discarded, &[record], size, Some(payload))?).await;
    if let Err(ClusterError::Rejected(error)) = &appended
        && matches!(error.code, ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)
    {
        // The report still locates the record in its source.
        appended = append(cx, name, substitute, &report(rules, discarded, &[record], size, None::<()>)?).await;
    }
    appended.map_err(|error| Failure::new(MappingCode::Destination("Unavailable"), format!("topic {name}: {error}")))
}

async fn append(cx: &Context, name: &str, key: Option<&[u8]>, value: &[u8]) -> Result<(), ClusterError> {
    let mut builder = BatchBuilder::new();
    builder.append(Timestamp::now().0, key, Some(value));
    let batch: &BytesMut = &builder.finish();

    let cluster = &cx.lambda.cluster;
    let append = cluster.retry(|image: Arc<Image>| async move {
        // The right to write to a topic does not extend to a stream that has taken its name.
        let topic = image.topic(name).filter(|topic| topic.owner.is_none());
        let topic = topic.ok_or_else(|| ClusterError::Rejected(ErrorCode::UnknownTopicOrPartition.into()))?;
        let partition = key.map_or(0, |key| partition_for_key(key, topic.partitions.len() as i32));
        cluster.route(topic, partition).append(batch.clone()).await.map(drop)
    });
    append.await
}

fn report(
    rules: &Rules,
    discarded: &Discarded<'_>,
    records: &[&Record],
    payload_size: usize,
    payload: Option<impl Serialize>,
) -> Result<Vec<u8>, Failure> {
    let response_context = match &discarded.condition {
        Condition::RetryAttemptsExhausted(failure) => {
            let is_unhandled = failure.code == MappingCode::FunctionError.into();
            Some(ResponseContext {
                status_code: 200,
                executed_version: "$LATEST",
                function_error: is_unhandled.then_some("Unhandled"),
            })
        }
        Condition::RecordAgeExceeded | Condition::MaximumPayloadSizeExceeded => None,
    };
    let request_context = RequestContext {
        request_id: uuid::Uuid::new_v4().to_string(),
        function_arn: &rules.function.arn,
        condition: discarded.condition.name(),
        approximate_invoke_count: discarded.invocations,
    };

    let batch = batch_info(discarded.origin, records, payload_size);
    let timestamp = IsoTimestamp(Timestamp::now());
    serde_json::to_vec(&Report { request_context, response_context, version: "1.0", timestamp, batch, payload })
        .map_err(Failure::internal)
}

fn batch_info<'a>(origin: &'a Origin, records: &[&Record], payload_size: usize) -> BatchInfo<'a> {
    let first = records[0];
    let last = records[records.len() - 1];
    let first_time = IsoTimestamp(Timestamp(first.timestamp));
    let last_time = IsoTimestamp(Timestamp(last.timestamp));

    match &origin.kind {
        Kind::Stream(shards, shard) => BatchInfo::KinesisBatchInfo {
            shard_id: shard.to_string(),
            start_sequence_number: shards.sequence_at(*shard, origin.epochs.position(first.offset)).to_string(),
            end_sequence_number: shards.sequence_at(*shard, origin.epochs.position(last.offset)).to_string(),
            approximate_arrival_of_first_record: first_time,
            approximate_arrival_of_last_record: last_time,
            batch_size: records.len(),
            stream_arn: &origin.source_arn,
        },
        Kind::Kafka { bootstrap_servers, .. } => {
            let info = RecordsInfo {
                first_record_offset: first.offset,
                last_record_offset: last.offset,
                first_record_timestamp: first_time,
                last_record_timestamp: last_time,
            };
            BatchInfo::KafkaBatchInfo {
                batch_size: records.len(),
                event_source_arn: &origin.source_arn,
                bootstrap_servers,
                payload_size,
                records_info: [(origin.name(), info)].into(),
            }
        }
    }
}
