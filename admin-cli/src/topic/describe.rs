//! `millrace topic describe`.

use std::collections::BTreeMap;

use clap::Args;
use millrace_admin::health::Health;
use millrace_admin::tiering::{Restorable, TopicTiering};
use millrace_admin::topics::{Extent, Extents};
use millrace_client::{Client, name_of, topic_name};
use millrace_metadata::TopicId;
use millrace_wire::messages::DescribeTopicPartitionsRequest;
use millrace_wire::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use millrace_wire::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use serde::Serialize;

use super::tiering::{self, TieredPartition};
use crate::admin::configs;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::Error;
use crate::output::{Cell, Columns, Each, Page, Render, Row};

/// Topics per DescribeConfigs request.
const TOPICS_PER_CALL: usize = 200;
/// Partitions per DescribeTopicPartitions page.
const PARTITIONS_PER_PAGE: i32 = 2000;

/// Show partitions, sizes and settings of topics.
#[derive(Debug, Args)]
pub struct Describe {
    /// Topic names [default: all topics]
    topics: Vec<String>,
}

/// A topic with its partitions.
#[derive(Debug, Serialize)]
pub struct Described {
    name: String,
    id: String,
    internal: bool,
    /// The topic's overrides; null if sensitive.
    settings: configs::Values,
    partitions: Vec<Partition>,
    /// Absent unless the topic is tiered.
    #[serde(skip_serializing_if = "Option::is_none")]
    tiering: Option<TopicTiering>,
    /// The time of the snapshot that a restore from the bucket would read. Absent unless it is known and the topic is tiered.
    #[serde(skip_serializing_if = "Option::is_none")]
    restorable_ms: Option<i64>,
}

#[derive(Debug, Serialize)]
struct Partition {
    partition: i32,
    /// Null if there is no leader.
    leader: Option<i32>,
    leader_epoch: i32,
    /// The preferred leader first.
    replicas: Vec<i32>,
    in_sync: Vec<i32>,
    /// Replicas outside the ISR that have all committed records (KIP-966).
    eligible_leaders: Vec<i32>,
    state: State,
    /// Whether the leader, the ISR and the state may be outdated.
    stale: bool,
    #[serde(flatten)]
    extent: Extent,
    /// One past the last offset that a restore from the bucket would have. Absent unless it is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    restorable_end: Option<i64>,
}

impl Partition {
    fn tiered(&self) -> Option<TieredPartition> {
        let tiering = self.extent.tiering.clone()?;
        Some(TieredPartition { partition: self.partition, tiering, restorable_end: self.restorable_end })
    }
}

#[derive(Debug, Clone, Copy, Serialize)]
#[serde(rename_all = "snake_case")]
enum State {
    Ok,
    /// The leader is not the preferred replica.
    Unbalanced,
    UnderReplicated,
    Offline,
}

impl Row for Partition {
    fn columns(columns: &mut Columns<Self>) {
        columns.number("PARTITION", |partition| partition.partition);
        columns.number("LEADER", |partition| match partition.leader {
            Some(leader) => leader.into(),
            None => Cell::bad("none"),
        });
        columns.text("REPLICAS", |partition| partition.replicas.clone());
        columns.text("IN SYNC", |partition| partition.in_sync.clone());
        columns.text("ELIGIBLE", |partition| partition.eligible_leaders.clone());
        columns.text("STATE", |partition| match partition.state {
            _ if partition.stale => Cell::bad("unknown"),
            State::Ok => Cell::good("ok"),
            State::Unbalanced => Cell::warning("not led by the preferred replica"),
            State::UnderReplicated => Cell::warning("under-replicated"),
            State::Offline => Cell::bad("offline"),
        });

        columns.number("BEGIN", |partition| partition.extent.begin).wide();
        columns.number("END", |partition| partition.extent.end).wide();
        columns.number("RECORDS", |partition| partition.extent.records);
        columns.number("SIZE", |partition| partition.extent.bytes.map(Cell::bytes));
        columns.number("EPOCH", |partition| partition.leader_epoch).wide();
    }
}

impl Render for Described {
    fn page(&self, page: &mut Page) {
        page.gap();
        let settings =
            self.settings.iter().map(|(key, value)| format!("{key}={}", value.as_deref().unwrap_or("(hidden)")));
        let settings = match settings.collect::<Vec<_>>().join(", ") {
            none if none.is_empty() => "(defaults)".to_owned(),
            some => some,
        };
        page.fields([
            ("topic", self.name.as_str().into()),
            ("id", self.id.as_str().into()),
            ("settings", settings.into()),
        ]);
        page.table(&self.partitions);

        if let Some(topic) = &self.tiering {
            let partitions = Vec::from_iter(self.partitions.iter().filter_map(Partition::tiered));
            tiering::show(topic, self.restorable_ms, &partitions, page);
        }
    }

