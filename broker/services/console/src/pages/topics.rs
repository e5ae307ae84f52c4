//! Lists, creates and deletes topics.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::time::Duration;

use millrace_admin::config_hints::with_hint;
use millrace_admin::configs::setting_with_unit;
use millrace_admin::deadline::Deadline;
use millrace_admin::error::{Error, check};
use millrace_admin::groups::lags;
use millrace_admin::health::Health;
use millrace_admin::lag::Lag;
use millrace_admin::topics::{Extents, Listed, recent};
use millrace_client::admin::topics::NewTopic;
use millrace_client::{Client, TopicPartition, name_of};
use millrace_metadata::{ResourceKind, names};
use serde::Serialize;

use crate::context::Cx;
use crate::params::invalid;
use crate::reply::{Problem, Reply};
use crate::table::Table;

/// Rates are averages over this period, by record timestamp.
pub const RATE_SECONDS: i64 = 60;
/// Rates that take longer are unknown, so that a page does not wait for a slow bucket.
const RATE_TIMEOUT: Duration = Duration::from_secs(5);

type Recent = BTreeMap<TopicPartition, Range<i64>>;

#[derive(Serialize)]
struct TopicsPage {
    table: Table<TopicRow>,
    problems: Vec<Problem>,
}

#[derive(Serialize)]
struct TopicRow {
    name: String,
    partitions: usize,
    replicas: usize,
    offline: usize,
    under_replicated: usize,
    stale: bool,
    records: Option<i64>,
    bytes: Option<u64>,
    /// The part of a tiered topic that is on the disks.
    local_bytes: Option<u64>,
    /// Records per second.
    rate: Option<f64>,
    /// `None` if some groups are not listed.
    groups: Option<usize>,
    lag: Option<i64>,
}

/// Includes the topics of delivery streams, video streams and the schema registry.
pub fn is_internal(topic: &str) -> bool {
    topic.starts_with("__") || names::is_reserved(topic)
}

/// The offsets of [`recent`], or none after a failure.
pub async fn within_rate_timeout(recent: impl Future<Output = Result<Recent, Error>>) -> Recent {
    Deadline::after(RATE_TIMEOUT).run(recent).await.unwrap_or_default()
}

pub async fn list(cx: &Cx<'_>) -> Result<Reply, Error> {
    let health = Health::fetch(&cx.client).await?;
    let mut metadata = health.cluster.metadata.clone();
    let shows_internal = cx.params.get("internal").is_some();
    metadata.topics.retain(|topic| shows_internal || !is_internal(name_of(topic)));
    metadata.topics.sort_by(|a, b| name_of(a).cmp(name_of(b)));

    let sorts_by_extent = matches!(cx.params.get("sort"), Some("records" | "-records" | "bytes" | "-bytes"));
    let extents =
        async { if sorts_by_extent { Extents::fetch(&cx.client, &metadata).await } else { Ok(Extents::default()) } };
    let (extents, lags) = futures::join!(extents, lags(&cx.client, health.incident_deadline()));
    let extents = extents?;
    let lags = lags?;
    let mut readers: HashMap<&str, Vec<Option<Lag>>> = HashMap::new();
    for (topic, lag) in lags.groups.iter().flat_map(|group| &group.topics) {
        readers.entry(topic).or_default().push(*lag);
    }

    let rows = metadata.topics.iter().map(|topic| {
        let Listed { name, partitions, replication_factor, offline, under_replicated, stale, records, bytes, .. } =
            Listed::new(topic, &extents, &health);
        let of_groups = lags.problems().next().is_none().then(|| readers.remove(name.as_str()).unwrap_or_default());
        let groups = of_groups.as_ref().map(Vec::len);
        let lag = of_groups.and_then(Lag::total).map(|lag| lag.records);
        TopicRow {
            name,
            partitions,
            replicas: replication_factor,
            offline,
            under_replicated,
            stale,
            records,
            bytes,
            local_bytes: None,
            rate: None,
            groups,
            lag,
        }
    });

    let mut table = Table::new(rows.collect(), cx.params, "name")?;
    complete(&cx.client, &health, &mut table.rows, sorts_by_extent.then_some(extents)).await?;
    let problems = health.staleness().iter().chain(lags.problems()).map(Problem::of).collect();
    Reply::page("topics.html", TopicsPage { table, problems })
}

/// Adds the columns that are too costly to query for every topic to the visible rows.
async fn complete(
    client: &Client,
    health: &Health,
    rows: &mut [TopicRow],
    extents: Option<Extents>,
) -> Result<(), Error> {
    let mut rows: HashMap<_, _> = rows.iter_mut().map(|row| (row.name.clone(), row)).collect();
    let metadata = client.metadata(Some(&rows.keys().cloned().collect::<Vec<_>>())).await?;
    let extents = match extents {
        Some(extents) => extents,
        None => Extents::fetch(client, &metadata).await?,
    };
    let recent = within_rate_timeout(recent(client, &metadata, RATE_SECONDS * 1000)).await;

    for topic in &metadata.topics {
        let Listed { name, records, bytes, tiering, .. } = Listed::new(topic, &extents, health);
        let Some(row) = rows.remove(&name) else { continue };
        let own = topic.partitions.iter().map(|partition| recent.get(&(name.clone(), partition.partition_index)));
        let written = own.map(|range| range.map(|range| range.end - range.start)).sum::<Option<i64>>();
        row.rate = written.map(|count| count as f64 / RATE_SECONDS as f64);
        row.records = records;
        row.bytes = bytes;
        row.local_bytes = tiering.and_then(|tiering| tiering.local_bytes);
    }

    Ok(())
}

pub async fn create(cx: &Cx<'_>) -> Result<Reply, Error> {
    // As in a properties file, spaces may surround the equals sign.
    let lines =
        cx.params.lines("settings").map(|line| line.splitn(2, '=').map(str::trim).collect::<Vec<_>>().join("="));
    let configs = lines.map(|line| setting_with_unit(&line).map_err(|why| invalid("settings", why)));
    let topic = NewTopic {
        name: cx.params.required("name")?.trim().to_owned(),
        partitions: cx.params.number("partitions")?,
        replication_factor: cx.params.number("replicas")?,
        configs: configs.collect::<Result<_, _>>()?,
    };

    let created = cx.client.create_topic(&topic, false).await?;
    check(&format!("topic {}", topic.name), created.error_code, created.error_message.as_deref())
        .map_err(|error| with_hint(error, ResourceKind::Topic, &topic.configs))?;
    Reply::done("topic", &[("name", &topic.name)], "created")
}

pub async fn delete(cx: &Cx<'_>) -> Result<Reply, Error> {
    let name = cx.params.required("name")?;
    if names::is_internal(name) {
        let what = format!("{name} holds the state of all groups or transactions, so the console does not delete it.");
        return Err(Error::failed(what, "Delete single groups instead, or use `millrace topic delete`."));
    }
    if cx.params.get("confirm") != Some(name) {
        return Err(Error::usage("The name does not match.", "Type the topic's name to delete it."));
    }

    match cx.client.delete_topics(&[name.to_owned()]).await?.pop() {
        Some((_, error)) => Err(error.into()),
        None => Reply::done("topics", &[], "deleted"),
    }
}
