//! CreateDeliveryStream.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_aws::cluster::{Route, put};
use millrace_aws::tags::{self, Tag, Tags};
use millrace_aws::{Call, Error, Response};
use millrace_kinesis::Shards;
use millrace_metadata::command::DocumentChange;
use millrace_metadata::document::ABSENT;
use millrace_security::{FIREHOSE_ID_CHARS, Operation, ResourceKind};
use serde::Deserialize;
use serde_json::{Value, json};

use super::lookup::{alter, arn, authorize, authorize_source, check};
use crate::config::destination::Destination;
use crate::config::model::SOURCES;
use crate::delivery::source::Topic;
use crate::documents::{DeliveryStream, PROGRESS, Progress, Source, SourceKind, TOPIC_CONFIGS, acl_name};
use crate::record::now_ms;
use crate::service::Firehose;
use crate::shape::Members;

const SOURCE_MEMBERS: [(SourceKind, &str); 3] = [
    (SourceKind::DirectPut, "DirectPutSourceConfiguration"),
    (SourceKind::Stream, "KinesisStreamSourceConfiguration"),
    (SourceKind::Kafka, "MSKSourceConfiguration"),
];

pub async fn create(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let request = Value::Object(call.input()?);
    let name = request.text("DeliveryStreamName");
    authorize(&call, name, Operation::Create)?;

    let id = uuid::Uuid::new_v4().simple().to_string()[..FIREHOSE_ID_CHARS].to_owned();
    let source = source(&request)?;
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
        tags: initial_tags(&call, &request)?,
    };
    let topic = authorize_source(&call, stream.source.kind, &stream.source.members)?;
    check(&firehose, &stream, &destination)?;
    call.charge_partitions(usize::from(topic.is_none()))?;

    let mut offsets = BTreeMap::new();
    if let Some(topic) = topic {
        let topic = find_source(&firehose, stream.source.kind, topic).await?;
        offsets = start_offsets(&topic, stream.source.members["ReadFromTimestamp"].as_f64()).await?;
        stream.source.topic = Some(topic.id.to_string());
    }
    let progress = Progress { stream_id: stream.id.clone(), owner: None, offsets, plan: None, error: None };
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
    call.reply(&json!({ "DeliveryStreamARN": stream.arn }))
}

fn source(request: &Value) -> Result<Source, Error> {
    let given = SOURCES.normalize(request, "")?;
    let name = given.text("DeliveryStreamType");
    let kind = SourceKind::deserialize(&given["DeliveryStreamType"])
        .map_err(|_| Error::invalid_argument(format!("DeliveryStreamType {name} is not supported.")))?;
    let mut members = Value::Null;

    for (member_kind, member) in SOURCE_MEMBERS {
        match (member_kind == kind, given.get(member)) {
            (true, Some(configuration)) => members = configuration.clone(),
            (true, None) if kind != SourceKind::DirectPut => {
                return Err(Error::invalid_argument(format!("DeliveryStreamType {name} requires {member}.")));
            }
            (false, Some(_)) => {
                return Err(Error::invalid_argument(format!("{member} does not go with DeliveryStreamType {name}.")));
            }
            _ => {}
        }
    }

    Ok(Source { kind, members, topic: None })
}

fn initial_tags(call: &Call, request: &Value) -> Result<Tags, Error> {
    let given = Option::<Vec<Tag>>::deserialize(&request["Tags"]);
    let given = given.map_err(|error| Error::validation(format!("Tags is invalid: {error}")))?.unwrap_or_default();
    if !given.is_empty() {
        let name = request.text("DeliveryStreamName");
        let acl = (Operation::Create, ResourceKind::Topic, &*acl_name(name));
        call.authorize_action("firehose:TagDeliveryStream", &arn(call, name), acl)?;
    }
    let mut all = Tags::new();
    tags::add(&mut all, given.into_iter().map(|tag| (tag.key, tag.value)))?;
    Ok(all)
}

async fn find_source(firehose: &Firehose, kind: SourceKind, name: &str) -> Result<Topic, Error> {
    let image = firehose.cluster.current_image().await;
    // Permission to read a stream must not open a plain topic of that name.
    let topic = image.topic(name).filter(|topic| kind == SourceKind::Kafka || Shards::of(&image, topic).is_some());
    let what = if kind == SourceKind::Kafka { "topic" } else { "stream" };
    let topic =
        topic.ok_or_else(|| Error::invalid_argument(format!("The {what} {name} does not exist; create it first.")))?;
    Ok(Topic { cluster: firehose.cluster.clone(), id: topic.id })
}

/// The first offsets at `seconds` since 1970, or else the end offsets.
async fn start_offsets(topic: &Topic, seconds: Option<f64>) -> Result<BTreeMap<i32, i64>, Error> {
    let start = |route: Route| async move {
        let end = route.end().await?;
        let Some(seconds) = seconds else { return Ok(end) };
        Ok(route.offset_at((seconds * 1000.0).round() as i64).await?.unwrap_or(end))
    };
    let mut offsets = BTreeMap::new();
    for partition in topic.partitions() {
        offsets.insert(partition, topic.request(partition, start).await?);
    }
    Ok(offsets)
}
