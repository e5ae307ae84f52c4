//! Leader elections.

use std::collections::BTreeMap;

use millrace_client::{Client, SERVER_TIMEOUT_MS, topic_name};
use millrace_wire::messages::elect_leaders_request::TopicPartitions;
use millrace_wire::messages::{ElectLeadersRequest, ElectLeadersResponse};

use super::placement::Placement;
use crate::error::{Error, check};

/// Election type codes (`ElectionType.java`).
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// Elects the preferred leaders of these partitions, or of all. `unclean` allows an out-of-sync replica if there is no
/// other.
pub async fn elect(
    client: &Client,
    unclean: bool,
    wanted: Option<Vec<TopicPartitions>>,
) -> Result<ElectLeadersResponse, Error> {
    let request = ElectLeadersRequest::default()
        .with_election_type(if unclean { UNCLEAN } else { PREFERRED })
        .with_topic_partitions(wanted)
        .with_timeout_ms(SERVER_TIMEOUT_MS);
    let response = client.mutate(&request).await?;
    check("elections", response.error_code, None)?;
    Ok(response)
}

/// Elects preferred leaders where possible. Other partitions keep their leader.
pub async fn prefer(client: &Client, partitions: &[Placement]) -> Result<(), Error> {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for placed in partitions.iter() {
        topics.entry(&placed.topic).or_default().push(placed.partition);
    }
    let wanted = topics
        .into_iter()
        .map(|(topic, indexes)| TopicPartitions::default().with_topic(topic_name(topic)).with_partitions(indexes));
    elect(client, false, Some(wanted.collect())).await.map(|_| ())
}
