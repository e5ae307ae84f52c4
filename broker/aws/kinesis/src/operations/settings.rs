//! A stream's retention, capacity mode, record size limit and enhanced monitoring.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_aws::cluster::ClusterError;
use millrace_aws::{Call, Empty, Error, Response, validate};
use millrace_metadata::command::{ConfigChange, ConfigOp, ConfigOpKind};
use millrace_metadata::{Command, ConfigResource, Reply};
use millrace_security::Operation;
use serde::{Deserialize, Serialize};

use super::names::{StreamRef, stream_arn};
use super::shapes::StreamModeDetails;
use crate::service::{HOUR_MS, Kinesis, MAX_RETENTION_HOURS, RETENTION_CONFIG};
use crate::stream::{Stream, max_record_kib};

const MIN_RETENTION_HOURS: i64 = 24;
const SHARD_METRICS: [&str; 7] = [
    "IncomingBytes",
    "IncomingRecords",
    "OutgoingBytes",
    "OutgoingRecords",
    "WriteProvisionedThroughputExceeded",
    "ReadProvisionedThroughputExceeded",
    "IteratorAgeMilliseconds",
];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Input {
    #[serde(flatten)]
    stream: StreamRef,
    retention_period_hours: Option<i64>,
    stream_mode_details: Option<StreamModeDetails>,
    warm_throughput_mi_bps: Option<i64>,
    max_record_size_in_ki_b: Option<usize>,
    shard_level_metrics: Option<Vec<String>>,
}

pub async fn increase_retention(kinesis: Arc<Kinesis>, call: Call) -> Result<Response, Error> {
    set_retention(&kinesis, call, Ordering::Less, "DecreaseStreamRetentionPeriod").await
}

pub async fn decrease_retention(kinesis: Arc<Kinesis>, call: Call) -> Result<Response, Error> {
    set_retention(&kinesis, call, Ordering::Greater, "IncreaseStreamRetentionPeriod").await
}

/// A change in the direction `refused` needs the operation `instead`.
async fn set_retention(kinesis: &Kinesis, mut call: Call, refused: Ordering, instead: &str) -> Result<Response, Error> {
    let input: Input = call.input()?;
    let name = input.stream.authorize(&call, Operation::AlterConfigs)?;
    let hours = validate::required("retentionPeriodHours", input.retention_period_hours)?;
    if !(MIN_RETENTION_HOURS..=MAX_RETENTION_HOURS).contains(&hours) {
        let why =
            format!("The retention period must be between {MIN_RETENTION_HOURS} and {MAX_RETENTION_HOURS} hours.");
        return Err(Error::invalid_argument(why));
    }

    let current = kinesis.current(name).await?.retention_hours();
    if hours.cmp(&current) == refused {
        return Err(Error::invalid_argument(format!(
            "Stream {name} retains {current} hours; use {instead} to set {hours}."
        )));
    }

    let op = ConfigOp {
        key: RETENTION_CONFIG.to_owned(),
        op: ConfigOpKind::Set,
        value: Some((hours * HOUR_MS).to_string()),
    };
    let changes = vec![ConfigChange { resource: ConfigResource::topic(name), ops: vec![op], replace: false }];
    if let Reply::AlterConfigs(results) =
        kinesis.cluster.submit(Command::AlterConfigs { changes, validate_only: false }).await?
    {
        results.into_iter().try_for_each(|(_, result)| result.map_err(ClusterError::from))?;
    }
    call.reply(&Empty {})
}

async fn set(kinesis: &Kinesis, name: &str, change: impl Fn(&mut Stream)) -> Result<(), Error> {
    let edit = |_: &_, stream: &mut Stream| {
        change(stream);
        Ok(None)
    };
    kinesis.update(name, edit).await
}

pub async fn update_mode(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: Input = call.input()?;
    let name = input.stream.authorize(&call, Operation::AlterConfigs)?;
    let mode = validate::required("streamModeDetails", input.stream_mode_details)?;
    if input.warm_throughput_mi_bps.is_some() {
        return Err(Error::invalid_argument(
            "WarmThroughputMiBps is supported only in CreateStream; omit it, and add shards with UpdateShardCount \
             while the stream is PROVISIONED.",
        ));
    }
    set(&kinesis, name, |stream| stream.on_demand = mode.is_on_demand()).await?;
    call.reply(&Empty {})
}

pub async fn update_max_record_size(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: Input = call.input()?;
    let name = input.stream.authorize(&call, Operation::AlterConfigs)?;
    let kib = max_record_kib(validate::required("maxRecordSizeInKiB", input.max_record_size_in_ki_b)?)?;
    set(&kinesis, name, |stream| stream.max_record_kib = kib).await?;
    call.reply(&Empty {})
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct MonitoringOutput<'a> {
    stream_name: &'a str,
    #[serde(rename = "StreamARN")]
    stream_arn: String,
    current_shard_level_metrics: BTreeSet<String>,
    desired_shard_level_metrics: BTreeSet<String>,
}

pub async fn enable_monitoring(kinesis: Arc<Kinesis>, call: Call) -> Result<Response, Error> {
    set_monitoring(&kinesis, call, |current, named| current | named).await
}

pub async fn disable_monitoring(kinesis: Arc<Kinesis>, call: Call) -> Result<Response, Error> {
    set_monitoring(&kinesis, call, |current, named| current - named).await
}

async fn set_monitoring(
    kinesis: &Kinesis,
    mut call: Call,
    combine: fn(&BTreeSet<String>, &BTreeSet<String>) -> BTreeSet<String>,
) -> Result<Response, Error> {
    let input: Input = call.input()?;
    let stream_name = input.stream.authorize(&call, Operation::AlterConfigs)?;
    let listed = input.shard_level_metrics.unwrap_or_default();
    validate::length("shardLevelMetrics", listed.len(), 1..=SHARD_METRICS.len())?;
    if listed.iter().any(|name| name != "ALL" && !SHARD_METRICS.contains(&name.as_str())) {
        return Err(Error::validation(format!(
            "ShardLevelMetrics must be ALL or some of {}.",
            SHARD_METRICS.join(", ")
        )));
    }

    let is_named = |metric: &&str| listed.iter().any(|name| name == "ALL" || name == metric);
    let named = SHARD_METRICS.into_iter().filter(is_named).map(str::to_owned).collect();
    let current = kinesis.current(stream_name).await?.shard_metrics.clone();
    set(kinesis, stream_name, |stream| stream.shard_metrics = combine(&stream.shard_metrics, &named)).await?;

    let output = MonitoringOutput {
        stream_name,
        stream_arn: stream_arn(&call, stream_name),
        desired_shard_level_metrics: combine(&current, &named),
        current_shard_level_metrics: current,
    };
    call.reply(&output)
}
