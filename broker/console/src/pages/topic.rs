//! One topic's partitions, consumers and settings.

use millrace_admin::config_sources::{self, Source};
use millrace_admin::configs::{Changes, setting_with_unit};
use millrace_admin::error::Error;
use millrace_admin::groups::{Listing, lags};
use millrace_admin::health::Health;
use millrace_admin::topics::{Alteration, Extent, Extents, Listed, recent};
use millrace_metadata::{ConfigResource, ResourceKind};
use serde::Serialize;

use super::topics::RATE_SECONDS;
use crate::context::Cx;
use crate::params::invalid;
use crate::reply::{Problem, Reply};
use crate::table::Table;

#[derive(Serialize)]
struct PartitionsPage {
    topic: Listed,
    stale: Option<Problem>,
    /// Records per second.
    rate: Option<f64>,
    table: Table<PartitionRow>,
}

#[derive(Serialize)]
struct PartitionRow {
    partition: i32,
    leader: i32,
    replicas: Vec<Replica>,
    #[serde(flatten)]
    extent: Extent,
    rate: Option<f64>,
}

#[derive(Serialize)]
struct Replica {
    id: i32,
    in_sync: bool,
}

#[derive(Serialize)]
struct ConsumersPage<'a> {
    table: Table<ConsumerRow<'a>>,
    problems: Vec<Problem>,
}

#[derive(Serialize)]
struct ConsumerRow<'a> {
    #[serde(flatten)]
    listing: &'a Listing,
    lag: Option<i64>,
}

#[derive(Serialize)]
struct SettingsPage<'a> {
    settings: Vec<SettingRow<'a>>,
}

#[derive(Serialize)]
struct SettingRow<'a> {
    key: &'a str,
    value: Option<&'a str>,
    source: &'static str,
    is_own: bool,
    about: Option<&'static str>,
}

pub async fn partitions(cx: &Cx<'_>) -> Result<Reply, Error> {
    let name = cx.params.required("name")?;
    let metadata = cx.client.topics(&[name.to_owned()]).await?;
    let topic = metadata.topics.first().ok_or(millrace_client::Error::MissingEntry("topic"))?;
    let health = Health::fetch(&cx.client).await?;
    let extents = Extents::fetch(&cx.client, &metadata).await?;
    let recent = recent(&cx.client, &metadata, RATE_SECONDS * 1000).await.ok();
    let rate = |partition: i32| {
        let range = recent.as_ref()?.get(&(name.to_owned(), partition))?;
        Some((range.end - range.start) as f64 / RATE_SECONDS as f64)
    };

    let rows = topic.partitions.iter().map(|partition| {
        let replicas = partition.replica_nodes.iter();
        PartitionRow {
            partition: partition.partition_index,
            leader: partition.leader_id.0,
            replicas: replicas.map(|id| Replica { id: id.0, in_sync: partition.isr_nodes.contains(id) }).collect(),
            extent: extents.of(name, partition),
            rate: rate(partition.partition_index),
        }
    });

    let page = PartitionsPage {
        topic: Listed::new(topic, &extents, &health),
        stale: health.staleness().as_ref().map(Problem::of),
        rate: topic.partitions.iter().map(|partition| rate(partition.partition_index)).sum(),
        table: Table::new(rows.collect(), cx.params, "partition")?,
    };
    Reply::page("topic.html", page)
}

pub async fn consumers(cx: &Cx<'_>) -> Result<Reply, Error> {
    let name = cx.params.required("name")?;
    cx.client.topics(&[name.to_owned()]).await?;
    let lags = lags(&cx.client, Health::fetch(&cx.client).await?.incident_deadline()).await?;

    let mut rows = Vec::new();
    for group in &lags.groups {
        if let Some(lag) = group.topics.get(name) {
            rows.push(ConsumerRow { listing: &group.listing, lag: lag.map(|lag| lag.records) });
        }
    }

    let table = Table::new(rows, cx.params, "-lag")?;
    let problems = lags.problems().map(Problem::of).collect();
    Reply::page("topic_consumers.html", ConsumersPage { table, problems })
}

pub async fn settings(cx: &Cx<'_>) -> Result<Reply, Error> {
    let topic = ConfigResource::new(ResourceKind::Topic, cx.params.required("name")?);
    let mut settings = match config_sources::settings(&cx.client, &topic, &[]).await {
        Ok(settings) => settings,
        Err(error) => return Ok(Reply::error_in("topic_settings.html", error)),
    };
    settings.sort_by_key(|setting| setting.source != Source::DynamicTopicConfig);

    let rows = settings.iter().map(|setting| SettingRow {
        key: &setting.key,
        value: setting.value.as_deref(),
        source: setting.source.words(),
        is_own: setting.source == Source::DynamicTopicConfig,
        about: config_sources::definition(ResourceKind::Topic, &setting.key).map(|definition| definition.doc),
    });
    Reply::page("topic_settings.html", SettingsPage { settings: rows.collect() })
}

/// Adds partitions, sets `key` to `value`, or with `unset` resets it.
pub async fn alter(cx: &Cx<'_>) -> Result<Reply, Error> {
    let topic = cx.params.required("name")?;
    let partitions = cx.params.number("partitions")?;
    let mut changes = Changes::default();
    if partitions.is_none() {
        let key = cx.params.required("key")?;
        let line = format!("{key}={}", cx.params.get("value").unwrap_or_default().trim());
        match cx.params.get("unset") {
            Some(_) => changes.unset.push(key.to_owned()),
            None => changes.set.push(setting_with_unit(&line).map_err(|why| invalid("value", why))?),
        }
    }

    let alteration = Alteration { topic, partitions, changes: &changes };
    alteration.apply(&cx.client, true).await?;
    if cx.params.get("accept_loss").is_none()
        && let Some(loss) = alteration.losses(&cx.client).await?.pop()
    {
        return Err(Error::failed(loss, "Tick \"Allow deleting records\" to continue."));
    }

    alteration.apply(&cx.client, false).await?;
    Reply::done(if partitions.is_some() { "topic" } else { "topic-settings" }, &[("name", topic)], "changed")
}
