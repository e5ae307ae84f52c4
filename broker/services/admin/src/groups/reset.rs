//! Plans and applies a reset of a group's offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use millrace_client::admin::offsets::{EARLIEST, LATEST};
use millrace_client::{Broker, Client, Offsets, check, group_id, name_of, topic_name};
use millrace_metadata::ErrorCode;
use millrace_wire::kp::protocol::StrBytes;
use millrace_wire::messages::MetadataResponse;
use millrace_wire::messages::older::OffsetCommitRequest;
use millrace_wire::messages::older::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use serde::Serialize;

use super::uncommitted::Uncommitted;
use crate::error::Error;

/// Where to reset to. An offset outside a partition is clamped to its start or end.
#[derive(Debug)]
pub enum Target {
    Earliest,
    Latest,
    /// The first record at or after this time in ms since 1970, or else the end.
    Time(i64),
    Offset(i64),
    Shift(i64),
    Listed(Offsets),
}

/// A topic, or some of its partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicSelection {
    pub topic: String,
    pub partitions: Option<BTreeSet<i32>>,
}

impl TopicSelection {
    /// Parses `orders` or `orders:0,2`.
    pub fn read(text: &str) -> Result<TopicSelection, String> {
        let Some((topic, partitions)) = text.split_once(':') else {
            return Ok(TopicSelection { topic: text.to_owned(), partitions: None });
        };
        let numbers = partitions
            .split(',')
            .map(|number| number.parse().map_err(|_| format!("{number} is not a partition number")));
        Ok(TopicSelection { topic: topic.to_owned(), partitions: Some(numbers.collect::<Result<_, _>>()?) })
    }

    /// Exactly the partitions of `offsets`.
    pub fn of(offsets: &Offsets) -> Vec<TopicSelection> {
        let select = |same_topic: &[&(String, i32)]| TopicSelection {
            topic: same_topic[0].0.clone(),
            partitions: Some(same_topic.iter().map(|(_, partition)| *partition).collect()),
        };
        offsets.keys().collect::<Vec<_>>().chunk_by(|a, b| a.0 == b.0).map(select).collect()
    }

    fn has(&self, topic: &str, partition: i32) -> bool {
        self.topic == topic && self.partitions.as_ref().is_none_or(|all| all.contains(&partition))
    }
}

#[derive(Debug, Serialize)]
pub struct Moved {
    pub topic: String,
    pub partition: i32,
    /// Null if nothing was committed.
    pub before: Option<i64>,
    pub offset: i64,
}

/// A requested offset that is outside its partition.
#[derive(Debug, Serialize)]
pub struct Clamped {
    pub topic: String,
    pub partition: i32,
    pub requested: i64,
    pub offset: i64,
}

impl fmt::Display for Clamped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Clamped { topic, partition, requested, offset } = self;
        let place = if requested > offset { "beyond the end" } else { "before the start" };
        write!(f, "Offset {requested} is {place} of {topic}-{partition}, so {offset} is used.")
    }
}

/// What a reset would change.
#[derive(Debug)]
pub struct Plan {
    pub moved: Vec<Moved>,
    pub clamped: Vec<Clamped>,
    /// Partitions that have no committed offset and were not chosen.
    pub skipped: Uncommitted,
    is_share: bool,
}

impl Plan {
    /// Changes nothing. If no topic is `chosen`, the plan covers the partitions with a committed offset.
    pub async fn new(
        client: &Client,
        coordinator: &Broker,
        group: &str,
        chosen: &[TopicSelection],
        target: &Target,
    ) -> Result<Plan, Error> {
        let is_share = idle(client, coordinator, group).await?;
        let before = client.positions(coordinator, group, is_share).await?.offsets;
        let (metadata, keys) = partitions(client, &before, chosen).await?;
        let absent = (chosen.iter())
            .flat_map(|one| one.partitions.iter().flatten().map(|at| (one.topic.clone(), *at)))
            .find(|key| !keys.contains(key));
        if let Some((topic, partition)) = absent {
            let remedy = format!("Run `millrace topic describe {topic}` to see its partitions.");
            return Err(Error::failed(format!("topic {topic} has no partition {partition}"), remedy));
        }
        if keys.is_empty() {
            let what = format!("group {group} has no matching committed offsets");
            return Err(Error::failed(what, "Name a topic to set an offset for each of its partitions."));
        }

        let (targets, clamped) = target.offsets(client, &metadata, &keys, &before).await?;
        let moved = targets.into_iter().map(|((topic, partition), offset)| {
            let before = before.get(&(topic.clone(), partition)).copied();
            Moved { topic, partition, before, offset }
        });

        // A share group also forgets what it has acknowledged after an unchanged start offset.
        let moved: Vec<Moved> = moved.filter(|moved| is_share || moved.before != Some(moved.offset)).collect();
        let skipped = if chosen.is_empty() { Uncommitted::find(&metadata, &before) } else { Uncommitted::default() };
        Ok(Plan { moved, clamped, skipped, is_share })
    }

