//! Lists and deletes groups, and fetches the offsets of many at once.

use std::collections::{BTreeMap, BTreeSet};

use millrace_client::admin::offsets::LATEST;
use millrace_client::admin::share_groups::Positions;
use millrace_client::{Broker, Client, check, group_id, retry_while_loading, topic_name};
use millrace_wire::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use millrace_wire::messages::older::offset_fetch_request::OffsetFetchRequestGroup;
use millrace_wire::messages::older::{DeleteGroupsRequest, OffsetFetchRequest};
use millrace_wire::messages::{ListGroupsRequest, OffsetDeleteRequest};
use serde::Serialize;

use crate::error::{Error, Exit};

pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
const GROUPS_PER_REQUEST: usize = 500;
/// The first version of OffsetFetch that takes several groups (KIP-709).
const BATCHED_VERSION: i16 = 8;
/// Later versions identify topics by id.
const OFFSET_FETCH_VERSION: i16 = 9;

/// An entry of ListGroups. Fields that the cluster does not report are empty.
#[derive(Debug, Clone, Serialize)]
pub struct Listing {
    pub name: String,
    /// classic, consumer, share or streams; kcl or lambda for a consumer of the AWS APIs.
    pub kind: String,
    pub protocol: String,
    pub state: String,
}

/// The groups that `broker` coordinates.
pub async fn list(client: &Client, broker: &Broker) -> Result<Vec<Listing>, Error> {
    let list = || async {
        let response = client.broker(broker).send(&ListGroupsRequest::default()).await?;
        check("groups", response.error_code, None)?;
        Ok(response)
    };
    let groups = retry_while_loading(list).await?.groups.into_iter().map(|group| Listing {
        name: group.group_id.to_string(),
        kind: group.group_type.to_string(),
        protocol: group.protocol_type.to_string(),
        state: group.group_state.to_string(),
    });
    Ok(groups.collect())
}

/// Partitions of the offsets topic whose groups no broker lists. Zero if the user may not describe the offsets topic.
pub async fn unavailable_partitions(client: &Client) -> Result<usize, Error> {
    let metadata = client.metadata(Some(&[OFFSETS_TOPIC.to_owned()])).await?;
    let partitions = || metadata.topics.iter().flat_map(|topic| &topic.partitions);
    let leaderless = partitions().filter(|partition| partition.leader_id.0 < 0).count();

    // A new leader cannot load its groups, or report its end offset, before enough replicas are in sync.
    let shrunk = partitions().filter(|it| it.leader_id.0 >= 0 && it.isr_nodes.len() * 2 <= it.replica_nodes.len());
    let shrunk: BTreeSet<i32> = shrunk.map(|partition| partition.partition_index).collect();
    if shrunk.is_empty() {
        return Ok(leaderless);
    }

    let ends = client.list_offsets(&metadata, |_, index| shrunk.contains(&index), LATEST).await;
    Ok(leaderless + ends.map_or(0, |ends| shrunk.len().saturating_sub(ends.len())))
}

/// The offsets of one coordinator's groups, by name. Omits a group that has an error, and keeps the first such error
/// in `failure` unless it is a denial.
pub async fn offsets_of_all(
    client: &Client,
    coordinator: &Broker,
    groups: &[Listing],
    failure: &mut Option<Error>,
) -> Result<BTreeMap<String, Positions>, Error> {
    let version = client.broker(coordinator).connection().await?.version::<OffsetFetchRequest>()?;
    let is_share = |group: &Listing| group.kind.eq_ignore_ascii_case("share");
    let (single, others): (Vec<&Listing>, Vec<&Listing>) =
        groups.iter().partition(|group| is_share(group) || version < BATCHED_VERSION);

    let mut all = BTreeMap::new();
    let mut fail = |error: Error| {
        if error.exit() != Exit::NotPermitted {
            failure.get_or_insert(error);
        }
    };

    for group in single {
        match client.positions(coordinator, &group.name, is_share(group)).await {
            Ok(positions) => drop(all.insert(group.name.clone(), positions)),
            Err(error) => fail(error.into()),
        }
    }

    for chunk in others.chunks(GROUPS_PER_REQUEST) {
        let mut request = OffsetFetchRequest::default();
        for group in chunk {
            request
                .groups
                .push(OffsetFetchRequestGroup::default().with_group_id(group_id(&group.name)).with_topics(None));
        }

        let response = client.broker(coordinator).send_up_to(OFFSET_FETCH_VERSION, &request).await?;
        for group in &response.groups {
            if let Err(error) = check(&format!("group {}", group.group_id.as_str()), group.error_code, None) {
                fail(error.into());
                continue;
            }

            let offsets = group.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|one| ((topic.name.to_string(), one.partition_index), one.committed_offset))
            });
            all.insert(group.group_id.to_string(), Positions { offsets: offsets.collect(), lags: BTreeMap::new() });
        }
    }

    Ok(all)
}

/// Deletes a group that has no members, with its offsets.
pub async fn delete(client: &Client, coordinator: &Broker, name: &str) -> Result<(), Error> {
    let request = &DeleteGroupsRequest::default().with_groups_names(vec![group_id(name)]);
    let delete = |at| async move {
        let code = client.mutate_at(&at, request).await?.results.first().map_or(0, |result| result.error_code);
        check(&format!("group {name}"), code, None)
    };
    Ok(client.at_coordinator(coordinator, name, delete).await?)
}

/// Deletes a group's offsets in partitions of a topic that no member consumes.
pub async fn delete_offsets(
    client: &Client,
    coordinator: &Broker,
    name: &str,
    topic: &str,
    partitions: &[i32],
) -> Result<(), Error> {
    let entries = partitions.iter().map(|index| OffsetDeleteRequestPartition::default().with_partition_index(*index));
    let entry = OffsetDeleteRequestTopic::default().with_name(topic_name(topic)).with_partitions(entries.collect());
    let request = &OffsetDeleteRequest::default().with_group_id(group_id(name)).with_topics(vec![entry]);
    let subject = &format!("offsets of group {name} in topic {topic}");

    let delete = |at| async move {
        let response = client.mutate_at(&at, request).await?;
        check(subject, response.error_code, None)?;
        let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
        results.try_for_each(|result| check(subject, result.error_code, None))
    };
    Ok(client.at_coordinator(coordinator, name, delete).await?)
}
