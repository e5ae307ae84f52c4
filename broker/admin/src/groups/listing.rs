//! Lists and deletes groups, and fetches the offsets of many at once.

use std::collections::BTreeMap;

use millrace_client::admin::share_groups::Positions;
use millrace_client::{Broker, Client, group_id, retry_while_loading};
use millrace_wire::kp::messages::offset_fetch_request::OffsetFetchRequestGroup;
use millrace_wire::kp::messages::{DeleteGroupsRequest, ListGroupsRequest, OffsetFetchRequest};
use serde::Serialize;

use crate::error::{Error, check};

pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
const GROUPS_PER_REQUEST: usize = 500;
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
        millrace_client::check("groups", response.error_code, None)?;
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
pub async fn leaderless_partitions(client: &Client) -> Result<usize, Error> {
    let metadata = client.metadata(Some(&[OFFSETS_TOPIC.to_owned()])).await?;
    Ok(metadata.topics.iter().flat_map(|topic| &topic.partitions).filter(|p| p.leader_id.0 < 0).count())
}

/// The offsets of one coordinator's groups, by name. Omits a group that has an error. Needs batched OffsetFetch (KIP-709).
pub async fn offsets_of_all(
    client: &Client,
    coordinator: &Broker,
    groups: &[Listing],
) -> Result<BTreeMap<String, Positions>, Error> {
    let (share, others): (Vec<&Listing>, Vec<&Listing>) =
        groups.iter().partition(|group| group.kind.eq_ignore_ascii_case("share"));
    let mut all = BTreeMap::new();
    for group in share {
        let positions = client.positions(coordinator, &group.name, true).await;
        all.extend(positions.ok().map(|positions| (group.name.clone(), positions)));
    }

    for chunk in others.chunks(GROUPS_PER_REQUEST) {
        let mut request = OffsetFetchRequest::default();
        for group in chunk {
            request
                .groups
                .push(OffsetFetchRequestGroup::default().with_group_id(group_id(&group.name)).with_topics(None));
        }

        let response = client.broker(coordinator).send_up_to(OFFSET_FETCH_VERSION, &request).await?;
        for group in response.groups.iter().filter(|group| group.error_code == 0) {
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
    let request = DeleteGroupsRequest::default().with_groups_names(vec![group_id(name)]);
    let response = client.mutate_at(coordinator, &request).await?;
    check(&format!("group {name}"), response.results.first().map_or(0, |result| result.error_code), None)
}
