//! Creates, describes, lists and deletes clusters.

use millrace_aws::Call;
use millrace_aws::tags::Tags;
use millrace_aws_model::msk::{self, ClusterState, ClusterType};

use crate::clusters::driver::Driver;
use crate::clusters::record::Cluster;
use crate::clusters::service::Clusters;
use crate::clusters::spec::{Listener, Spec};
use crate::error::{Result, ensure};
use crate::resource::Meta;
use crate::rest::{self, time};

const MAX_NAME_BYTES: usize = 64;
/// The version of Kafka whose protocol the brokers speak.
const KAFKA_VERSION: &str = "4.3.x";

pub fn create(clusters: &Clusters, call: &mut Call) -> Result<msk::CreateClusterV2Response> {
    let mut input: msk::CreateClusterRequest = rest::input(call)?;
    let tags = input.tags.take().unwrap_or_default();
    create_from(clusters, call, input.cluster_name.clone(), tags, input.into())
}

pub fn create_v2(clusters: &Clusters, call: &mut Call) -> Result<msk::CreateClusterV2Response> {
    let msk::CreateClusterV2Request { cluster_name, tags, provisioned } = rest::input(call)?;
    let output = create_from(clusters, call, cluster_name, tags.unwrap_or_default(), provisioned.into())?;
    Ok(msk::CreateClusterV2Response { cluster_type: Some(ClusterType::Provisioned), ..output })
}

fn create_from(
    clusters: &Clusters,
    call: &Call,
    name: String,
    tags: Tags,
    spec: Spec,
) -> Result<msk::CreateClusterV2Response> {
    ensure!(name.len() <= MAX_NAME_BYTES, "a cluster name has at most {MAX_NAME_BYTES} characters");
    let driver = rest::query(call, "dockerImage").map(|image| Driver::Docker { image });
    let driver = driver.unwrap_or_else(|| clusters.placement.driver.clone());
    let meta = Meta::new(&call.location, "kafka", "cluster", name, tags)?;
    let cluster = clusters.create(meta, driver, spec, rest::accept_dry_run(call))?;

    call.name_resource(&cluster.meta.arn);
    Ok(msk::CreateClusterV2Response {
        state: Some(cluster.state()),
        cluster_arn: Some(cluster.meta.arn),
        cluster_name: Some(cluster.meta.name),
        cluster_type: None,
    })
}

pub fn describe(clusters: &Clusters, call: &mut Call) -> Result<msk::DescribeClusterResponse> {
    Ok(msk::DescribeClusterResponse { cluster_info: Some(view(&clusters.store.find(call.label("arn"))?)) })
}

pub fn describe_v2(clusters: &Clusters, call: &mut Call) -> Result<msk::DescribeClusterV2Response> {
    Ok(msk::DescribeClusterV2Response { cluster_info: Some(view_v2(&clusters.store.find(call.label("arn"))?)) })
}

pub fn list(clusters: &Clusters, call: &mut Call) -> Result<msk::ListClustersResponse> {
    let page = rest::list(&clusters.store, call, "clusterNameFilter", view)?;
    Ok(msk::ListClustersResponse { cluster_info_list: Some(page.items), next_token: page.next_token })
}

pub fn list_v2(clusters: &Clusters, call: &mut Call) -> Result<msk::ListClustersV2Response> {
    if rest::query(call, "clusterTypeFilter").is_some_and(|kind| kind.eq_ignore_ascii_case("SERVERLESS")) {
        return Ok(msk::ListClustersV2Response { cluster_info_list: Some(Vec::new()), next_token: None });
    }
    let page = rest::list(&clusters.store, call, "clusterNameFilter", view_v2)?;
    Ok(msk::ListClustersV2Response { cluster_info_list: Some(page.items), next_token: page.next_token })
}

pub fn delete(clusters: &Clusters, call: &mut Call) -> Result<msk::DeleteClusterResponse> {
    rest::change(&clusters.store, call, |cluster| {
        cluster.deleting = true;
        Ok(msk::DeleteClusterResponse { cluster_arn: Some(cluster.meta.arn.clone()), state: Some(cluster.state()) })
    })
}

pub fn bootstrap_brokers(clusters: &Clusters, call: &mut Call) -> Result<msk::GetBootstrapBrokersResponse> {
    let cluster = clusters.store.find(call.label("arn"))?;
    let name = &cluster.meta.name;
    let state = cluster.state();
    ensure!(
        !matches!(state, ClusterState::Creating | ClusterState::Deleting | ClusterState::Failed),
        "cluster {name} is {state}, so it has no bootstrap brokers"
    );

    let mut output = msk::GetBootstrapBrokersResponse::default();
    for listener in cluster.spec.listeners() {
        let servers = Some(cluster.bootstrap(listener));
        match listener {
            Listener::Plaintext => output.bootstrap_broker_string = servers,
            Listener::Tls => output.bootstrap_broker_string_tls = servers,
            Listener::Scram => output.bootstrap_broker_string_sasl_scram = servers,
            Listener::Iam => output.bootstrap_broker_string_sasl_iam = servers,
        }
    }
    Ok(output)
}

