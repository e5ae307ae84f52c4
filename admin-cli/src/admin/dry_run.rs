//! Client-side dry runs for requests without a validate-only flag. They use only read requests, so the real change can
//! still fail on something that only the controller knows, such as a full disk.

use std::collections::BTreeSet;

use millrace_admin::maintenance;
use millrace_client::{Client, name_of, topic_name};
use millrace_metadata::ErrorCode;
use millrace_wire::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use millrace_wire::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use millrace_wire::messages::{BrokerId, DescribeClusterResponse, ElectLeadersResponse};

use super::brokers::{describe, may_alter};
use super::placement::Placement;
use crate::error::{Error, check};

/// The cluster state that a change is validated against.
pub struct Preflight {
    cluster: DescribeClusterResponse,
    /// Whether the broker list includes fenced brokers.
    has_fenced: bool,
}

impl Preflight {
    /// Fetches the cluster state.
    ///
    /// # Errors
    /// The authorization error for `subject` if the user may not alter the cluster.
    pub async fn ask(client: &Client, subject: &str) -> Result<Preflight, Error> {
        let (cluster, has_fenced) = describe(client).await?;
        if !may_alter(&cluster) {
            check(subject, ErrorCode::ClusterAuthorizationFailed.code(), None)?;
        }
        Ok(Preflight { cluster, has_fenced })
    }

    /// Whether the broker is registered, live or fenced. True if the cluster does not report it.
    pub fn knows(&self, broker: i32) -> bool {
        !self.has_fenced || self.cluster.brokers.iter().any(|known| known.broker_id.0 == broker)
    }
}

/// Validates a reassignment.
///
/// # Errors
/// The error that the real request would return.
pub async fn reassign(client: &Client, wanted: &Placement) -> Result<(), Error> {
    let preflight = Preflight::ask(client, "reassignments").await?;
    let metadata = client.topics(std::slice::from_ref(&wanted.topic)).await?;
    let subject = format!("partition {}-{}", wanted.topic, wanted.partition);
    let mut partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
    if !partitions.any(|partition| partition.partition_index == wanted.partition) {
        check(&subject, ErrorCode::UnknownTopicOrPartition.code(), Some("the partition does not exist"))?;
    }

    let mut named = BTreeSet::new();
    for id in &wanted.replicas {
        let why = match (preflight.knows(*id), named.insert(id)) {
            (true, true) => continue,
            (false, _) => format!("broker {id} is not registered"),
            (true, false) => format!("broker {id} is listed more than once"),
        };
        check(&subject, ErrorCode::InvalidReplicaAssignment.code(), Some(&why))?;
    }

    Ok(())
}

/// Predicts the elections for these topics, or all topics if none is named.
///
/// # Errors
/// The request-level error. Partition errors are in the result.
pub async fn elect(client: &Client, unclean: bool, names: &[String]) -> Result<ElectLeadersResponse, Error> {
    Preflight::ask(client, "elections").await?;
    let metadata = if names.is_empty() {
        // Include internal topics.
        client.metadata(None).await?
    } else {
        client.topics(names).await?
    };

    let in_maintenance = maintenance::brokers(client).await?;
    let result = |topic: &MetadataResponseTopic| {
        let partitions = topic.partitions.iter().map(|partition| {
            PartitionResult::default()
                .with_partition_id(partition.partition_index)
                .with_error_code(election(unclean, partition, &in_maintenance).code())
        });
        ReplicaElectionResult::default()
            .with_topic(topic_name(name_of(topic)))
            .with_partition_result(partitions.collect())
    };

    let results = metadata.topics.iter().map(result).collect();
    Ok(ElectLeadersResponse::default().with_replica_election_results(results))
}

/// Mirrors Kafka's `ReplicationControlManager.electLeader`.
fn election(unclean: bool, partition: &MetadataResponsePartition, in_maintenance: &BTreeSet<i32>) -> ErrorCode {
    let works = |id: &BrokerId| !partition.offline_replicas.contains(id);
    let preferred = partition.replica_nodes.first();
    match unclean {
        true if partition.leader_id.0 >= 0 => ErrorCode::ElectionNotNeeded,
        true if partition.replica_nodes.iter().any(works) => ErrorCode::None,
        true => ErrorCode::EligibleLeadersNotAvailable,
        false if preferred == Some(&partition.leader_id) => ErrorCode::ElectionNotNeeded,
        false if preferred.is_some_and(|id| in_maintenance.contains(&id.0)) => ErrorCode::PreferredLeaderNotAvailable,
        false if preferred.is_some_and(|id| partition.isr_nodes.contains(id) && works(id)) => ErrorCode::None,
        false => ErrorCode::PreferredLeaderNotAvailable,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn election(unclean: bool, partition: &MetadataResponsePartition) -> ErrorCode {
        super::election(unclean, partition, &BTreeSet::new())
    }

    fn partition(leader: i32, in_sync: &[i32], offline: &[i32]) -> MetadataResponsePartition {
        let ids = |ids: &[i32]| ids.iter().map(|id| BrokerId(*id)).collect::<Vec<_>>();
        MetadataResponsePartition::default()
            .with_leader_id(BrokerId(leader))
            .with_replica_nodes(ids(&[1, 2]))
            .with_isr_nodes(ids(in_sync))
            .with_offline_replicas(ids(offline))
    }

    #[test]
    fn preferred_election_needs_an_in_sync_replica() {
        assert_eq!(election(false, &partition(1, &[1, 2], &[])), ErrorCode::ElectionNotNeeded);
        assert_eq!(election(false, &partition(2, &[2, 1], &[])), ErrorCode::None);
        assert_eq!(election(false, &partition(2, &[2], &[])), ErrorCode::PreferredLeaderNotAvailable);
        assert_eq!(election(false, &partition(2, &[2, 1], &[1])), ErrorCode::PreferredLeaderNotAvailable);
    }

    #[test]
    fn a_broker_in_maintenance_mode_is_not_elected() {
        let predicted = super::election(false, &partition(2, &[2, 1], &[]), &BTreeSet::from([1]));
        assert_eq!(predicted, ErrorCode::PreferredLeaderNotAvailable);
    }

    #[test]
    fn unclean_election_picks_any_live_replica() {
        assert_eq!(election(true, &partition(2, &[2], &[1])), ErrorCode::ElectionNotNeeded);
        assert_eq!(election(true, &partition(-1, &[1], &[1])), ErrorCode::None);
        assert_eq!(election(true, &partition(-1, &[1], &[1, 2])), ErrorCode::EligibleLeadersNotAvailable);
    }
}
