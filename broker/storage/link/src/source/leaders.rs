//! Confirms that the leaders in the source's metadata are the current ones.
//!
//! A broker that has lost its controller goes on serving its last metadata, and the partitions that it led. Its
//! successor comes from the ISR, so a leader is current if no other member knows a later leader epoch.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use millrace_client::{Broker, Client, Error, name_of, topic_name};
use millrace_wire::messages::metadata_request::MetadataRequestTopic;
use millrace_wire::messages::{MetadataRequest, MetadataResponse};

use crate::error::LinkError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Unconfirmed {
    #[error("the source has a new leader")]
    Replaced,
    #[error("failed to confirm the source's leader: {0}")]
    NoResponse(#[from] LinkError),
}

/// The leader epochs by topic and partition.
type Epochs<'a> = HashMap<(&'a str, i32), i32>;

/// After [`Unconfirmed::Replaced`], `client` takes its metadata from the broker that knows the new leader.
pub(crate) async fn confirm(client: &Client, metadata: &MetadataResponse) -> Result<(), Unconfirmed> {
    let known: Epochs<'_> = epochs(metadata).collect();
    let followed = followed_topics(metadata);

    let mut responses = FuturesUnordered::new();
    for broker in metadata.brokers.iter().map(Broker::from) {
        let Some(topics) = followed.get(&broker.id) else { continue };
        let known = &known;
        responses.push(async move { check(client, &broker, topics, known).await });
    }

    let mut outcome = Ok(());
    while let Some(has_later) = responses.next().await {
        match has_later {
            Ok(true) => return Err(Unconfirmed::Replaced),
            Ok(false) => {}
            Err(error) => outcome = Err(Unconfirmed::NoResponse(error.into())),
        }
    }
    outcome
}

/// As [`confirm`], for one partition at `leader_epoch`. `metadata` has only its topic.
pub(crate) async fn confirm_partition(
    client: &Client,
    mut metadata: MetadataResponse,
    index: i32,
    leader_epoch: i32,
) -> Result<(), Unconfirmed> {
    for topic in &mut metadata.topics {
        topic.partitions.retain(|partition| partition.partition_index == index);
    }

    if !epochs(&metadata).map(|(_, epoch)| epoch).eq([leader_epoch]) {
        return Err(Unconfirmed::Replaced);
    }
    confirm(client, &metadata).await
}

fn epochs(metadata: &MetadataResponse) -> impl Iterator<Item = ((&str, i32), i32)> {
    metadata.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| ((name_of(topic), partition.partition_index), partition.leader_epoch))
    })
}

/// By broker: the topics in which it is an in-sync follower.
fn followed_topics(metadata: &MetadataResponse) -> BTreeMap<i32, BTreeSet<&str>> {
    let mut followed: BTreeMap<i32, BTreeSet<&str>> = BTreeMap::new();

    for topic in &metadata.topics {
        for partition in &topic.partitions {
            for follower in partition.isr_nodes.iter().filter(|member| **member != partition.leader_id) {
                followed.entry(follower.0).or_default().insert(name_of(topic));
            }
        }
    }
    followed
}

/// Returns whether `broker` knows a later leader epoch. It then becomes the client's source of metadata.
async fn check(client: &Client, broker: &Broker, topics: &BTreeSet<&str>, known: &Epochs<'_>) -> Result<bool, Error> {
    let topics = topics.iter().map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name))));
    let request = MetadataRequest::default().with_topics(Some(topics.collect())).with_allow_auto_topic_creation(false);
    let follower = client.broker(broker);
    let response = super::reconnecting(|| follower.send(&request)).await?;

    let has_later = epochs(&response).any(|(partition, epoch)| known.get(&partition).is_some_and(|it| *it < epoch));
    if has_later {
        client.move_bootstrap(broker).await?;
    }
    Ok(has_later)
}
