//! Reads the offsets of groups from a coordinator, on either side of a link.

use std::collections::{BTreeMap, BTreeSet};

use millrace_client::{Connection, Error, group_id};
use millrace_metadata::ErrorCode;
use millrace_wire::messages::DescribeShareGroupOffsetsRequest;
use millrace_wire::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use millrace_wire::messages::older::OffsetFetchRequest;
use millrace_wire::messages::older::offset_fetch_request::OffsetFetchRequestGroup;
use serde::{Deserialize, Serialize};

use crate::error::code_of;

/// The first version of OffsetFetch that takes several groups (KIP-709), and the last one that names topics.
const BATCHED_VERSION: i16 = 8;
const LAST_VERSION: i16 = 9;
const GROUPS_PER_REQUEST: usize = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum GroupType {
    /// Classic, consumer and streams groups, which commit offsets.
    Consumer,
    /// It has start offsets (KIP-932).
    Share,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stability {
    /// The last committed offset.
    Committed,
    /// An error while a transaction commits another one (KIP-447).
    Stable,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Position {
    pub offset: i64,
    pub metadata: String,
}

impl Position {
    pub fn at(offset: i64) -> Position {
        Position { offset, metadata: String::new() }
    }
}

#[derive(Debug, Default)]
pub(crate) struct GroupOffsets {
    /// By topic and partition.
    pub topics: BTreeMap<String, BTreeMap<i32, Position>>,
    /// Why all offsets are missing.
    pub error: Option<ErrorCode>,
    /// Why offsets of these topics are missing. UNSTABLE_OFFSET_COMMIT while a transaction commits them.
    pub topic_errors: BTreeMap<String, ErrorCode>,
    /// The partitions of a share group without a start offset. Kafka stores it only with the first acknowledgement.
    pub unstarted: BTreeMap<String, Vec<i32>>,
}

impl GroupOffsets {
    fn new(error_code: i16) -> GroupOffsets {
        let error =
            Some(code_of(error_code)).filter(|code| !matches!(code, ErrorCode::None | ErrorCode::GroupIdNotFound));
        GroupOffsets { error, ..GroupOffsets::default() }
    }

    pub fn failed(code: ErrorCode) -> GroupOffsets {
        GroupOffsets::new(code.code())
    }

    pub fn get(&self, topic: &str, index: i32) -> Option<&Position> {
        self.topics.get(topic)?.get(&index)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, i32, &Position)> {
        self.topics
            .iter()
            .flat_map(|(topic, all)| all.iter().map(|(index, position)| (topic.as_str(), *index, position)))
    }

    /// The topics in which the group has a position, or may have one.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        BTreeSet::from_iter(self.topics.keys().chain(self.topic_errors.keys()).chain(self.unstarted.keys())).into_iter()
    }

    /// Whether the group is known to have no position in the partition.
    pub fn lacks(&self, topic: &str, index: i32) -> bool {
        let is_unstarted = self.unstarted.get(topic).is_some_and(|indexes| indexes.contains(&index));
        self.error_of(topic).is_none() && self.get(topic, index).is_none() && !is_unstarted
    }

    /// Why offsets of the topic may be missing.
    pub fn error_of(&self, topic: &str) -> Option<ErrorCode> {
        self.error.or_else(|| self.topic_errors.get(topic).copied())
    }

    fn add(&mut self, topic: &str, index: i32, position: Position, error_code: i16) {
        if error_code != 0 {
            self.topic_errors.insert(topic.to_owned(), code_of(error_code));
        } else if position.offset >= 0 {
            self.topics.entry(topic.to_owned()).or_default().insert(index, position);
        }
    }
}

/// The offsets of each group, in their order.
pub(crate) async fn read(
    coordinator: &Connection,
    groups: &[&str],
    kind: GroupType,
    stability: Stability,
) -> Result<Vec<GroupOffsets>, Error> {
    match kind {
        GroupType::Consumer => committed_offsets(coordinator, groups, stability).await,
        GroupType::Share => start_offsets(coordinator, groups).await,
    }
}

async fn start_offsets(coordinator: &Connection, groups: &[&str]) -> Result<Vec<GroupOffsets>, Error> {
    if coordinator.version::<DescribeShareGroupOffsetsRequest>().is_err() {
        return Ok(groups.iter().map(|_| GroupOffsets::failed(ErrorCode::UnsupportedVersion)).collect());
    }

    let mut all = Vec::with_capacity(groups.len());
    for chunk in groups.chunks(GROUPS_PER_REQUEST) {
        let entries =
            chunk.iter().map(|id| DescribeShareGroupOffsetsRequestGroup { group_id: (*id).to_owned(), topics: None });
        let response = coordinator.send(&DescribeShareGroupOffsetsRequest { groups: entries.collect() }).await?;

        for group in chunk {
            let result = response.groups.iter().find(|it| it.group_id == *group).ok_or(Error::MissingEntry("group"))?;
            let mut found = GroupOffsets::new(result.error_code);
            for topic in &result.topics {
                for partition in &topic.partitions {
                    if partition.error_code == 0 && partition.start_offset < 0 {
                        found.unstarted.entry(topic.topic_name.clone()).or_default().push(partition.partition_index);
                    }

                    let position = Position::at(partition.start_offset);
                    found.add(&topic.topic_name, partition.partition_index, position, partition.error_code);
                }
            }
            all.push(found);
        }
    }
    Ok(all)
}

async fn committed_offsets(
    coordinator: &Connection,
    groups: &[&str],
    stability: Stability,
) -> Result<Vec<GroupOffsets>, Error> {
    // The two forms of the response have different types with the same fields.
    macro_rules! convert {
        ($result:expr) => {{
            let mut found = GroupOffsets::new($result.error_code);
            for topic in &$result.topics {
                for partition in &topic.partitions {
                    let position = Position {
                        offset: partition.committed_offset,
                        metadata: partition.metadata.as_deref().unwrap_or_default().to_owned(),
                    };
                    found.add(&topic.name, partition.partition_index, position, partition.error_code);
                }
            }
            found
        }};
    }

    let version = coordinator.version::<OffsetFetchRequest>()?.min(LAST_VERSION);
    let empty = OffsetFetchRequest::default().with_require_stable(stability == Stability::Stable);
    let mut all = Vec::with_capacity(groups.len());

    if version < BATCHED_VERSION {
        for group in groups {
            let request = empty.clone().with_group_id(group_id(group)).with_topics(None);
            let response = coordinator.send_version(version, &request).await?;
            all.push(convert!(response));
        }
        return Ok(all);
    }

    for chunk in groups.chunks(GROUPS_PER_REQUEST) {
        let entries = chunk
            .iter()
            .map(|group| OffsetFetchRequestGroup::default().with_group_id(group_id(group)).with_topics(None));
        let request = empty.clone().with_groups(entries.collect());
        let response = coordinator.send_version(version, &request).await?;

        for group in chunk {
            let result = response.groups.iter().find(|result| result.group_id.as_str() == *group);
            let result = result.ok_or(Error::MissingEntry("group"))?;
            all.push(convert!(result));
        }
    }
    Ok(all)
}
