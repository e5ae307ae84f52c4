//! Maps Amazon MSK's IAM actions to Kafka operations ("Actions, resources, and condition keys for Apache Kafka APIs for
//! Amazon MSK clusters").
//!
//! Unlike ACL operations, no action implies another: a consumer needs `DescribeTopic` as well as `ReadData`.

use millrace_metadata::acl::{Operation, ResourceKind};

use super::wildcard::Pattern;

/// An operation on a resource type. `None` is the permission to connect.
pub type Permit = (ResourceKind, Option<Operation>);

pub const CONNECT: Permit = (ResourceKind::Cluster, None);

const PREFIX: &str = "kafka-cluster:";

/// No policy can allow an operation that has no MSK action: `ClusterAction` is for brokers, and topic creation is
/// authorized on the topic, not on the cluster.
const TABLE: [(&str, ResourceKind, Option<Operation>); 19] = [
    ("Connect", ResourceKind::Cluster, None),
    ("DescribeCluster", ResourceKind::Cluster, Some(Operation::Describe)),
    ("AlterCluster", ResourceKind::Cluster, Some(Operation::Alter)),
    ("DescribeClusterDynamicConfiguration", ResourceKind::Cluster, Some(Operation::DescribeConfigs)),
    ("AlterClusterDynamicConfiguration", ResourceKind::Cluster, Some(Operation::AlterConfigs)),
    ("WriteDataIdempotently", ResourceKind::Cluster, Some(Operation::IdempotentWrite)),
    ("CreateTopic", ResourceKind::Topic, Some(Operation::Create)),
    ("DescribeTopic", ResourceKind::Topic, Some(Operation::Describe)),
    ("AlterTopic", ResourceKind::Topic, Some(Operation::Alter)),
    ("DeleteTopic", ResourceKind::Topic, Some(Operation::Delete)),
    ("DescribeTopicDynamicConfiguration", ResourceKind::Topic, Some(Operation::DescribeConfigs)),
    ("AlterTopicDynamicConfiguration", ResourceKind::Topic, Some(Operation::AlterConfigs)),
    ("ReadData", ResourceKind::Topic, Some(Operation::Read)),
    ("WriteData", ResourceKind::Topic, Some(Operation::Write)),
    ("DescribeGroup", ResourceKind::Group, Some(Operation::Describe)),
    ("AlterGroup", ResourceKind::Group, Some(Operation::Read)),
    ("DeleteGroup", ResourceKind::Group, Some(Operation::Delete)),
    ("DescribeTransactionalId", ResourceKind::TransactionalId, Some(Operation::Describe)),
    ("AlterTransactionalId", ResourceKind::TransactionalId, Some(Operation::Write)),
];

/// Expands a case-insensitive action, which may contain `*` and `?`. Returns an empty list for actions of other AWS
/// services, and `None` for an unknown MSK action.
pub fn permits(action: &str) -> Option<Vec<Permit>> {
    let action = action.to_ascii_lowercase();
    let pattern = Pattern::new(&action);
    let named = TABLE.iter().filter(|(name, ..)| pattern.matches(&format!("{PREFIX}{}", name.to_ascii_lowercase())));
    let permits: Vec<Permit> = named.map(|(_, kind, operation)| (*kind, *operation)).collect();
    (!permits.is_empty() || !action.starts_with(PREFIX)).then_some(permits)
}
