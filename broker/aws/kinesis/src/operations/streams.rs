//! Creates, deletes, describes and lists streams.

use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_aws::cluster::{self, ClusterError};
use millrace_aws::tags::{self, Tags};
use millrace_aws::{Call, Empty, Error, Response, Timestamp, paging, validate};
use millrace_metadata::command::DocumentChange;
use millrace_metadata::document::ABSENT;
use millrace_metadata::names::is_internal;
use millrace_security::{Operation, is_protected_topic};
use serde::{Deserialize, Serialize};

use super::names::{self, StreamRef, stream_arn};
use super::shapes::{self, Shard, StreamModeDetails};
use crate::plan;
use crate::service::{HOUR_MS, Kinesis, RETENTION_CONFIG, View};
use crate::stream::{
    DEFAULT_MAX_RECORD_KIB, MAX_RECORD_BYTES, MAX_SHARDS, ShardId, Stream, document_key, max_record_kib,
};

const ON_DEMAND_SHARDS: usize = 4;
/// The model's limit on a page. Pages have at most [`PAGE`] items.
const MAX_LIMIT: i64 = 10_000;
const PAGE: i64 = 100;
/// DescribeLimits must report a number. It is the largest that the model allows.
const UNLIMITED: usize = 1_000_000;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CreateInput {
    stream_name: String,
    shard_count: Option<i64>,
    stream_mode_details: Option<StreamModeDetails>,
    tags: Option<Tags>,
    warm_throughput_mi_bps: Option<usize>,
    max_record_size_in_ki_b: Option<usize>,
    record_distribution_strategy: Option<String>,
}

impl CreateInput {
    fn stream(self) -> Result<Stream, Error> {
        if self.record_distribution_strategy.is_some_and(|strategy| strategy != "USER_PARTITION_KEY") {
            return Err(Error::invalid_argument("RecordDistributionStrategy must be USER_PARTITION_KEY."));
        }

        let on_demand = self.stream_mode_details.map_or(self.shard_count.is_none(), StreamModeDetails::is_on_demand);
        let count = match (on_demand, self.shard_count) {
            (true, None) => self.warm_throughput_mi_bps.unwrap_or(0).max(ON_DEMAND_SHARDS),
            (false, Some(count)) => validate::number("shardCount", count, 1..=i64::MAX)? as usize,
            (true, Some(_)) => {
                return Err(Error::invalid_argument("ShardCount cannot be set for an ON_DEMAND stream."));
            }
            (false, None) => return Err(Error::invalid_argument("ShardCount is required for a PROVISIONED stream.")),
        };
        if count > MAX_SHARDS {
            return Err(Error::limit_exceeded(format!("A stream cannot have more than {MAX_SHARDS} open shards.")));
        }

        let max_record_kib = max_record_kib(self.max_record_size_in_ki_b.unwrap_or(DEFAULT_MAX_RECORD_KIB))?;
        let mut stream = Stream { created_ms: Timestamp::now().0, on_demand, max_record_kib, ..Stream::default() };
        tags::add(&mut stream.tags, self.tags.unwrap_or_default())?;
        plan::create(&mut stream, count);
        Ok(stream)
    }
}

