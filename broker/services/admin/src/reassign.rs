//! Partition reassignment requests.

use std::collections::BTreeMap;

use millrace_client::{Client, SERVER_TIMEOUT_MS, topic_name};
use millrace_wire::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use millrace_wire::messages::{AlterPartitionReassignmentsRequest, BrokerId, ListPartitionReassignmentsRequest};

use crate::error::{Error, check};
use crate::placement::{Moving, Placement};

/// Starts all reassignments, then returns the first rejection, if any.
pub async fn begin(client: &Client, wanted: &[Placement]) -> Result<(), Error> {
    let targets = wanted.iter().map(|placed| (placed.topic.as_str(), placed.partition, Some(&placed.replicas[..])));
    alter(client, targets).await
}

/// Cancels reassignments, keeping the original replicas.
pub async fn cancel(client: &Client, unwanted: &[Moving]) -> Result<(), Error> {
    alter(client, unwanted.iter().map(|moving| (moving.topic.as_str(), moving.partition, None))).await
}

async fn alter<'a>(
    client: &Client,
    targets: impl Iterator<Item = (&'a str, i32, Option<&'a [i32]>)>,
) -> Result<(), Error> {
    let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
    for (topic, partition, replicas) in targets {
        let replicas = replicas.map(|ids| ids.iter().map(|id| BrokerId(*id)).collect());
        let options = ReassignablePartition::default().with_partition_index(partition).with_replicas(replicas);
        topics.entry(topic).or_default().push(options);
    }

    let topics = topics
        .into_iter()
        .map(|(name, partitions)| ReassignableTopic::default().with_name(topic_name(name)).with_partitions(partitions));
    let request =
        AlterPartitionReassignmentsRequest::default().with_topics(topics.collect()).with_timeout_ms(SERVER_TIMEOUT_MS);
    let response = client.mutate(&request).await?;
    check("reassignments", response.error_code, response.error_message.as_deref())?;
    for topic in &response.responses {
        for partition in &topic.partitions {
            let subject = format!("partition {}-{}", &**topic.name, partition.partition_index);
            check(&subject, partition.error_code, partition.error_message.as_deref())?;
        }
    }
    Ok(())
}

/// Lists reassignments in progress, sorted by topic and partition.
pub async fn moving(client: &Client) -> Result<Vec<Moving>, Error> {
    let request = ListPartitionReassignmentsRequest::default().with_topics(None).with_timeout_ms(SERVER_TIMEOUT_MS);
    let response = client.send(&request).await?;
    check("reassignments", response.error_code, response.error_message.as_deref())?;

    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
    let mut all = Vec::new();
    for topic in &response.topics {
        all.extend(topic.partitions.iter().map(|partition| Moving {
            topic: topic.name.to_string(),
            partition: partition.partition_index,
            replicas: ids(&partition.replicas),
            adding: ids(&partition.adding_replicas),
            removing: ids(&partition.removing_replicas),
        }));
    }

    all.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    Ok(all)
}
