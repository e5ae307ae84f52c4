//! `millrace group reset-offsets`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use millrace_client::admin::offsets::{EARLIEST, LATEST};
use millrace_client::{Broker, Client, Offsets, group_id, name_of, topic_name};
use millrace_metadata::ErrorCode;
use millrace_metadata::text::decode;
use millrace_wire::kp::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use millrace_wire::kp::messages::{MetadataResponse, OffsetCommitRequest};
use millrace_wire::kp::protocol::StrBytes;
use serde::Serialize;

use super::READ;
use super::offsets_file;
use super::uncommitted::Uncommitted;
use crate::command::{Cx, Example, Subcommand, example};
use crate::error::{Error, check};
use crate::output::{Columns, Page, Render, Row};
use crate::terminal::Destructive;
use crate::text::visible;
use crate::timestamp::moment;

/// Reset a group's committed offsets.
///
/// The group must have no members. A partition with no record at or after the given time is reset to its end. An
/// out-of-range offset is clamped to the partition's start or end.
#[derive(Debug, Args)]
pub struct ResetOffsets {
    /// Group name; with --topic, the group need not exist
    group: String,
    /// A topic (orders) or some of its partitions (orders:0,2) (repeatable)
    #[arg(long, value_parser = TopicSelection::read)]
    topic: Vec<TopicSelection>,
    #[command(flatten)]
    to: ResetTarget,
    #[command(flatten)]
    guard: Destructive,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
#[command(next_help_heading = "Target")]
struct ResetTarget {
    /// Reset to the earliest offset
    #[arg(long)]
    to_earliest: bool,
    /// Reset to the latest offset
    #[arg(long)]
    to_latest: bool,
    /// Reset to a time, such as 2026-01-31T12:00:00Z, or an age, such as 30m, 2h or 7d
    #[arg(long, value_name = "TIME", value_parser = moment)]
    to_time: Option<i64>,
    /// Reset to this offset
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    to_offset: Option<i64>,
    /// Shift by this many offsets; negative values move back
    #[arg(long, value_name = "RECORDS", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// Reset to the offsets in a file with lines of topic,partition,offset, as kafka-consumer-groups.sh exports them
    #[arg(long, value_name = "FILE", conflicts_with = "topic")]
    from_file: Option<PathBuf>,
}

/// A topic, or some of its partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
struct TopicSelection {
    topic: String,
    partitions: Option<BTreeSet<i32>>,
}

impl TopicSelection {
    fn read(text: &str) -> Result<TopicSelection, String> {
        let Some((topic, partitions)) = text.split_once(':') else {
            return Ok(TopicSelection { topic: text.to_owned(), partitions: None });
        };
        let numbers = partitions
            .split(',')
            .map(|number| number.parse().map_err(|_| format!("{number} is not a partition number")));
        Ok(TopicSelection { topic: topic.to_owned(), partitions: Some(numbers.collect::<Result<_, _>>()?) })
    }

    fn has(&self, topic: &str, partition: i32) -> bool {
        self.topic == topic && self.partitions.as_ref().is_none_or(|all| all.contains(&partition))
    }
}

/// The group's new offsets.
#[derive(Debug, Serialize)]
pub struct Reset {
    name: String,
    dry_run: bool,
    partitions: Vec<Moved>,
    /// Partitions that were not reset because they have no committed offset and were not named.
    skipped: Uncommitted,
}

#[derive(Debug, Serialize)]
struct Moved {
    topic: String,
    partition: i32,
    /// Null if nothing was committed.
    before: Option<i64>,
    offset: i64,
}

impl Row for Moved {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("TOPIC", |moved| moved.topic.clone());
        columns.number("PARTITION", |moved| moved.partition);
        columns.number("BEFORE", |moved| moved.before);
        columns.number("NOW", |moved| moved.offset);
        columns.number("CHANGE", |moved| moved.before.map(|before| format!("{:+}", moved.offset - before)));
    }

    fn name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }
}

impl Render for Reset {
    fn page(&self, page: &mut Page) {
        let verb = if self.dry_run { "would have" } else { "has" };
        page.line(format_args!("group {} {verb} new offsets in {} partition(s)", self.name, self.partitions.len()));
        page.rows(&self.partitions);
        if let Some(names) = self.skipped.names() {
            page.line(format_args!("Not reset, because no offset is committed: {names}. Use --topic to include them."));
        }
    }

