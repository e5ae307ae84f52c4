//! CreateDeliveryStream.

use std::sync::Arc;

use millrace_aws::tags::{self, Tags};
use millrace_aws::{Call, Error, Response, allowance};
use millrace_aws_model::firehose::{CreateDeliveryStreamInput, CreateDeliveryStreamOutput, DeliveryStreamType, Tag};
use millrace_delivery::topic::Topic;
use millrace_frontend::cluster::put;
use millrace_kinesis::Shards;
use millrace_metadata::command::DocumentChange;
use millrace_metadata::document::ABSENT;
use millrace_security::{FIREHOSE_ID_CHARS, Operation, ResourceKind};

use super::encryption::check_key;
use super::lookup::{alter, arn, authorize, authorize_source, check};
use crate::config::destination::Destination;
use crate::config_error::ConfigError;
use crate::documents::{DeliveryStream, PROGRESS, Progress, Source, SourceKind, TOPIC_CONFIGS, acl_name};
use crate::record::now_ms;
use crate::service::Firehose;

const DIRECT_MEMBER: &str = "DirectPutSourceConfiguration";
const STREAM_MEMBER: &str = "KinesisStreamSourceConfiguration";
const KAFKA_MEMBER: &str = "MSKSourceConfiguration";

pub async fn create(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let request: CreateDeliveryStreamInput = call.decode().map_err(ConfigError::Model)?;
    let name = request.delivery_stream_name.as_str();
    authorize(&call, name, Operation::Create)?;

    let id = uuid::Uuid::new_v4().simple().to_string()[..FIREHOSE_ID_CHARS].to_owned();
    let source = Source { kind: source_kind(&request)?, topic: None };
    let destination = Destination::create(&request)?;
    let mut stream = DeliveryStream {
        name: name.to_owned(),
        arn: arn(&call, name),
        version: 1,
        created: now_ms(),
        updated: None,
        source,
        destination: firehose.encrypt(&destination, &id)?,
        id,
        tags: initial_tags(&call, name, request.tags.unwrap_or_default())?,
        encryption: request.delivery_stream_encryption_configuration_input,
        creator: allowance::creator(&firehose.cluster.image(), &call),
    };
    if let Some(key) = &stream.encryption {
        check_key(&firehose, &stream.source.kind, key)?;
    }
    let topic = authorize_source(&call, &stream.source.kind)?;
    check(&firehose, &stream, &destination)?;
    call.charge_partitions(usize::from(topic.is_none()))?;

    let mut progress = Progress { stream_id: stream.id.clone(), ..Progress::default() };
    if let Some(topic) = topic {
        let topic = find_source(&firehose, &stream.source.kind, topic).await?;
        let read_from = request.msk_source_configuration.and_then(|source| source.read_from_timestamp);
        progress
            .set_positions(topic.start_positions(read_from.map(|seconds| (seconds * 1000.0).round() as i64)).await?);
        stream.source.topic = Some(topic.id.to_string());
    }

    let attempt = || async {
        let cluster = &firehose.cluster;
        let progress_key = format!("{PROGRESS}{name}");
        let image = cluster.current_image().await;
        if image.documents().get(&stream.key()).is_some() {
            return Err(Error::in_use(format!(
                "Firehose {name} under accountId {} already exists",
                call.location.account
            )));
        }
        let create_topic =
            stream.source.topic.is_none().then(|| cluster.new_topic(&stream.topic_name("records"), 1, &TOPIC_CONFIGS));
        // A deleted delivery stream of this name may still have its progress document.
        let leftover = image.documents().get(&progress_key).map_or(ABSENT, |document| document.version);
        Ok(vec![
            DocumentChange { create_topic, ..put(&stream.key(), ABSENT, &stream)? },
            put(&progress_key, leftover, &progress)?,
        ])
    };
    alter(&firehose, attempt).await?;
    call.reply(&CreateDeliveryStreamOutput { delivery_stream_arn: Some(stream.arn) })
}

fn source_kind(request: &CreateDeliveryStreamInput) -> Result<SourceKind, Error> {
    let direct = &request.direct_put_source_configuration;
    let stream = &request.kinesis_stream_source_configuration;
    let kafka = &request.msk_source_configuration;
    if kafka.as_ref().and_then(|it| it.read_from_timestamp).is_some_and(|time| !time.is_finite() || time < 0.0) {
        return Err(Error::validation("MSKSourceConfiguration.ReadFromTimestamp must be a time after 1970"));
    }

    let name = request.delivery_stream_type;
    let (kind, expected) = match name {
        DeliveryStreamType::DirectPut => (Some(SourceKind::DirectPut(direct.clone())), DIRECT_MEMBER),
        DeliveryStreamType::KinesisStreamAsSource => (stream.clone().map(SourceKind::Stream), STREAM_MEMBER),
        DeliveryStreamType::MskAsSource => (kafka.clone().map(SourceKind::Kafka), KAFKA_MEMBER),
        DeliveryStreamType::DatabaseAsSource => {
            return Err(Error::invalid_argument(format!("DeliveryStreamType {name} is not supported.")));
        }
    };

    let members =
        [(DIRECT_MEMBER, direct.is_some()), (STREAM_MEMBER, stream.is_some()), (KAFKA_MEMBER, kafka.is_some())];
    for (member, is_given) in members {
        if is_given && member != expected {
            return Err(Error::invalid_argument(format!("{member} does not go with DeliveryStreamType {name}.")));
        }
    }
    kind.ok_or_else(|| Error::invalid_argument(format!("DeliveryStreamType {name} requires {expected}.")))
}

fn initial_tags(call: &Call, name: &str, given: Vec<Tag>) -> Result<Tags, Error> {
    if !given.is_empty() {
        let acl = (Operation::Create, ResourceKind::Topic, &*acl_name(name));
        call.authorize_action("firehose:TagDeliveryStream", &arn(call, name), acl)?;
    }
    let mut all = Tags::new();
    tags::add(&mut all, given.into_iter().map(|tag| (tag.key, tag.value)))?;
    Ok(all)
}

async fn find_source(firehose: &Firehose, kind: &SourceKind, name: &str) -> Result<Topic, Error> {
    let is_kafka = matches!(kind, SourceKind::Kafka(_));
    let image = firehose.cluster.current_image().await;
    // Permission to read a stream must not open a plain topic of that name.
    let topic = image.topic(name).filter(|topic| is_kafka || Shards::of(&image, topic).is_some());
    let what = if is_kafka { "topic" } else { "stream" };
    let topic =
        topic.ok_or_else(|| Error::invalid_argument(format!("The {what} {name} does not exist; create it first.")))?;
    Ok(Topic { cluster: firehose.cluster.clone(), id: topic.id })
}