    fn names(&self) -> Vec<String> {
        vec![self.name.clone()]
    }
}

impl Subcommand for Describe {
    type Output = Each<Described>;

    const EXAMPLES: &'static [Example] = &[
        example("millrace topic describe orders").given(&["millrace topic create orders"]),
        example("millrace topic describe orders payments -o json")
            .given(&["millrace topic create orders", "millrace topic create payments"]),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Each<Described>, Error> {
        let client = cx.cluster().await?;
        let metadata = client.topics(&self.topics).await?;
        let health = Health::fetch(client).await?;
        let extents = Extents::fetch(client, &metadata).await?;
        let mut described = Vec::with_capacity(metadata.topics.len());

        for chunk in metadata.topics.chunks(TOPICS_PER_CALL) {
            let mut settings = configs::of_topics(client, chunk.iter().map(name_of)).await?;
            let eligible = eligible(client, chunk).await?;
            let tiered = chunk.iter().filter(|topic| extents.tiering(topic).is_some());
            let names = tiered.map(|topic| name_of(topic).to_owned()).collect();
            let restorable = Restorable::fetch(client, &metadata, names).await;

            described.extend(chunk.iter().map(|topic| {
                let settings = settings.remove(name_of(topic)).unwrap_or_default();
                described_as(topic, settings, &eligible, &extents, &restorable, &health)
            }));
        }

        cx.warn_if_stale(&health);
        Ok(Each(described))
    }
}

/// By topic and partition.
type Eligible = BTreeMap<(String, i32), Vec<i32>>;

/// Fetches the eligible leader replicas (KIP-966). Empty if the cluster does not report them.
async fn eligible(client: &Client, topics: &[MetadataResponseTopic]) -> Result<Eligible, Error> {
    let mut eligible = Eligible::new();
    let wanted = topics.iter().map(|topic| TopicRequest::default().with_name(topic_name(name_of(topic))));
    let mut request = DescribeTopicPartitionsRequest::default()
        .with_topics(wanted.collect())
        .with_response_partition_limit(PARTITIONS_PER_PAGE);

    loop {
        let response = match client.send(&request).await {
            Ok(response) => response,
            Err(error) if error.is_unsupported() => return Ok(eligible),
            Err(error) => return Err(error.into()),
        };

        for topic in &response.topics {
            let name = topic.name.as_ref().map_or("", |name| name.as_str());
            for partition in &topic.partitions {
                let nodes = partition.eligible_leader_replicas.iter().flatten().map(|id| id.0);
                eligible.insert((name.to_owned(), partition.partition_index), nodes.collect());
            }
        }

        let Some(next) = response.next_cursor else { return Ok(eligible) };
        let cursor = Cursor::default().with_topic_name(next.topic_name).with_partition_index(next.partition_index);
        request.cursor = Some(cursor);
    }
}

fn described_as(
    topic: &MetadataResponseTopic,
    settings: configs::Values,
    eligible: &Eligible,
    extents: &Extents,
    restorable: &Restorable,
    health: &Health,
) -> Described {
    let name = name_of(topic).to_owned();
    let partition = |p: &MetadataResponsePartition| Partition {
        partition: p.partition_index,
        leader: Some(p.leader_id.0).filter(|leader| *leader >= 0),
        leader_epoch: p.leader_epoch,
        replicas: p.replica_nodes.iter().map(|id| id.0).collect(),
        in_sync: p.isr_nodes.iter().map(|id| id.0).collect(),
        eligible_leaders: eligible.get(&(name.clone(), p.partition_index)).cloned().unwrap_or_default(),
        state: state(p, health.is_under_replicated(&name, p)),
        stale: health.is_stale(),
        extent: extents.of(&name, p),
        restorable_end: restorable.end(&name, p.partition_index),
    };

    let mut partitions: Vec<Partition> = topic.partitions.iter().map(partition).collect();
    partitions.sort_by_key(|partition| partition.partition);
    let id = TopicId(*topic.topic_id.as_bytes()).to_string();
    let tiering = extents.tiering(topic);
    let restorable_ms = restorable.snapshot_ms.filter(|_| tiering.is_some());
    Described { name, id, internal: topic.is_internal, settings, partitions, tiering, restorable_ms }
}

fn state(partition: &MetadataResponsePartition, is_under_replicated: bool) -> State {
    if partition.leader_id.0 < 0 {
        State::Offline
    } else if is_under_replicated {
        State::UnderReplicated
    } else if partition.replica_nodes.first() != Some(&partition.leader_id) {
        State::Unbalanced
    } else {
        State::Ok
    }
}