    fn names(&self) -> Vec<String> {
        self.partitions.iter().map(Row::name).collect()
    }
}

fn read_offsets(path: &std::path::Path) -> Result<Offsets, Error> {
    let text = std::fs::read(path).map(|bytes| decode(&bytes)).map_err(|error| error.to_string());
    text.and_then(|text| offsets_file::parse(&text)).map_err(|why| {
        Error::usage(format!("{}: {why}", path.display()), "Write one line of topic,partition,offset per partition.")
    })
}

impl Subcommand for ResetOffsets {
    type Output = Reset;

    const EXAMPLES: &'static [Example] = &[
        example("millrace group reset-offsets billing --to-earliest --dry-run").given(READ),
        example("millrace group reset-offsets billing --to-time 2h --topic orders --yes").given(READ),
        example("millrace group reset-offsets billing --shift-by -1 --topic orders:0 --yes").given(READ),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Reset, Error> {
        let listed = self.to.from_file.as_deref().map(read_offsets).transpose()?.unwrap_or_default();
        let mut chosen = self.topic;
        for same_topic in Vec::from_iter(listed.keys()).chunk_by(|a, b| a.0 == b.0) {
            let partitions = Some(same_topic.iter().map(|(_, partition)| *partition).collect());
            chosen.push(TopicSelection { topic: same_topic[0].0.clone(), partitions });
        }
        let client = cx.cluster().await?;
        let coordinator = client.coordinator(&self.group).await?;
        let is_share = idle(client, &coordinator, &self.group).await?;
        let before = client.positions(&coordinator, &self.group, is_share).await?.offsets;
        let (metadata, keys) = partitions(client, &before, &chosen).await?;
        let mut named =
            chosen.iter().flat_map(|one| one.partitions.iter().flatten().map(|at| (one.topic.clone(), *at)));
        if let Some((topic, partition)) = named.find(|key| !keys.contains(key)) {
            let remedy = format!("Run `millrace topic describe {topic}` to see its partitions.");
            return Err(Error::failed(format!("topic {topic} has no partition {partition}"), remedy));
        }
        if keys.is_empty() {
            let what = format!("group {} has no matching committed offsets", self.group);
            return Err(Error::failed(what, "Use --topic to set an offset for every partition of a topic."));
        }
        let targets = self.to.targets(client, &metadata, &keys, &before, &listed).await?;
        let moved = targets.into_iter().map(|((topic, partition), offset)| {
            let before = before.get(&(topic.clone(), partition)).copied();
            Moved { topic, partition, before, offset }
        });
        // A share group also forgets what it has acknowledged after an unchanged start offset.
        let moved: Vec<Moved> = moved.filter(|moved| is_share || moved.before != Some(moved.offset)).collect();
        if !self.guard.dry_run() && !moved.is_empty() {
            let lines = moved.iter().map(|one| {
                let before = one.before.map_or_else(|| "nothing".to_owned(), |before| before.to_string());
                format!("\n  {}: {} instead of {before}", one.name(), one.offset)
            });
            let loss = format!(
                "The committed offsets of group {} will be overwritten:{}",
                visible(self.group.clone()),
                lines.collect::<String>()
            );
            self.guard.confirm(&loss)?;
            if is_share {
                let offsets = moved.iter().map(|one| ((one.topic.clone(), one.partition), one.offset)).collect();
                client.reset_share_offsets(&coordinator, &self.group, &offsets).await?;
            } else {
                commit(client, &coordinator, &self.group, &moved).await?;
            }
        }
        let skipped = if chosen.is_empty() { Uncommitted::find(&metadata, &before) } else { Uncommitted::default() };
        Ok(Reset { name: self.group, dry_run: self.guard.dry_run(), partitions: moved, skipped })
    }
}