pub async fn create(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: CreateInput = call.input()?;
    let name = names::check("streamName", &input.stream_name)?.to_owned();
    names::authorize(&call, &name, Operation::Create)?;
    names::authorize_tags(&call, "kinesis:AddTagsToStream", &name, Operation::Create, input.tags.as_ref())?;
    if is_internal(&name) || is_protected_topic(&name) {
        return Err(Error::invalid_argument(format!("{name} is the name of an internal topic; choose another.")));
    }

    let stream = input.stream()?;
    let layout = stream.layout();
    call.charge_partitions(layout.shards.len())?;

    // One batch holds a whole call, with the overhead of its records.
    let retention = (24 * HOUR_MS).to_string();
    let max_batch = (MAX_RECORD_BYTES + (64 << 10)).to_string();
    let configs = [
        ("cleanup.policy", "delete"),
        ("max.message.bytes", &max_batch),
        ("message.timestamp.type", "LogAppendTime"),
        ("retention.bytes", "-1"),
        (RETENTION_CONFIG, &retention),
    ];

    let create_topic = Some(kinesis.cluster.new_topic(&name, layout.partitions, &configs));
    let change =
        DocumentChange { create_topic, layout: Some(layout), ..cluster::put(&document_key(&name), ABSENT, &stream)? };
    match kinesis.cluster.alter(vec![change]).await {
        Err(ClusterError::Conflict) => Err(Error::in_use(format!("Stream {name} already exists."))),
        result => result.map_err(Error::from).and_then(|()| call.reply(&Empty {})),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DeleteInput {
    #[serde(flatten)]
    stream: StreamRef,
    enforce_consumer_deletion: Option<bool>,
}

pub async fn delete(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: DeleteInput = call.input()?;
    let name = input.stream.authorize(&call, Operation::Delete)?;
    let view = kinesis.current(name).await?;
    if !view.consumers.is_empty() && input.enforce_consumer_deletion != Some(true) {
        return Err(Error::in_use(format!(
            "Stream {name} has consumers; deregister them, or set EnforceConsumerDeletion."
        )));
    }
    kinesis.cluster.alter(vec![cluster::delete(&document_key(name), view.parsed.version)]).await?;
    call.reply(&Empty {})
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Summary {
    stream_name: String,
    #[serde(rename = "StreamARN")]
    stream_arn: String,
    stream_status: &'static str,
    stream_mode_details: StreamModeDetails,
    stream_creation_timestamp: Timestamp,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Description<'a, T> {
    #[serde(flatten)]
    summary: Summary,
    retention_period_hours: i64,
    enhanced_monitoring: [EnhancedMetrics<'a>; 1],
    encryption_type: &'static str,
    #[serde(flatten)]
    more: T,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct EnhancedMetrics<'a> {
    shard_level_metrics: &'a BTreeSet<String>,
}

/// An output with one field.
#[derive(Serialize)]
enum Described<T> {
    StreamDescription(T),
    StreamDescriptionSummary(T),
}

fn summary(call: &Call, view: &View) -> Summary {
    Summary {
        stream_name: view.name().to_owned(),
        stream_arn: stream_arn(call, view.name()),
        stream_status: view.status(),
        stream_mode_details: StreamModeDetails::of(view),
        stream_creation_timestamp: Timestamp(view.created_ms),
    }
}

fn description<'a, T>(call: &Call, view: &'a View, more: T) -> Description<'a, T> {
    Description {
        summary: summary(call, view),
        retention_period_hours: view.retention_hours(),
        enhanced_monitoring: [EnhancedMetrics { shard_level_metrics: &view.shard_metrics }],
        encryption_type: "NONE",
        more,
    }
}

fn page_size(limit: Option<i64>) -> Result<usize, Error> {
    Ok(validate::number("limit", limit.unwrap_or(PAGE), 1..=MAX_LIMIT)?.min(PAGE) as usize)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DescribeInput {
    #[serde(flatten)]
    stream: StreamRef,
    limit: Option<i64>,
    exclusive_start_shard_id: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ShardPage {
    shards: Vec<Shard>,
    has_more_shards: bool,
}

pub async fn describe(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: DescribeInput = call.input()?;
    let view = kinesis.current(input.stream.authorize(&call, Operation::Describe)?).await?;
    let after = input.exclusive_start_shard_id.unwrap_or_default();
    let horizon = view.horizon_ms();
    let listed =
        view.shards.iter().filter(|shard| shard.closed_ms() > horizon && ShardId(shard.id).to_string() > after);
    let (shards, has_more_shards) =
        paging::page(listed.map(|shard| shapes::shard(&view, shard)), page_size(input.limit)?);
    let output = Described::StreamDescription(description(&call, &view, ShardPage { shards, has_more_shards }));
    call.reply(&output)
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Counts {
    open_shard_count: usize,
    consumer_count: usize,
    max_record_size_in_ki_b: usize,
}

pub async fn describe_summary(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let view = kinesis.current(call.input::<StreamRef>()?.authorize(&call, Operation::Describe)?).await?;
    let counts = Counts {
        open_shard_count: view.open_shards().len(),
        consumer_count: view.consumers.len(),
        max_record_size_in_ki_b: view.max_record_kib,
    };
    let output = Described::StreamDescriptionSummary(description(&call, &view, counts));
    call.reply(&output)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListInput {
    limit: Option<i64>,
    exclusive_start_stream_name: Option<String>,
    next_token: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ListOutput {
    stream_names: Vec<String>,
    has_more_streams: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_token: Option<String>,
    stream_summaries: Vec<Summary>,
}

pub async fn list(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: ListInput = call.input()?;
    let after = input.next_token.as_deref().map(paging::parse_token::<String>).transpose()?;
    let after = after.or(input.exclusive_start_stream_name).unwrap_or_default();
    let image = kinesis.cluster.current_image().await;
    let (stream_summaries, has_more_streams) = {
        let is_visible = call.authorize_listing()?;
        let listed = kinesis.all(&image).filter(|view| view.name() > after.as_str() && is_visible(view.name()));
        paging::page(listed.map(|view| summary(&call, &view)), page_size(input.limit)?)
    };
    let stream_names: Vec<_> = stream_summaries.iter().map(|summary| summary.stream_name.clone()).collect();
    let next_token = stream_names.last().filter(|_| has_more_streams).map(paging::token);
    call.reply(&ListOutput { stream_names, has_more_streams, next_token, stream_summaries })
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Limits {
    shard_limit: usize,
    open_shard_count: usize,
    on_demand_stream_count: usize,
    on_demand_stream_count_limit: usize,
}

pub async fn describe_limits(kinesis: Arc<Kinesis>, call: Call) -> Result<Response, Error> {
    let image = kinesis.cluster.current_image().await;
    let (on_demand, provisioned): (Vec<View>, Vec<View>) = {
        let is_visible = call.authorize_listing()?;
        kinesis.all(&image).filter(|view| is_visible(view.name())).partition(|view| view.on_demand)
    };
    call.reply(&Limits {
        shard_limit: UNLIMITED,
        open_shard_count: provisioned.iter().map(|view| view.open_shards().len()).sum(),
        on_demand_stream_count: on_demand.len(),
        on_demand_stream_count_limit: UNLIMITED,
    })
}
