//! DescribeDeliveryStream and ListDeliveryStreams.

use std::sync::Arc;
use std::time::Duration;

use millrace_aws::cluster::parse;
use millrace_aws::{Call, Error, Response, paging, validate};
use millrace_security::Operation;
use serde::Deserialize;
use serde_json::{Value, json};

use super::lookup::{arn, authorize, find};
use crate::config::destination::{DESTINATION_ID, Destination};
use crate::delivery::source::Topic;
use crate::documents::{DeliveryStream, PROGRESS, Progress, STREAMS, SourceKind, acl_name, load};
use crate::service::Firehose;

const DEFAULT_LIMIT: i64 = 10;
const MAX_LIMIT: i64 = 10_000;
/// After this long, the description omits the lag.
const LAG_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DescribeInput {
    delivery_stream_name: String,
    exclusive_start_destination_id: Option<String>,
}

pub async fn describe(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let DescribeInput { delivery_stream_name: name, exclusive_start_destination_id: after } = call.input()?;
    authorize(&call, &name, Operation::Describe)?;
    let (stream, _) = find(&firehose, &call, &name).await?;
    let is_listed = after.is_none_or(|after| after.as_str() < DESTINATION_ID);

    let mut description = json!({
        "DeliveryStreamName": name,
        "DeliveryStreamARN": arn(&call, &name),
        "DeliveryStreamStatus": "ACTIVE",
        "DeliveryStreamEncryptionConfiguration": { "Status": "DISABLED" },
        "DeliveryStreamType": stream.source.kind,
        "VersionId": stream.version.to_string(),
        "CreateTimestamp": seconds(stream.created),
        "Destinations": Vec::from_iter(is_listed.then(|| visible_destination(&firehose, &call, &stream).describe())),
        "HasMoreDestinations": false,
    });

    let failure = failure(&firehose, &stream).await?;
    for (member, value) in [
        ("LastUpdateTimestamp", stream.updated.map(seconds)),
        ("Source", source(&stream)),
        ("FailureDescription", failure),
    ] {
        if let Some(value) = value {
            description[member] = value;
        }
    }

    call.reply(&json!({ "DeliveryStreamDescription": description }))
}

/// A caller who may create the delivery stream reads the query of its URL back, as Terraform needs.
fn visible_destination(firehose: &Firehose, call: &Call, stream: &DeliveryStream) -> Destination {
    let may_create = match call.would_acls_allow(Operation::Create, &acl_name(&stream.name)) {
        Some(is_allowed) => is_allowed,
        None => call.would_allow("CreateDeliveryStream", &arn(call, &stream.name)),
    };

    if may_create && let Ok(destination) = firehose.decrypt(&stream.destination, &stream.id) {
        return destination;
    }
    stream.destination.without_secrets()
}

fn seconds(ms: i64) -> Value {
    (ms as f64 / 1000.0).into()
}

fn source(stream: &DeliveryStream) -> Option<Value> {
    let mut members = Some(stream.source.members.clone()).filter(Value::is_object)?;
    let name = match stream.source.kind {
        SourceKind::DirectPut => return Some(json!({ "DirectPutSourceDescription": members })),
        SourceKind::Stream => "KinesisStreamSourceDescription",
        SourceKind::Kafka => "MSKSourceDescription",
    };
    members["DeliveryStartTimestamp"] = seconds(stream.created);
    Some(json!({ name: members }))
}

/// The last error, until a later delivery succeeds.
async fn failure(firehose: &Firehose, stream: &DeliveryStream) -> Result<Option<Value>, Error> {
    let Some((progress, _)) = load::<Progress>(&firehose.cluster.image(), PROGRESS, &stream.name)? else {
        return Ok(None);
    };
    let Some(error) = &progress.error else { return Ok(None) };

    let since = jiff::Timestamp::from_second(error.since / 1000).unwrap_or_default();
    let mut details = format!("{}: {}. Failing since {since}.", error.code, error.message.trim_end_matches('.'));
    if let Ok(topic) = Topic::source_of(&firehose.cluster, stream)
        && let Ok(ends) = tokio::time::timeout(LAG_TIMEOUT, topic.ends()).await
    {
        details += &format!(" Lag: {} records.", progress.lag(&ends));
    }
    Ok(Some(json!({ "Type": "UNKNOWN_ERROR", "Details": details })))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListInput {
    limit: Option<i64>,
    delivery_stream_type: Option<String>,
    exclusive_start_delivery_stream_name: Option<String>,
}

pub async fn list(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let ListInput { limit, delivery_stream_type: kind, exclusive_start_delivery_stream_name: after } = call.input()?;
    let limit = validate::number("limit", limit.unwrap_or(DEFAULT_LIMIT), 1..=MAX_LIMIT)?;
    let image = firehose.cluster.current_image().await;
    let (names, more) = {
        let is_visible = call.authorize_listing()?;
        let listed = image.documents().under(STREAMS).filter_map(|document| {
            let name = &document.key[STREAMS.len()..];
            let has_kind =
                |kind: &String| parse(document).is_ok_and(|it: DeliveryStream| json!(it.source.kind) == *kind);
            let is_later = after.as_deref().is_none_or(|after| name > after);
            (is_later && is_visible(&acl_name(name)) && kind.as_ref().is_none_or(has_kind)).then_some(name)
        });
        paging::page(listed, limit as usize)
    };

    call.reply(&json!({ "DeliveryStreamNames": names, "HasMoreDeliveryStreams": more }))
}
