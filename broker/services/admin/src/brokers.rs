//! Registered brokers, both live and fenced.

use std::collections::{BTreeMap, BTreeSet};

use millrace_client::Client;
use millrace_wire::extensions::{HiddenReplicas, HiddenReplicasCheck, Tagged};
use millrace_wire::messages::{DescribeClusterRequest, DescribeClusterResponse, MetadataResponse};
use serde::Serialize;

use crate::error::{Error, check};
use crate::maintenance;
use crate::operations::drained;

/// The first DescribeCluster version that reports fenced brokers (KIP-1073).
const FIRST_WITH_FENCED: i16 = 2;

/// The bit of `AclOperation.ALTER` in a set of operations (KIP-430).
const ALTER: i32 = 1 << 7;
/// Marks authorized operations as not reported.
const NOT_REPORTED: i32 = i32::MIN;

/// The cluster as reported by a broker.
#[derive(Debug)]
pub struct Cluster {
    pub id: String,
    /// The node reported to clients as the controller.
    pub controller: i32,
    /// Sorted by ID.
    pub brokers: Vec<Registered>,
    /// Covers all topics.
    pub metadata: MetadataResponse,
}

#[derive(Debug, Clone, Serialize)]
pub struct Registered {
    pub id: i32,
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
    pub state: State,
    /// Whether an active broker responded. Null if it is fenced or was not asked.
    pub responsive: Option<bool>,
    /// Set by `millrace broker drain`: the broker gets no new replicas.
    pub drained: bool,
    /// Set by `millrace broker maintenance start`: the broker leads a partition only if no other replica can.
    pub maintenance: bool,
    /// Leader and replica counts.
    pub leaders: usize,
    pub replicas: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    Active,
    /// Registered, but not sending heartbeats or not ready yet.
    Fenced,
}

/// Fetches the brokers and the user's authorized cluster operations. Also returns whether fenced brokers are included,
/// which needs Kafka 4.0 or later.
pub async fn describe(client: &Client) -> Result<(DescribeClusterResponse, bool), Error> {
    let connection = client.any_broker().await?;
    let with_fenced = connection.version::<DescribeClusterRequest>()? >= FIRST_WITH_FENCED;
    let request = DescribeClusterRequest::default()
        .with_include_fenced_brokers(with_fenced)
        .with_include_cluster_authorized_operations(true);
    let response = connection.send(&request).await?;
    check("cluster", response.error_code, response.error_message.as_deref())?;
    Ok((response, with_fenced))
}

/// The brokers that have replicas in `metadata`, but are not registered. Empty if fenced brokers are not reported.
pub async fn unregistered(client: &Client, metadata: &MetadataResponse) -> Result<BTreeSet<i32>, Error> {
    let (cluster, with_fenced) = describe(client).await?;
    let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
    let mut ids: BTreeSet<i32> = partitions.flat_map(|partition| &partition.replica_nodes).map(|id| id.0).collect();
    ids.retain(|id| with_fenced && cluster.brokers.iter().all(|broker| broker.broker_id.0 != *id));
    Ok(ids)
}

/// Counts the broker's replicas of the topics that the user may not describe. `None` from Kafka, from release 0.3.0 and
/// earlier, and without Describe on the cluster.
pub async fn hidden_replicas(client: &Client, broker: i32) -> Result<Option<usize>, Error> {
    let request = DescribeClusterRequest::default().with_unknown_tagged_fields(HiddenReplicasCheck { broker }.tagged());
    let response = client.send(&request).await?;
    Ok(HiddenReplicas::among(&response.unknown_tagged_fields).and_then(|hidden| usize::try_from(hidden.count).ok()))
}

/// Whether the user may alter the cluster. True if the cluster does not report it.
pub fn may_alter(cluster: &DescribeClusterResponse) -> bool {
    let allowed = cluster.cluster_authorized_operations;
    allowed == NOT_REPORTED || allowed & ALTER != 0
}

pub async fn cluster(client: &Client) -> Result<Cluster, Error> {
    let (response, _) = describe(client).await?;
    let metadata = client.metadata(None).await?;
    let drained = drained(client).await?;
    let in_maintenance = maintenance::brokers(client).await?;

    let mut leaders = BTreeMap::<i32, usize>::new();
    let mut replicas = BTreeMap::<i32, usize>::new();
    for partition in metadata.topics.iter().flat_map(|topic| &topic.partitions) {
        *leaders.entry(partition.leader_id.0).or_default() += 1;
        for id in partition.replica_nodes.iter() {
            *replicas.entry(id.0).or_default() += 1;
        }
    }

    let brokers = response.brokers.iter().map(|broker| Registered {
        id: broker.broker_id.0,
        host: broker.host.to_string(),
        port: broker.port,
        rack: broker.rack.as_ref().map(ToString::to_string),
        state: if broker.is_fenced { State::Fenced } else { State::Active },
        responsive: None,
        drained: drained.contains(&broker.broker_id.0),
        maintenance: in_maintenance.contains(&broker.broker_id.0),
        leaders: leaders.get(&broker.broker_id.0).copied().unwrap_or(0),
        replicas: replicas.get(&broker.broker_id.0).copied().unwrap_or(0),
    });

    let mut brokers: Vec<Registered> = brokers.collect();
    brokers.sort_by_key(|broker| broker.id);
    Ok(Cluster { id: response.cluster_id.to_string(), controller: response.controller_id.0, brokers, metadata })
}