/// Fails if the group has members, which would overwrite the new offsets. A missing group passes. Returns whether it
/// is a share group.
async fn idle(client: &Client, coordinator: &Broker, name: &str) -> Result<bool, Error> {
    match client.describe_group(coordinator, name).await.map_err(Error::from) {
        Ok(group) if group.members.is_empty() => Ok(group.is_share),
        Ok(group) => {
            let what = format!(
                "group {name} has {} active member(s), which would overwrite the new offsets",
                group.members.len()
            );
            Err(Error::failed(what, "Stop them first."))
        }
        Err(Error::Refused { code: ErrorCode::GroupIdNotFound, .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// The named partitions, or else those with a committed offset.
async fn partitions(
    client: &Client,
    committed: &Offsets,
    chosen: &[TopicSelection],
) -> Result<(MetadataResponse, BTreeSet<(String, i32)>), Error> {
    let names: BTreeSet<String> = match chosen.is_empty() {
        true => committed.keys().map(|(topic, _)| topic.clone()).collect(),
        false => chosen.iter().map(|one| one.topic.clone()).collect(),
    };
    if names.is_empty() {
        return Ok((MetadataResponse::default(), BTreeSet::new()));
    }
    let metadata = client.topics(&names.into_iter().collect::<Vec<_>>()).await?;
    let mut keys = BTreeSet::new();
    for topic in &metadata.topics {
        let all = topic.partitions.iter().map(|partition| (name_of(topic).to_owned(), partition.partition_index));
        keys.extend(all.filter(|(topic, partition)| match chosen.is_empty() {
            true => committed.contains_key(&(topic.clone(), *partition)),
            false => chosen.iter().any(|one| one.has(topic, *partition)),
        }));
    }
    Ok((metadata, keys))
}

impl ResetTarget {
    /// The new offset of each partition.
    async fn targets(
        &self,
        client: &Client,
        metadata: &MetadataResponse,
        keys: &BTreeSet<(String, i32)>,
        before: &Offsets,
        listed: &Offsets,
    ) -> Result<BTreeMap<(String, i32), i64>, Error> {
        let wanted = |topic: &str, partition| keys.contains(&(topic.to_owned(), partition));
        let begins = client.list_offsets(metadata, wanted, EARLIEST).await?;
        let ends = client.list_offsets(metadata, wanted, LATEST).await?;
        let at_time = match self.to_time {
            Some(time) => client.list_offsets(metadata, wanted, time).await?,
            None => Offsets::new(),
        };
        let mut targets = BTreeMap::new();
        for key in keys {
            let (Some(begin), Some(end)) = (begins.get(key), ends.get(key)) else {
                let remedy = "Run `millrace topic describe` to check that it has a leader.";
                return Err(Error::failed(
                    format!("failed to list the offsets of partition {}-{}", key.0, key.1),
                    remedy,
                ));
            };
            let shifted = || Some(before.get(key)?.saturating_add(self.shift_by?));
            let target = if self.to_earliest {
                *begin
            } else if self.to_latest {
                *end
            } else if self.to_time.is_some() {
                // The broker returns -1 if no record matches.
                at_time.get(key).copied().filter(|offset| *offset >= 0).unwrap_or(*end)
            } else if let Some(offset) = self.to_offset.or(listed.get(key).copied()).or_else(shifted) {
                offset.clamp(*begin, *end)
            } else {
                let what = format!("{}-{} has no committed offset to shift", key.0, key.1);
                return Err(Error::failed(what, "Use --to-earliest, --to-latest, --to-time or --to-offset."));
            };
            targets.insert(key.clone(), target);
        }
        Ok(targets)
    }
}

/// Commits without a member ID, which the coordinator accepts for an empty group.
async fn commit(client: &Client, coordinator: &Broker, name: &str, moved: &[Moved]) -> Result<(), Error> {
    let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
    for one in moved {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(one.partition)
            .with_committed_offset(one.offset)
            .with_committed_metadata(Some(StrBytes::default()));
        topics.entry(&one.topic).or_default().push(partition);
    }
    let topics = topics.into_iter().map(|(topic, partitions)| {
        OffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(partitions)
    });
    let request = OffsetCommitRequest::default().with_group_id(group_id(name)).with_topics(topics.collect());
    let response = client.mutate_at(coordinator, &request).await?;
    for topic in &response.topics {
        for partition in &topic.partitions {
            let subject = format!("offset of {}-{}", &**topic.name, partition.partition_index);
            check(&subject, partition.error_code, None)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_may_be_named() {
        let all = TopicSelection::read("orders").unwrap();
        assert!(all.has("orders", 7) && !all.has("payments", 7));
        let some = TopicSelection::read("orders:0,2").unwrap();
        assert!(some.has("orders", 2) && !some.has("orders", 1));
        assert!(TopicSelection::read("orders:").is_err());
        assert!(TopicSelection::read("orders:a").is_err());
    }
}
