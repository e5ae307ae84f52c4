//! MSK's API. The routes under `/millrace` are extensions for the `millrace` command.

mod clusters;
mod configurations;
mod convert;
mod operations;
mod policies;
mod replicators;
mod scram_secrets;
mod serverless;
mod status;
mod topics;
mod updates;
mod vpc_connections;

use millrace_aws::{Api, Call, Operation};
use millrace_aws_model::msk::ListTagsForResourceResponse;

use super::service::Clusters;
use crate::error::Result;
use crate::rest::{self, row};

const TOPICS: &str = "Use `millrace topic` or any Kafka client.";
const POLICY: &str = "The policy is stored, and grants nothing. A Deny is refused.";
const REPLACES: &str = "`Configs` replaces all settings that the topic overrides.";
const DESCRIPTIVE: &str = "Changes only the description.";
const CONNECTIVITY: &str = "Public access needs Kubernetes. The rest is descriptive.";
const VPC: &str = "Only descriptive: clients use the cluster's own listeners.";
const EXTENSION: &str = "Millrace's own, for the `millrace` command.";

const fn missing(name: &'static str, route: &'static str) -> Operation<Clusters> {
    Operation::not_implemented(name).route(route)
}

#[rustfmt::skip]
pub static API: Api<Clusters> = Api { signing_name: "kafka", target_prefix: "", operations: &[
    row!("CreateCluster", "POST /v1/clusters", clusters::create, await),
    row!("CreateClusterV2", "POST /api/v2/clusters", clusters::create_v2, await),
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
    row!("UpdateStorage", "PUT /v1/clusters/{arn}/storage", updates::storage, await),
    row!("UpdateClusterConfiguration", "PUT /v1/clusters/{arn}/configuration", updates::configuration),
    row!("UpdateMonitoring", "PUT /v1/clusters/{arn}/monitoring", updates::monitoring),
    row!("UpdateSecurity", "PATCH /v1/clusters/{arn}/security", updates::security, await),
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
    row!("BatchAssociateScramSecret", "POST /v1/clusters/{arn}/scram-secrets", scram_secrets::associate, await),
    row!("BatchDisassociateScramSecret", "PATCH /v1/clusters/{arn}/scram-secrets", scram_secrets::disassociate, await),
    row!("ListScramSecrets", "GET /v1/clusters/{arn}/scram-secrets", scram_secrets::list),
    row!("UpdateClusterKafkaVersion", "PUT /v1/clusters/{arn}/version", updates::kafka_version),
    row!("UpdateConnectivity", "PUT /v1/clusters/{arn}/connectivity", updates::connectivity).note(CONNECTIVITY),
    row!("UpdateRebalancing", "PUT /v1/clusters/{arn}/rebalancing", updates::rebalancing).note(DESCRIPTIVE),
    row!("PutClusterPolicy", "PUT /v1/clusters/{arn}/policy", policies::put).note(POLICY),
    row!("GetClusterPolicy", "GET /v1/clusters/{arn}/policy", policies::get),
    row!("DeleteClusterPolicy", "DELETE /v1/clusters/{arn}/policy", policies::delete),
    row!("CreateTopic", "POST /v1/clusters/{arn}/topics", topics::create, await),
    row!("UpdateTopic", "PUT /v1/clusters/{arn}/topics/{topic}", topics::update, await).note(REPLACES),
    row!("DeleteTopic", "DELETE /v1/clusters/{arn}/topics/{topic}", topics::delete, await),
    row!("DescribeTopic", "GET /v1/clusters/{arn}/topics/{topic}", topics::describe, await),
    row!("ListTopics", "GET /v1/clusters/{arn}/topics", topics::list, await),
    row!("CreateVpcConnection", "POST /v1/vpc-connection", vpc_connections::create).note(VPC),
    row!("DescribeVpcConnection", "GET /v1/vpc-connection/{arn}", vpc_connections::describe),
    row!("ListVpcConnections", "GET /v1/vpc-connections", vpc_connections::list),
    row!("DeleteVpcConnection", "DELETE /v1/vpc-connection/{arn}", vpc_connections::delete, await),
    row!("CreateReplicator", "POST /replication/v1/replicators", replicators::create, await),
    row!("DescribeReplicator", "GET /replication/v1/replicators/{arn}", replicators::describe),
    row!("ListReplicators", "GET /replication/v1/replicators", replicators::list),
    row!("UpdateReplicationInfo", "PUT /replication/v1/replicators/{arn}/replication-info", replicators::update),
    row!("DeleteReplicator", "DELETE /replication/v1/replicators/{arn}", replicators::delete),
    row!("ListTagsForResource", "GET /v1/tags/{arn}", tags),
    row!("TagResource", "POST /v1/tags/{arn}", tags),
    row!("UntagResource", "DELETE /v1/tags/{arn}", tags),
    row!("ListClusterStatus", "GET /millrace/clusters", status::list).note(EXTENSION),
    row!("GetBrokerLog", "GET /millrace/clusters/{arn}/log", status::log, await).note(EXTENSION),
    row!("GetHelmValues", "GET /millrace/clusters/{arn}/helm-values", status::helm_values).note(EXTENSION),
    missing("CreateAssessment", "POST /v1/clusters/{id}/assessments"),
    missing("CreateChannel", "POST /v1/clusters/{id}/channels"),
    missing("DeleteAssessment", "DELETE /v1/clusters/{id}/assessments/{id}"),
    missing("DeleteChannel", "DELETE /v1/clusters/{id}/channels/{id}"),
    missing("DescribeAssessment", "GET /v1/clusters/{id}/assessments/{id}"),
    missing("DescribeChannel", "GET /v1/clusters/{id}/channels/{id}"),
    missing("DescribeTopicPartitions", "GET /v1/clusters/{id}/topics/{id}/partitions").note(TOPICS),
    missing("DescribeTopicReassignment", "GET /v1/clusters/{id}/topic-reassignments/{id}").note(TOPICS),
    missing("GetCompatibleKafkaVersions", "GET /v1/compatible-kafka-versions"),
    missing("ListAssessmentFindings", "GET /v1/clusters/{id}/assessments/{id}/findings"),
    missing("ListAssessments", "GET /v1/clusters/{id}/assessments"),
    missing("ListChannels", "GET /v1/clusters/{id}/channels"),
    missing("ListClientVpcConnections", "GET /v1/clusters/{id}/client-vpc-connections"),
    missing("ListTopicReassignments", "GET /v1/clusters/{id}/topic-reassignments").note(TOPICS),
    missing("RejectClientVpcConnection", "PUT /v1/clusters/{id}/client-vpc-connection"),
    missing("StartTopicReassignment", "POST /v1/clusters/{id}/topic-reassignments").note(TOPICS),
    missing("StopTopicReassignment", "POST /v1/clusters/{id}/topic-reassignments/{id}/stop").note(TOPICS),
    missing("UpdateChannel", "PUT /v1/clusters/{id}/channels/{id}"),
]};

fn tags(clusters: &Clusters, call: &mut Call) -> Result<ListTagsForResourceResponse> {
    match rest::kind(call) {
        "configuration" => rest::tags(&clusters.configurations, call),
        "replicator" => rest::tags(&clusters.replicators, call),
        "vpc-connection" => rest::tags(&clusters.vpc_connections, call),
        _ => rest::tags(&clusters.store, call),
    }
}
