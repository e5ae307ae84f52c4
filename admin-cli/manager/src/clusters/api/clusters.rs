//! Creates, describes, lists and deletes clusters.

use millrace_aws::tags::Tags;
use millrace_aws::{Call, Volumes};
use millrace_aws_model::msk::{self, ClusterType};

use super::serverless;
use crate::clusters::driver::Driver;
use crate::clusters::record::Cluster;
use crate::clusters::service::Clusters;
use crate::clusters::spec::{KAFKA_VERSION, Listener, Spec};
use crate::error::{Error, Result, ensure};
use crate::resource::Meta;
use crate::rest::{self, time};

const MAX_NAME_BYTES: usize = 64;

pub async fn create(clusters: &Clusters, call: &mut Call) -> Result<msk::CreateClusterV2Response> {
    let mut input: msk::CreateClusterRequest = rest::input(call)?;
    let tags = input.tags.take().unwrap_or_default();
    let cluster = plan(clusters, call, input.cluster_name.clone(), tags, input.into()).await?;
    store(clusters, call, cluster).await
}

pub async fn create_v2(clusters: &Clusters, call: &mut Call) -> Result<msk::CreateClusterV2Response> {
    let msk::CreateClusterV2Request { cluster_name, tags, provisioned, serverless } = rest::input(call)?;
    let (spec, serverless_vpcs) = match (provisioned, serverless) {
        (Some(provisioned), None) => (provisioned.into(), None),
        (None, Some(serverless)) => serverless::read(serverless).map(|(spec, vpcs)| (spec, Some(vpcs)))?,
        _ => return Err(Error::Invalid("set either Provisioned or Serverless".into())),
    };

    let cluster = plan(clusters, call, cluster_name, tags.unwrap_or_default(), spec).await?;
    let cluster = Cluster { serverless_vpcs, ..cluster };
    let cluster_type = Some(cluster_type(&cluster));
    Ok(msk::CreateClusterV2Response { cluster_type, ..store(clusters, call, cluster).await? })
}

async fn plan(clusters: &Clusters, call: &Call, name: String, tags: Tags, spec: Spec) -> Result<Cluster> {
    ensure!(name.len() <= MAX_NAME_BYTES, "a cluster name has at most {MAX_NAME_BYTES} characters");
    let driver = rest::query(call, "dockerImage").map(|image| Driver::Docker { image });
    let driver = driver.unwrap_or_else(|| clusters.placement.driver.clone());
    // Another image runs any code with the manager's files, as a connector does.
    if driver != clusters.placement.driver {
        rest::require(call, "kafkaconnect:CreateConnector", "*")?;
    }

    let meta = Meta::new(&call.location, "kafka", "cluster", name, tags)?;
    clusters.plan(meta, driver, spec).await
}

async fn store(clusters: &Clusters, call: &Call, cluster: Cluster) -> Result<msk::CreateClusterV2Response> {
    let bucket = if cluster.spec.is_tiered() { Some(clusters.plan_bucket(&cluster.meta).await?) } else { None };
    if !rest::accept_dry_run(call) {
        clusters.create(&cluster, bucket.as_ref())?;
    }

    call.name_resource(&cluster.meta.arn);
    Ok(msk::CreateClusterV2Response {
        state: Some(cluster.state()),
        cluster_arn: Some(cluster.meta.arn),
        cluster_name: Some(cluster.meta.name),
        cluster_type: None,
    })
}

pub fn describe(clusters: &Clusters, call: &mut Call) -> Result<msk::DescribeClusterResponse> {
    let cluster = clusters.store.find(call.label("arn"))?;
    Ok(msk::DescribeClusterResponse { cluster_info: Some(view(&cluster, clusters.volumes()?)) })
}

pub fn describe_v2(clusters: &Clusters, call: &mut Call) -> Result<msk::DescribeClusterV2Response> {
    let cluster = clusters.store.find(call.label("arn"))?;
    Ok(msk::DescribeClusterV2Response { cluster_info: Some(view_v2(&cluster, clusters.volumes()?)) })
}