    pub async fn apply(&self, client: &Client, coordinator: &Broker, group: &str) -> Result<(), Error> {
        if !self.is_share {
            return commit(client, coordinator, group, &self.moved).await;
        }
        let offsets = self.moved.iter().map(|one| ((one.topic.clone(), one.partition), one.offset)).collect();
        Ok(client.reset_share_offsets(coordinator, group, &offsets).await?)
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
    let names: BTreeSet<String> = if chosen.is_empty() {
        committed.keys().map(|(topic, _)| topic.clone()).collect()
    } else {
        chosen.iter().map(|one| one.topic.clone()).collect()
    };
    if names.is_empty() {
        return Ok((MetadataResponse::default(), BTreeSet::new()));
    }

    let metadata = client.topics(&names.into_iter().collect::<Vec<_>>()).await?;
    let mut keys = BTreeSet::new();
    for topic in &metadata.topics {
        let all = topic.partitions.iter().map(|partition| (name_of(topic).to_owned(), partition.partition_index));
        keys.extend(all.filter(|(topic, partition)| {
            if chosen.is_empty() {
                committed.contains_key(&(topic.clone(), *partition))
            } else {
                chosen.iter().any(|one| one.has(topic, *partition))
            }
        }));
    }

    Ok((metadata, keys))
}

impl Target {
    /// The new offset of each partition.
    async fn offsets(
        &self,
        client: &Client,
        metadata: &MetadataResponse,
        keys: &BTreeSet<(String, i32)>,
        before: &Offsets,
    ) -> Result<(Offsets, Vec<Clamped>), Error> {
        let wanted = |topic: &str, partition| keys.contains(&(topic.to_owned(), partition));
        let begins = client.list_all_offsets(metadata, wanted, EARLIEST).await?;
        let ends = client.list_all_offsets(metadata, wanted, LATEST).await?;
        let at_time = match self {
            Target::Time(time) => client.list_all_offsets(metadata, wanted, (*time).max(0)).await?,
            _ => Offsets::new(),
        };
        let mut targets = BTreeMap::new();
        let mut clamped = Vec::new();

        for key in keys {
            let begin = &begins[key];
            // An unclean election may have truncated the log between the two requests.
            let end = &ends[key].max(*begin);

            let target = match self {
                Target::Earliest => Some(*begin),
                Target::Latest => Some(*end),
                // The broker returns -1 if no record matches.
                Target::Time(_) => Some(at_time.get(key).copied().filter(|offset| *offset >= 0).unwrap_or(*end)),
                Target::Offset(offset) => Some(*offset),
                Target::Shift(by) => before.get(key).map(|before| before.saturating_add(*by)),
                Target::Listed(listed) => listed.get(key).copied(),
            };

            let Some(target) = target else {
                let what = format!("{}-{} has no committed offset to shift", key.0, key.1);
                return Err(Error::failed(
                    what,
                    "Reset it to the earliest or latest offset, to a time, or to a given offset.",
                ));
            };

            // A record may have arrived since the end was listed.
            let offset = if matches!(self, Target::Time(_)) { target } else { target.clamp(*begin, *end) };
            if offset != target {
                clamped.push(Clamped { topic: key.0.clone(), partition: key.1, requested: target, offset });
            }
            targets.insert(key.clone(), offset);
        }

        Ok((targets, clamped))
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
    let request = &OffsetCommitRequest::default().with_group_id(group_id(name)).with_topics(topics.collect());

    let commit = |at| async move {
        for topic in client.mutate_at(&at, request).await?.topics {
            for partition in &topic.partitions {
                let subject = format!("offset of {}-{}", &**topic.name, partition.partition_index);
                check(&subject, partition.error_code, None)?;
            }
        }
        Ok(())
    };
    Ok(client.at_coordinator(coordinator, name, commit).await?)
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
