//! DescribeDeliveryStream and ListDeliveryStreams.

use std::sync::Arc;
use std::time::Duration;

use millrace_aws::{Call, Error, Response, Timestamp, paging};
use millrace_aws_model::firehose::{
    DeliveryStreamDescription, DeliveryStreamFailureType, DeliveryStreamStatus, DescribeDeliveryStreamInput,
    DescribeDeliveryStreamOutput, FailureDescription, KinesisStreamSourceDescription, ListDeliveryStreamsInput,
    ListDeliveryStreamsOutput, MskSourceDescription, SourceDescription,
};
use millrace_client::admin::status_text::redact_delivery_error;
use millrace_frontend::cluster::{load, parse};
use millrace_security::Operation;

use super::encryption;
use super::lookup::{arn, authorize, find, may_read};
use crate::config::destination::{DESTINATION_ID, Destination};
use crate::delivery::source::source_of;
use crate::documents::{DeliveryStream, PROGRESS, Progress, STREAMS, SourceKind, acl_name};
use crate::service::Firehose;

/// After this long, the description omits the lag.
const LAG_TIMEOUT: Duration = Duration::from_secs(2);

pub async fn describe(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let DescribeDeliveryStreamInput { delivery_stream_name: name, exclusive_start_destination_id: after } =
        call.decode()?;
    authorize(&call, &name, Operation::Describe)?;
    let (stream, _) = find(&firehose, &call, &name).await?;
    let is_listed = after.is_none_or(|after| after.as_str() < DESTINATION_ID);
    let destination = is_listed.then(|| visible_destination(&firehose, &call, &stream));
    let failure_description = failure(&firehose, &stream, may_read(&call, &stream)).await?;

    let delivery_stream_description = DeliveryStreamDescription {
        delivery_stream_arn: arn(&call, &name),
        delivery_stream_name: name,
        delivery_stream_status: DeliveryStreamStatus::Active,
        failure_description,
        delivery_stream_encryption_configuration: Some(encryption::description(&firehose, &stream)),
        delivery_stream_type: stream.source.kind.stream_type(),
        version_id: stream.version.to_string(),
        create_timestamp: Some(Timestamp(stream.created)),
        last_update_timestamp: stream.updated.map(Timestamp),
        source: source(stream),
        destinations: destination.iter().map(Destination::describe).collect(),
        has_more_destinations: false,
    };
    call.reply(&DescribeDeliveryStreamOutput { delivery_stream_description })
}

/// A caller who may create the delivery stream reads the query of its URL and its `HECToken` back, as Terraform needs.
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

fn source(stream: DeliveryStream) -> Option<SourceDescription> {
    let delivery_start_timestamp = Some(Timestamp(stream.created));
    let mut description = SourceDescription::default();

    match stream.source.kind {
        SourceKind::DirectPut(None) => return None,
        SourceKind::DirectPut(source) => description.direct_put_source_description = source,
        SourceKind::Stream(source) => {
            description.kinesis_stream_source_description = Some(KinesisStreamSourceDescription {
                kinesis_stream_arn: Some(source.kinesis_stream_arn),
                role_arn: Some(source.role_arn),
                delivery_start_timestamp,
            });
        }
        SourceKind::Kafka(source) => {
            description.msk_source_description = Some(MskSourceDescription {
                msk_cluster_arn: Some(source.msk_cluster_arn),
                topic_name: Some(source.topic_name),
                authentication_configuration: Some(source.authentication_configuration),
                delivery_start_timestamp,
                read_from_timestamp: source.read_from_timestamp,
            });
        }
    }
    Some(description)
}

/// The last error, until a later delivery succeeds.
async fn failure(
    firehose: &Firehose,
    stream: &DeliveryStream,
    may_read: bool,
) -> Result<Option<FailureDescription>, Error> {
    let Some((progress, _)) = load::<Progress>(&firehose.cluster.image(), PROGRESS, &stream.name)? else {
        return Ok(None);
    };
    let Some(error) = &progress.error else { return Ok(None) };

    let since = jiff::Timestamp::from_second(error.since / 1000).unwrap_or_default();
    let message =
        if may_read { &error.message } else { redact_delivery_error(&error.code.to_string(), &error.message) };
    let mut details = format!("{}: {}. Failing since {since}.", error.code, message.trim_end_matches('.'));
    if let Ok(topic) = source_of(&firehose.cluster, stream)
        && let Ok(ends) = tokio::time::timeout(LAG_TIMEOUT, topic.ends()).await
    {
        details += &format!(" Lag: {} records.", progress.lag(&ends));
    }
    Ok(Some(FailureDescription { kind: DeliveryStreamFailureType::UnknownError, details }))
}

pub async fn list(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let ListDeliveryStreamsInput { limit, delivery_stream_type: kind, exclusive_start_delivery_stream_name: after } =
        call.decode()?;
    let image = firehose.cluster.current_image().await;
    let (names, more) = {
        let is_visible = call.authorize_listing()?;
        let listed = image.documents().under(STREAMS).filter_map(|document| {
            let name = &document.key[STREAMS.len()..];
            let has_kind = |kind: &String| {
                parse(document).is_ok_and(|it: DeliveryStream| it.source.kind.stream_type().as_str() == kind)
            };
            let is_later = after.as_deref().is_none_or(|after| name > after);
            (is_later && is_visible(&acl_name(name)) && kind.as_ref().is_none_or(has_kind)).then_some(name)
        });
        paging::page(listed.map(str::to_owned), limit)
    };

    call.reply(&ListDeliveryStreamsOutput { delivery_stream_names: names, has_more_delivery_streams: more })
}
