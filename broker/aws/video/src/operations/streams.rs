//! Creates, describes, lists, updates and deletes streams.

use std::sync::Arc;

use millrace_aws::cluster::{self, ClusterError};
use millrace_aws::tags::{self, Tags};
use millrace_aws::{Call, Empty, Error, Location, Response, Timestamp, paging, validate};
use millrace_metadata::command::{DocumentChange, NewTopic};
use millrace_metadata::document::ABSENT;
use millrace_metadata::features::{self, VIDEO_STREAMS};
use millrace_security::encryption::{KEY_BYTES, random};
use millrace_security::{Operation, VIDEO_ID_CHARS};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::lookup::{MAX_NAME_LEN, SERVICE, StreamRef, authorize_action};
use super::shapes::{data_endpoint, new_version, next_version, random_id};
use crate::keys::{self, DataKey};
use crate::service::Video;
use crate::storage::{CHUNK_BYTES, PARTITIONS};
use crate::stream::{
    MAX_RETENTION_HOURS, RETENTION_CONFIG, Stream, View, acl_topic, document_key, resource, retention_ms,
};

const DEFAULT_KEY_ALIAS: &str = "alias/aws/kinesisvideo";
const MAX_ATTRIBUTE_LEN: usize = 128;
const MAX_PAGE: usize = 10_000;
const DATA_APIS: &str = "PUT_MEDIA GET_MEDIA LIST_FRAGMENTS GET_MEDIA_FOR_FRAGMENT_LIST GET_HLS_STREAMING_SESSION_URL \
    GET_DASH_STREAMING_SESSION_URL GET_CLIP GET_IMAGES";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Attributes {
    device_name: Option<String>,
    media_type: Option<String>,
}

