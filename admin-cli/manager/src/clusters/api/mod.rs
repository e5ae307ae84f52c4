//! MSK's API. The routes under `/millrace` are extensions for the `millrace` command.

mod clusters;
mod configurations;
mod convert;
mod operations;
mod status;
mod updates;

use millrace_aws::{Api, Call, Operation};
use millrace_aws_model::msk::ListTagsForResourceResponse;

use super::service::Clusters;
use crate::error::Result;
use crate::rest::{self, row};

const SCRAM: &str = "Create users with `millrace user create` and the cluster's `admin.properties`.";
const TOPICS: &str = "Use `millrace topic` or any Kafka client.";
const EXTENSION: &str = "Millrace's own, for the `millrace` command.";

const fn missing(name: &'static str, route: &'static str) -> Operation<Clusters> {
    Operation::not_implemented(name).route(route)
}

#[rustfmt::skip]
pub static API: Api<Clusters> = Api { signing_name: "kafka", target_prefix: "", operations: &[
    row!("CreateCluster", "POST /v1/clusters", clusters::create),
    row!("CreateClusterV2", "POST /api/v2/clusters", clusters::create_v2),
    row!("DescribeCluster", "GET /v1/clusters/{arn}", clusters::describe),
    row!("DescribeClusterV2", "GET /api/v2/clusters/{arn}", clusters::describe_v2),
    row!("ListClusters", "GET /v1/clusters", clusters::list),
    row!("ListClustersV2", "GET /api/v2/clusters", clusters::list_v2),
    row!("DeleteCluster", "DELETE /v1/clusters/{arn}", clusters::delete),
    row!("GetBootstrapBrokers", "GET /v1/clusters/{arn}/bootstrap-brokers", clusters::bootstrap_brokers),
    row!("ListNodes", "GET /v1/clusters/{arn}/nodes", clusters::list_nodes),
    row!("ListKafkaVersions", "GET /v1/kafka-versions", clusters::list_versions),
    row!("UpdateBrokerCount", "PUT /v1/clusters/{arn}/nodes/count", updates::broker_count),
    row!("UpdateBrokerType", "PUT /v1/clusters/{arn}/nodes/type", updates::broker_type),
    row!("UpdateBrokerStorage", "PUT /v1/clusters/{arn}/nodes/storage", updates::broker_storage),
    row!("UpdateStorage", "PUT /v1/clusters/{arn}/storage", updates::storage),
    row!("UpdateClusterConfiguration", "PUT /v1/clusters/{arn}/configuration", updates::configuration),
    row!("UpdateMonitoring", "PUT /v1/clusters/{arn}/monitoring", updates::monitoring),
    row!("UpdateSecurity", "PATCH /v1/clusters/{arn}/security", updates::security),
    row!("RebootBroker", "PUT /v1/clusters/{arn}/reboot-broker", updates::reboot),
    row!("DescribeClusterOperation", "GET /v1/operations/{arn}", operations::describe),
    row!("DescribeClusterOperationV2", "GET /api/v2/operations/{arn}", operations::describe_v2),
    row!("ListClusterOperations", "GET /v1/clusters/{arn}/operations", operations::list),
    row!("ListClusterOperationsV2", "GET /api/v2/clusters/{arn}/operations", operations::list_v2),
    row!("CreateConfiguration", "POST /v1/configurations", configurations::create),
    row!("UpdateConfiguration", "PUT /v1/configurations/{arn}", configurations::update),
    row!("DescribeConfiguration", "GET /v1/configurations/{arn}", configurations::describe),
    row!("ListConfigurations", "GET /v1/configurations", configurations::list),
    row!("DeleteConfiguration", "DELETE /v1/configurations/{arn}", configurations::delete, await),
    row!("DescribeConfigurationRevision", "GET /v1/configurations/{arn}/revisions/{revision}", configurations::revision),
    row!("ListConfigurationRevisions", "GET /v1/configurations/{arn}/revisions", configurations::list_revisions),
    row!("ListTagsForResource", "GET /v1/tags/{arn}", tags),
    row!("TagResource", "POST /v1/tags/{arn}", tags),
    row!("UntagResource", "DELETE /v1/tags/{arn}", tags),
    row!("ListClusterStatus", "GET /millrace/clusters", status::list).note(EXTENSION),
    row!("GetBrokerLog", "GET /millrace/clusters/{arn}/log", status::log).note(EXTENSION),
    row!("GetHelmValues", "GET /millrace/clusters/{arn}/helm-values", status::helm_values).note(EXTENSION),
    missing("BatchAssociateScramSecret", "POST /v1/clusters/{id}/scram-secrets").note(SCRAM),
    missing("BatchDisassociateScramSecret", "PATCH /v1/clusters/{id}/scram-secrets").note(SCRAM),
    missing("CreateAssessment", "POST /v1/clusters/{id}/assessments"),
    missing("CreateChannel", "POST /v1/clusters/{id}/channels"),
    missing("CreateReplicator", "POST /replication/v1/replicators"),
    missing("CreateTopic", "POST /v1/clusters/{id}/topics").note(TOPICS),
    missing("CreateVpcConnection", "POST /v1/vpc-connection"),
    missing("DeleteAssessment", "DELETE /v1/clusters/{id}/assessments/{id}"),
    missing("DeleteChannel", "DELETE /v1/clusters/{id}/channels/{id}"),
    missing("DeleteClusterPolicy", "DELETE /v1/clusters/{id}/policy"),
    missing("DeleteReplicator", "DELETE /replication/v1/replicators/{id}"),
    missing("DeleteTopic", "DELETE /v1/clusters/{id}/topics/{id}").note(TOPICS),
    missing("DeleteVpcConnection", "DELETE /v1/vpc-connection/{id}"),
    missing("DescribeAssessment", "GET /v1/clusters/{id}/assessments/{id}"),
    missing("DescribeChannel", "GET /v1/clusters/{id}/channels/{id}"),
    missing("DescribeReplicator", "GET /replication/v1/replicators/{id}"),
    missing("DescribeTopic", "GET /v1/clusters/{id}/topics/{id}").note(TOPICS),
    missing("DescribeTopicPartitions", "GET /v1/clusters/{id}/topics/{id}/partitions").note(TOPICS),
    missing("DescribeTopicReassignment", "GET /v1/clusters/{id}/topic-reassignments/{id}").note(TOPICS),
    missing("DescribeVpcConnection", "GET /v1/vpc-connection/{id}"),
    missing("GetClusterPolicy", "GET /v1/clusters/{id}/policy"),
    missing("GetCompatibleKafkaVersions", "GET /v1/compatible-kafka-versions"),
    missing("ListAssessmentFindings", "GET /v1/clusters/{id}/assessments/{id}/findings"),
    missing("ListAssessments", "GET /v1/clusters/{id}/assessments"),
    missing("ListChannels", "GET /v1/clusters/{id}/channels"),
    missing("ListClientVpcConnections", "GET /v1/clusters/{id}/client-vpc-connections"),
    missing("ListReplicators", "GET /replication/v1/replicators"),
    missing("ListScramSecrets", "GET /v1/clusters/{id}/scram-secrets").note(SCRAM),
    missing("ListTopicReassignments", "GET /v1/clusters/{id}/topic-reassignments").note(TOPICS),
    missing("ListTopics", "GET /v1/clusters/{id}/topics").note(TOPICS),
    missing("ListVpcConnections", "GET /v1/vpc-connections"),
    missing("PutClusterPolicy", "PUT /v1/clusters/{id}/policy"),
    missing("RejectClientVpcConnection", "PUT /v1/clusters/{id}/client-vpc-connection"),
    missing("StartTopicReassignment", "POST /v1/clusters/{id}/topic-reassignments").note(TOPICS),
    missing("StopTopicReassignment", "POST /v1/clusters/{id}/topic-reassignments/{id}/stop").note(TOPICS),
    missing("UpdateChannel", "PUT /v1/clusters/{id}/channels/{id}"),
    missing("UpdateClusterKafkaVersion", "PUT /v1/clusters/{id}/version"),
    missing("UpdateConnectivity", "PUT /v1/clusters/{id}/connectivity"),
    missing("UpdateRebalancing", "PUT /v1/clusters/{id}/rebalancing"),
    missing("UpdateReplicationInfo", "PUT /replication/v1/replicators/{id}/replication-info"),
    missing("UpdateTopic", "PUT /v1/clusters/{id}/topics/{id}").note(TOPICS),
]};

fn tags(clusters: &Clusters, call: &mut Call) -> Result<ListTagsForResourceResponse> {
    match rest::kind(call) {
        "configuration" => rest::tags(&clusters.configurations, call),
        _ => rest::tags(&clusters.store, call),
    }
}
