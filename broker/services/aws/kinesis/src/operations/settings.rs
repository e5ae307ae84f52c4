//! A stream's retention, capacity mode, record size limit and enhanced monitoring.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_aws::{Call, Empty, Error, Response};
use millrace_aws_model::kinesis::{
    EnableEnhancedMonitoringInput, EnhancedMonitoringOutput, IncreaseStreamRetentionPeriodInput, MetricsName,
    StreamMode, UpdateMaxRecordSizeInput, UpdateStreamModeInput,
};
use millrace_aws_model::required;
use millrace_frontend::cluster::ClusterError;
use millrace_security::Operation;

use super::names::{StreamRef, stream_arn};
use super::shapes;
use crate::history;
use crate::service::{HOUR_MS, Kinesis, MAX_RETENTION_HOURS};
use crate::stream::Stream;

const MIN_RETENTION_HOURS: i64 = 24;

pub async fn increase_retention(kinesis: Arc<Kinesis>, call: Call) -> Result<Response, Error> {
    set_retention(&kinesis, call, Ordering::Less, "DecreaseStreamRetentionPeriod").await
}

pub async fn decrease_retention(kinesis: Arc<Kinesis>, call: Call) -> Result<Response, Error> {
    set_retention(&kinesis, call, Ordering::Greater, "IncreaseStreamRetentionPeriod").await
}

/// A change in the direction `refused` needs the operation `instead`.
async fn set_retention(kinesis: &Kinesis, mut call: Call, refused: Ordering, instead: &str) -> Result<Response, Error> {
    // Both operations have the same members.
    let input: IncreaseStreamRetentionPeriodInput = call.decode()?;
    let name = StreamRef::new(&input.stream_name, &input.stream_arn).authorize(&call, Operation::AlterConfigs)?;
    let hours = input.retention_period_hours;
    if !(MIN_RETENTION_HOURS..=MAX_RETENTION_HOURS).contains(&hours) {
        let why =
            format!("The retention period must be between {MIN_RETENTION_HOURS} and {MAX_RETENTION_HOURS} hours.");
        return Err(Error::invalid_argument(why));
    }

    let view = kinesis.current(name).await?;
    let current = view.retention_hours();
    if hours.cmp(&current) == refused {
        return Err(Error::invalid_argument(format!(
            "Stream {name} retains {current} hours; use {instead} to set {hours}."
        )));
    }

    // A Kafka client may just have lowered the retention. After a conflict, another broker has stored that.
    match history::update(&view).await {
        Ok(()) | Err(ClusterError::Conflict) => {}
        Err(error) => return Err(error.into()),
    }
    kinesis.cluster.set_retention(name, hours * HOUR_MS).await?;

    // After a failure, any broker's maintenance stores the horizon.
    let _ = history::update(&kinesis.view(&kinesis.cluster.image(), name)?).await;
    call.reply(&Empty {})
}

pub(super) async fn set(kinesis: &Kinesis, name: &str, change: impl Fn(&mut Stream)) -> Result<(), Error> {
    let edit = |_: &_, stream: &mut Stream| {
        change(stream);
        Ok(None)
    };
    kinesis.update(name, edit).await
}

pub async fn update_mode(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: UpdateStreamModeInput = call.decode()?;
    let name = StreamRef::new(&input.stream_name, &input.stream_arn).authorize(&call, Operation::AlterConfigs)?;
    let mode = required("streamModeDetails", input.stream_mode_details)?;
    if input.warm_throughput_mibps.is_some() {
        return Err(Error::invalid_argument(
            "WarmThroughputMiBps is supported only in CreateStream; omit it, and add shards with UpdateShardCount \
             while the stream is PROVISIONED.",
        ));
    }
    set(&kinesis, name, |stream| stream.on_demand = mode.stream_mode == StreamMode::OnDemand).await?;
    call.reply(&Empty {})
}

pub async fn update_max_record_size(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: UpdateMaxRecordSizeInput = call.decode()?;
    let name = StreamRef::new(&input.stream_name, &input.stream_arn).authorize(&call, Operation::AlterConfigs)?;
    let kib = required("maxRecordSizeInKiB", input.max_record_size_in_kib)?;
    set(&kinesis, name, |stream| stream.max_record_kib = kib).await?;
    call.reply(&Empty {})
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
    // Both operations have the same members.
    let input: EnableEnhancedMonitoringInput = call.decode()?;
    let stream_name =
        StreamRef::new(&input.stream_name, &input.stream_arn).authorize(&call, Operation::AlterConfigs)?;

    let listed = required("shardLevelMetrics", input.shard_level_metrics.as_deref())?;
    let listed = if listed.contains(&MetricsName::All) { MetricsName::VALUES } else { listed };
    let named = listed.iter().filter(|metric| **metric != MetricsName::All).map(ToString::to_string).collect();
    let current = kinesis.current(stream_name).await?.shard_metrics.clone();
    set(kinesis, stream_name, |stream| stream.shard_metrics = combine(&stream.shard_metrics, &named)).await?;

    let output = EnhancedMonitoringOutput {
        stream_name: Some(stream_name.to_owned()),
        stream_arn: Some(stream_arn(&call, stream_name)),
        desired_shard_level_metrics: Some(shapes::metrics(&combine(&current, &named))),
        current_shard_level_metrics: Some(shapes::metrics(&current)),
    };
    call.reply(&output)
}
