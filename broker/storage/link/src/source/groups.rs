//! The source's groups and their committed offsets.

use std::collections::BTreeMap;

use millrace_client::{Broker, Client, Connection, Error, check, group_id};
use millrace_metadata::ErrorCode;
use millrace_wire::messages::ListGroupsRequest;
use millrace_wire::messages::older::OffsetFetchRequest;
use millrace_wire::messages::older::offset_fetch_request::OffsetFetchRequestGroup;

use super::fetch::code_of;

/// The first version of OffsetFetch that takes several groups (KIP-709), and the last one that names topics.
const BATCHED_VERSION: i16 = 8;
const LAST_VERSION: i16 = 9;
const GROUPS_PER_REQUEST: usize = 100;

#[derive(Debug, Clone)]
pub(crate) struct SourceGroup {
    pub id: String,
    pub has_members: bool,
    /// It has no committed offsets.
    pub is_share: bool,
}

#[derive(Debug, Clone)]
pub(crate) struct SourceOffset {
    pub topic: String,
    pub index: i32,
    pub offset: i64,
    pub metadata: String,
}

#[derive(Debug, Default)]
pub(crate) struct GroupOffsets {
    pub offsets: Vec<SourceOffset>,
    /// Why all offsets are missing.
    pub error: Option<ErrorCode>,
    /// Why offsets of these topics are missing. UNSTABLE_OFFSET_COMMIT while a transaction commits them.
    pub topic_errors: BTreeMap<String, ErrorCode>,
}

impl GroupOffsets {
    fn new(error_code: i16) -> GroupOffsets {
        let error =
            Some(code_of(error_code)).filter(|code| !matches!(code, ErrorCode::None | ErrorCode::GroupIdNotFound));
        GroupOffsets { error, ..GroupOffsets::default() }
    }

    fn add(&mut self, offset: SourceOffset, error_code: i16) {
        if error_code != 0 {
            self.topic_errors.insert(offset.topic, code_of(error_code));
        } else if offset.offset >= 0 {
            self.offsets.push(offset);
        }
    }
}

/// The groups that `broker` coordinates.
pub(crate) async fn list(client: &Client, broker: &Broker) -> Result<Vec<SourceGroup>, Error> {
    let response = client.broker(broker).send(&ListGroupsRequest::default()).await?;
    check(&format!("groups of broker {}", broker.id), response.error_code, None)?;

    let groups = response.groups.iter().map(|group| SourceGroup {
        id: group.group_id.to_string(),
        has_members: !matches!(&*group.group_state, "Empty" | "Dead"),
        is_share: &*group.protocol_type == "share",
    });
    Ok(groups.collect())
}

/// The stable offsets (KIP-447) of each group, in their order.
pub(crate) async fn offsets(coordinator: &Connection, groups: &[&str]) -> Result<Vec<GroupOffsets>, Error> {
    // The two forms of the response have different types with the same fields.
    macro_rules! convert {
        ($result:expr) => {{
            let mut found = GroupOffsets::new($result.error_code);
            for topic in &$result.topics {
                for partition in &topic.partitions {
                    let offset = SourceOffset {
                        topic: topic.name.to_string(),
                        index: partition.partition_index,
                        offset: partition.committed_offset,
                        metadata: partition.metadata.as_deref().unwrap_or_default().to_owned(),
                    };
                    found.add(offset, partition.error_code);
                }
            }
            found
        }};
    }

    let version = coordinator.version::<OffsetFetchRequest>()?.min(LAST_VERSION);
    let stable = OffsetFetchRequest::default().with_require_stable(true);
    let mut all = Vec::with_capacity(groups.len());

    if version < BATCHED_VERSION {
        for group in groups {
            let request = stable.clone().with_group_id(group_id(group)).with_topics(None);
            let response = coordinator.send_version(version, &request).await?;
            all.push(convert!(response));
        }
        return Ok(all);
    }

    for chunk in groups.chunks(GROUPS_PER_REQUEST) {
        let entries = chunk
            .iter()
            .map(|group| OffsetFetchRequestGroup::default().with_group_id(group_id(group)).with_topics(None));
        let request = stable.clone().with_groups(entries.collect());
        let response = coordinator.send_version(version, &request).await?;

        for group in chunk {
            let result = response.groups.iter().find(|result| result.group_id.as_str() == *group);
            let result = result.ok_or(Error::MissingEntry("group"))?;
            all.push(convert!(result));
        }
    }
    Ok(all)
}
