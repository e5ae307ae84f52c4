//! One topic's partitions, consumers and settings.

use millrace_admin::config_sources::{self, Source};
use millrace_admin::configs::{Changes, setting_with_unit};
use millrace_admin::error::Error;
use millrace_admin::topics::{Alteration, Extents, Listed, recent};
use millrace_metadata::{ConfigResource, ResourceKind};
use serde_json::json;

use super::topics::RATE_SECONDS;
use crate::context::Cx;
use crate::lag;
use crate::params::invalid;
use crate::reply::{Reply, problem};
use crate::table::Table;

pub async fn partitions(cx: &Cx<'_>) -> Result<Reply, Error> {
    let name = cx.params.required("name")?;
    let metadata = cx.client.topics(&[name.to_owned()]).await?;
    let topic = metadata.topics.first().ok_or(millrace_client::Error::MissingEntry("topic"))?;
    let extents = Extents::fetch(&cx.client, &metadata).await?;
    let recent = recent(&cx.client, &metadata, RATE_SECONDS * 1000).await.ok();
    let rate = |partition: i32| {
        let range = recent.as_ref()?.get(&(name.to_owned(), partition))?;
        Some((range.end - range.start) as f64 / RATE_SECONDS as f64)
    };

    let rows = topic.partitions.iter().map(|partition| {
        let mut row = json!(extents.of(name, partition));
        let replicas = partition.replica_nodes.iter().map(|id| (id.0, partition.isr_nodes.contains(id)));
        row["partition"] = partition.partition_index.into();
        row["leader"] = partition.leader_id.0.into();
        row["replicas"] = json!(replicas.collect::<Vec<_>>());
        row["rate"] = rate(partition.partition_index).into();
        row
    });

    Reply::page(
        "topic.html",
        json!({
            "topic": Listed::new(topic, &extents),
            "rate": topic.partitions.iter().map(|partition| rate(partition.partition_index)).sum::<Option<f64>>(),
            "table": Table::new(rows.collect(), cx.params, "partition")?,
        }),
    )
}

pub async fn consumers(cx: &Cx<'_>) -> Result<Reply, Error> {
    let name = cx.params.required("name")?;
    cx.client.topics(&[name.to_owned()]).await?;
    let lags = lag::fetch(&cx.client).await?;
    let rows = lags.groups.iter().filter_map(|group| {
        let mut row = json!(group.listing);
        row["lag"] = json!(group.topics.get(name)?);
        Some(row)
    });
    let problems: Vec<_> = lags.errors.iter().map(problem).collect();
    let table = Table::new(rows.collect(), cx.params, "-lag")?;
    Reply::page("topic_consumers.html", json!({ "table": table, "problems": problems }))
}

pub async fn settings(cx: &Cx<'_>) -> Result<Reply, Error> {
    let topic = ConfigResource::new(ResourceKind::Topic, cx.params.required("name")?);
    let mut settings = match config_sources::settings(&cx.client, &topic, &[]).await {
        Ok(settings) => settings,
        Err(error) => return Ok(Reply::error_in("topic_settings.html", error)),
    };
    settings.sort_by_key(|setting| setting.source != Source::DynamicTopicConfig);

    let rows = settings.iter().map(|setting| {
        json!({
            "key": setting.key,
            "value": setting.value,
            "source": setting.source.words(),
            "is_own": setting.source == Source::DynamicTopicConfig,
            "about": config_sources::definition(ResourceKind::Topic, &setting.key).map(|definition| definition.doc),
        })
    });

    Reply::page("topic_settings.html", json!({ "settings": rows.collect::<Vec<_>>() }))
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