impl Attributes {
    fn validate(&self) -> Result<(), Error> {
        self.device_name.iter().try_for_each(|name| validate::name("deviceName", name, MAX_ATTRIBUTE_LEN))?;
        let Some(types) = &self.media_type else { return Ok(()) };
        let is_token =
            |it: &str| !it.is_empty() && it.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.+".contains(&byte));
        let is_type = |it: &str| it.split_once('/').is_some_and(|(kind, subtype)| is_token(kind) && is_token(subtype));
        validate::length("mediaType", types.len(), 1..=MAX_ATTRIBUTE_LEN)?;
        validate::pattern(
            "mediaType",
            types.split(',').all(is_type),
            r"[\w\-\.\+]+/[\w\-\.\+]+(,[\w\-\.\+]+/[\w\-\.\+]+)*",
        )
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CreateInput {
    stream_name: String,
    #[serde(flatten)]
    attributes: Attributes,
    kms_key_id: Option<String>,
    data_retention_in_hours: Option<i64>,
    tags: Option<Tags>,
    stream_storage_configuration: Option<StorageConfiguration>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct StorageConfiguration {
    default_storage_tier: String,
}

fn new_data_key(video: &Video, name: &str, requested: Option<&str>) -> Result<DataKey, Error> {
    let keys = video.keys.read();
    let setting = keys::SETTING;
    match (requested, keys.current_id()) {
        (Some(_), None) => {
            Err(Error::invalid_argument(format!("KmsKeyId needs a master key; set {setting} on the brokers.")))
        }
        (Some(requested), Some(current)) if requested != current && requested != DEFAULT_KEY_ALIAS => Err(
            Error::invalid_argument(format!("All streams use the first key of {setting}, {current}; omit KmsKeyId.")),
        ),
        _ => DataKey::wrap(&keys, name, &random::<[u8; KEY_BYTES]>()?),
    }
}

/// The suffix separates long names, names that differ only in `.` and `_`, and successive streams of one name.
fn new_topic(video: &Video, name: &str, retention_hours: i64) -> NewTopic {
    let [retention, max_batch, unlimited] =
        [retention_ms(retention_hours), 2 * CHUNK_BYTES as i64, i64::MAX].map(|it| it.to_string());
    let configs = [
        ("cleanup.policy", "delete"),
        ("compression.type", "producer"),
        ("max.message.bytes", &max_batch),
        ("message.timestamp.after.max.ms", &unlimited),
        ("message.timestamp.before.max.ms", &unlimited),
        ("message.timestamp.type", "CreateTime"),
        ("retention.bytes", "-1"),
        (RETENTION_CONFIG, &retention),
    ];

    video.cluster.new_topic(&format!("{:.240}.{}", acl_topic(name), random_id(VIDEO_ID_CHARS)), PARTITIONS, &configs)
}

pub async fn create(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let input: CreateInput = call.input()?;
    let name = input.stream_name.as_str();
    let created_ms = Timestamp::now().0;
    validate::name("streamName", name, MAX_NAME_LEN)?;
    authorize_action(&call, call.operation, (name, created_ms), Operation::Create)?;
    if input.tags.as_ref().is_some_and(|tags| !tags.is_empty()) {
        authorize_action(&call, "TagStream", (name, created_ms), Operation::Create)?;
    }
    features::require(&video.cluster.image(), VIDEO_STREAMS, "Video streams").map_err(ClusterError::from)?;
    input.attributes.validate()?;

    let hours =
        validate::number("dataRetentionInHours", input.data_retention_in_hours.unwrap_or(0), 0..=MAX_RETENTION_HOURS)?;
    if input.stream_storage_configuration.is_some_and(|storage| storage.default_storage_tier != "HOT") {
        return Err(Error::invalid_argument("DefaultStorageTier must be HOT."));
    }

    let Attributes { device_name, media_type } = input.attributes;
    let data_key = new_data_key(&video, name, input.kms_key_id.as_deref())?;
    let mut stream =
        Stream { created_ms, version: new_version(), device_name, media_type, tags: Tags::new(), data_key };
    tags::add(&mut stream.tags, input.tags.unwrap_or_default())?;
    call.charge_partitions(PARTITIONS as usize)?;

    let create_topic = Some(new_topic(&video, name, hours));
    match video
        .cluster
        .alter(vec![DocumentChange { create_topic, ..cluster::put(&document_key(name), ABSENT, &stream)? }])
        .await
    {
        Err(ClusterError::Conflict) => return Err(Error::in_use(format!("Stream {name} already exists."))),
        result => result?,
    }

    if stream.data_key.master_key_id.is_none() {
        tracing::warn!(stream = name, "the data key of a new video stream is not encrypted; set {}", keys::SETTING);
    }

    let arn = call.location.arn(SERVICE, resource(name, created_ms));
    call.reply(&json!({"StreamARN": arn}))
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct StreamInfo {
    stream_name: String,
    #[serde(rename = "StreamARN")]
    arn: String,
    device_name: Option<String>,
    media_type: Option<String>,
    kms_key_id: Option<String>,
    version: String,
    status: &'static str,
    creation_time: Timestamp,
    data_retention_in_hours: i64,
}

fn info(view: View, location: &Location) -> StreamInfo {
    StreamInfo {
        arn: location.arn(SERVICE, view.resource()),
        data_retention_in_hours: view.retention_hours(),
        stream_name: view.name,
        device_name: view.stream.device_name,
        media_type: view.stream.media_type,
        kms_key_id: view.stream.data_key.master_key_id,
        version: view.stream.version,
        status: "ACTIVE",
        creation_time: Timestamp(view.stream.created_ms),
    }
}

pub async fn describe(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let view = call.input::<StreamRef>()?.authorize(&video, &call, Operation::Describe).await?;
    let info = info(view, &call.location);
    call.reply(&json!({"StreamInfo": info}))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListInput {
    max_results: Option<usize>,
    next_token: Option<String>,
    stream_name_condition: Option<NameCondition>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NameCondition {
    comparison_operator: Option<String>,
    comparison_value: Option<String>,
}

pub async fn list(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let input: ListInput = call.input()?;
    let limit = validate::number("maxResults", input.max_results.unwrap_or(MAX_PAGE), 1..=MAX_PAGE)?;
    let token = input.next_token.filter(|token| !token.is_empty());
    let after: String = token.map(|token| paging::parse_token(&token)).transpose()?.unwrap_or_default();
    let (operator, prefix) =
        input.stream_name_condition.map(|it| (it.comparison_operator, it.comparison_value)).unwrap_or_default();
    if operator.is_some_and(|operator| operator != "BEGINS_WITH") {
        return Err(Error::invalid_argument("ComparisonOperator must be BEGINS_WITH."));
    }

    let image = video.cluster.current_image().await;
    let prefix = prefix.unwrap_or_default();
    let (streams, has_more) = {
        let is_visible = call.authorize_listing()?;
        let names = View::names(&image)
            .filter(|name| **name > *after && name.starts_with(&prefix) && is_visible(&acl_topic(name)));
        paging::page(
            names.filter_map(|name| View::find(&image, name).ok()).map(|view| info(view, &call.location)),
            limit,
        )
    };

    let token = streams.last().filter(|_| has_more).map(|last| paging::token(&last.stream_name));
    call.reply(&json!({"StreamInfoList": streams, "NextToken": token}))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ChangeInput {
    #[serde(flatten)]
    stream: StreamRef,
    current_version: Option<String>,
    #[serde(flatten)]
    attributes: Attributes,
}

pub async fn update(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let ChangeInput { stream, current_version, attributes } = call.input()?;
    let expected = validate::required("currentVersion", current_version)?;
    attributes.validate()?;
    let edit = |view: &View| {
        let mut stream = next_version(view, &expected)?;
        stream.device_name = attributes.device_name.clone().or(stream.device_name);
        stream.media_type = attributes.media_type.clone().or(stream.media_type);
        Ok(view.replace(&stream)?)
    };
    stream.change(&video, (&call, Operation::AlterConfigs), edit).await?;
    call.reply(&Empty {})
}

pub async fn delete(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let ChangeInput { stream, current_version, .. } = call.input()?;
    let edit = |view: &View| {
        next_version(view, current_version.as_ref().unwrap_or(&view.stream.version)).map(|_| view.delete())
    };
    stream.change(&video, (&call, Operation::Delete), edit).await?;
    call.reply(&Empty {})
}

#[derive(Deserialize)]
struct EndpointInput {
    #[serde(flatten)]
    stream: StreamRef,
    #[serde(rename = "APIName")]
    api_name: String,
}

pub async fn get_data_endpoint(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let input: EndpointInput = call.input()?;
    input.stream.authorize(&video, &call, Operation::Describe).await?;
    if !DATA_APIS.split(' ').any(|name| name == input.api_name) {
        return Err(Error::invalid_argument(format!("APIName must be one of: {DATA_APIS}.")));
    }
    let endpoint = data_endpoint(&video, &call)?;
    call.reply(&json!({"DataEndpoint": endpoint}))
}