pub fn list_nodes(clusters: &Clusters, call: &mut Call) -> Result<msk::ListNodesResponse> {
    let cluster = clusters.store.find(call.label("arn"))?;
    let nodes = cluster.nodes.iter().map(|node| {
        let view = msk::NodeInfo {
            added_to_cluster_time: Some(time(node.added_ms)),
            broker_node_info: Some(msk::BrokerNodeInfo {
                broker_id: Some(node.id),
                client_subnet: Some(node.subnet.clone()),
                client_vpc_ip_address: Some(cluster.host.clone()),
                current_broker_software_info: Some(software(&cluster.spec)),
                endpoints: Some(vec![cluster.host.clone()]),
            }),
            instance_type: Some(cluster.spec.broker_node_group_info.instance_type.clone()),
            node_arn: Some(format!("{}/{}", cluster.meta.arn.replacen(":cluster/", ":broker/", 1), node.id)),
            node_type: Some(msk::NodeType::Broker),
        };

        (node.id, view)
    });

    let page = rest::page(call, nodes)?;
    Ok(msk::ListNodesResponse { node_info_list: Some(page.items), next_token: page.next_token })
}

pub fn list_versions(_: &Clusters, call: &mut Call) -> Result<msk::ListKafkaVersionsResponse> {
    let version =
        msk::KafkaVersion { version: Some(KAFKA_VERSION.into()), status: Some(msk::KafkaVersionStatus::Active) };
    let page = rest::page(call, [(0, version)])?;
    Ok(msk::ListKafkaVersionsResponse { kafka_versions: Some(page.items), next_token: page.next_token })
}

/// Version 1 has the members of version 2 in one structure.
fn view(cluster: &Cluster) -> msk::ClusterInfo {
    let view = view_v2(cluster);
    let provisioned = view.provisioned.unwrap_or_default();

    msk::ClusterInfo {
        active_operation_arn: view.active_operation_arn,
        cluster_arn: view.cluster_arn,
        cluster_name: view.cluster_name,
        creation_time: view.creation_time,
        current_version: view.current_version,
        state: view.state,
        state_info: view.state_info,
        tags: view.tags,
        broker_node_group_info: Some(provisioned.broker_node_group_info),
        number_of_broker_nodes: Some(provisioned.number_of_broker_nodes),
        current_broker_software_info: provisioned.current_broker_software_info,
        client_authentication: provisioned.client_authentication,
        encryption_info: provisioned.encryption_info,
        enhanced_monitoring: provisioned.enhanced_monitoring,
        open_monitoring: provisioned.open_monitoring,
        logging_info: provisioned.logging_info,
        rebalancing: provisioned.rebalancing,
        storage_mode: provisioned.storage_mode,
    }
}

fn view_v2(cluster: &Cluster) -> msk::Cluster {
    let state = cluster.state();
    msk::Cluster {
        active_operation_arn: cluster.operation().map(|operation| operation.arn.clone()),
        cluster_arn: Some(cluster.meta.arn.clone()),
        cluster_name: Some(cluster.meta.name.clone()),
        cluster_type: Some(ClusterType::Provisioned),
        creation_time: Some(time(cluster.meta.created_ms)),
        current_version: Some(cluster.meta.version.clone()),
        state: Some(state),
        state_info: cluster
            .detail()
            .map(|message| msk::StateInfo { code: Some(state.to_string()), message: Some(message.into()) }),
        tags: Some(cluster.meta.tags.clone()),
        provisioned: Some(provisioned(cluster.spec.clone())),
    }
}

fn provisioned(spec: Spec) -> msk::Provisioned {
    msk::Provisioned {
        current_broker_software_info: Some(software(&spec)),
        broker_node_group_info: spec.broker_node_group_info.into(),
        number_of_broker_nodes: spec.number_of_broker_nodes,
        client_authentication: spec.client_authentication.into(),
        encryption_info: spec.encryption_info.into(),
        enhanced_monitoring: spec.enhanced_monitoring,
        open_monitoring: spec.open_monitoring,
        logging_info: spec.logging_info,
        rebalancing: spec.rebalancing,
        storage_mode: spec.storage_mode,
    }
}

fn software(spec: &Spec) -> msk::BrokerSoftwareInfo {
    let info = spec.configuration_info.as_ref();
    msk::BrokerSoftwareInfo {
        configuration_arn: info.map(|info| info.arn.clone()),
        configuration_revision: info.map(|info| info.revision),
        kafka_version: Some(spec.kafka_version.clone()),
    }
}