pub fn list(clusters: &Clusters, call: &mut Call) -> Result<msk::ListClustersResponse> {
    let volumes = clusters.volumes()?;
    let page = rest::list(&clusters.store, call, "clusterNameFilter", |cluster| view(cluster, volumes))?;
    Ok(msk::ListClustersResponse { cluster_info_list: Some(page.items), next_token: page.next_token })
}

pub fn list_v2(clusters: &Clusters, call: &mut Call) -> Result<msk::ListClustersV2Response> {
    let volumes = clusters.volumes()?;
    let kind = rest::query(call, "clusterTypeFilter").and_then(|kind| ClusterType::parse(&kind.to_uppercase()));
    let prefix = rest::query(call, "clusterNameFilter").unwrap_or_default();
    let is_listed = |cluster: &Cluster| {
        cluster.meta.name.starts_with(&prefix) && kind.is_none_or(|kind| kind == cluster_type(cluster))
    };

    let listed = clusters.store.list().into_iter().filter(is_listed);
    let page = rest::page(call, listed.map(|cluster| (cluster.meta.name.clone(), view_v2(&cluster, volumes))))?;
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
    cluster.check_serving()?;

    let mut output = msk::GetBootstrapBrokersResponse::default();
    for listener in cluster.spec.listeners() {
        let servers = Some(cluster.bootstrap(listener));
        match listener {
            Listener::Plaintext => output.bootstrap_broker_string = servers,
            Listener::Tls => output.bootstrap_broker_string_tls = servers,
            Listener::Scram => output.bootstrap_broker_string_sasl_scram = servers,
            Listener::Iam => output.bootstrap_broker_string_sasl_iam = servers,
        }

        let public = cluster.public_bootstrap(listener);
        match listener {
            Listener::Plaintext => {}
            Listener::Tls => output.bootstrap_broker_string_public_tls = public,
            Listener::Scram => output.bootstrap_broker_string_public_sasl_scram = public,
            Listener::Iam => output.bootstrap_broker_string_public_sasl_iam = public,
        }
    }

    for (_, listener) in cluster.spec.connectivity().unwrap_or_default().vpc_listeners() {
        let servers = Some(cluster.bootstrap(listener));
        match listener {
            Listener::Plaintext => {}
            Listener::Tls => output.bootstrap_broker_string_vpc_connectivity_tls = servers,
            Listener::Scram => output.bootstrap_broker_string_vpc_connectivity_sasl_scram = servers,
            Listener::Iam => output.bootstrap_broker_string_vpc_connectivity_sasl_iam = servers,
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
                client_vpc_ip_address: Some(cluster.client_host(node)),
                current_broker_software_info: Some(software(&cluster.spec)),
                endpoints: Some([cluster.client_host(node)].into_iter().chain(node.public_host.clone()).collect()),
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
fn view(cluster: &Cluster, volumes: Volumes) -> msk::ClusterInfo {
    let view = view_v2(cluster, volumes);
    let provisioned = provisioned(cluster.spec.clone(), volumes);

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

fn cluster_type(cluster: &Cluster) -> ClusterType {
    if cluster.serverless_vpcs.is_some() { ClusterType::Serverless } else { ClusterType::Provisioned }
}

fn view_v2(cluster: &Cluster, volumes: Volumes) -> msk::Cluster {
    let state = cluster.state();
    msk::Cluster {
        active_operation_arn: cluster.operation().map(|operation| operation.arn.clone()),
        cluster_arn: Some(cluster.meta.arn.clone()),
        cluster_name: Some(cluster.meta.name.clone()),
        cluster_type: Some(cluster_type(cluster)),
        creation_time: Some(time(cluster.meta.created_ms)),
        current_version: Some(cluster.meta.version.clone()),
        state: Some(state),
        state_info: cluster
            .detail()
            .map(|message| msk::StateInfo { code: Some(state.to_string()), message: Some(message.into()) }),
        tags: Some(cluster.meta.tags.clone()),
        provisioned: cluster.serverless_vpcs.is_none().then(|| provisioned(cluster.spec.clone(), volumes)),
        serverless: cluster.serverless_vpcs.as_deref().map(serverless::view),
    }
}

fn provisioned(mut spec: Spec, volumes: Volumes) -> msk::Provisioned {
    spec.encryption_info.encryption_at_rest = volumes.shown(spec.encryption_info.encryption_at_rest);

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
