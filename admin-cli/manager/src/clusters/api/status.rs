//! What MSK's API cannot show: processes, files, logs and Helm values.

use millrace_aws::Call;

use crate::clusters::driver::Driver;
use crate::clusters::record::{Cluster, Node};
use crate::clusters::service::Clusters;
use crate::clusters::spec::Listener;
use crate::clusters::{helm, properties};
use crate::error::Result;
use crate::rest;
use crate::status::{BrokerStatus, ClusterStatus};

/// All clusters, or the one that the parameter `name` names.
pub fn list(clusters: &Clusters, call: &mut Call) -> Result<Vec<ClusterStatus>> {
    let all = match rest::query(call, "name") {
        Some(name) => vec![clusters.store.get(&name)?],
        None => clusters.store.list(),
    };
    all.iter().map(|cluster| status(clusters, cluster)).collect()
}

pub fn log(clusters: &Clusters, call: &mut Call) -> Result<Vec<String>> {
    let cluster = clusters.store.find(call.label("arn"))?;
    let id = rest::number(call, "process")?.map_or(1, |id| i32::try_from(id).unwrap_or(i32::MAX));
    clusters.process(&cluster, cluster.node(id)?.id).tail(rest::log_lines(call)?)
}

pub fn helm_values(clusters: &Clusters, call: &mut Call) -> Result<helm::Values> {
    let cluster = clusters.store.find(call.label("arn"))?;
    let revision = cluster.spec.configuration_info.as_ref().map(|info| clusters.revision(info)).transpose()?;
    helm::values(&cluster, &revision.unwrap_or_default().1)
}

fn status(clusters: &Clusters, cluster: &Cluster) -> Result<ClusterStatus> {
    let bootstrap = |listener| cluster.spec.listeners().contains(&listener).then(|| cluster.bootstrap(listener));
    let node_status = |node: &Node| {
        let process = clusters.process(cluster, node.id).status()?;
        Ok(BrokerStatus {
            id: node.id,
            rack: node.subnet.clone(),
            pid: process.pid(),
            http_address: properties::http_address(node),
            last_exit: process.last_exit.map(|exit| exit.cause),
        })
    };

    let operation = cluster.operations.last();
    Ok(ClusterStatus {
        name: cluster.meta.name.clone(),
        arn: cluster.meta.arn.clone(),
        version: cluster.meta.version.clone(),
        state: cluster.state().to_string(),
        detail: cluster.detail().map(str::to_owned),
        last_operation_error: operation.and_then(|operation| operation.error.clone()),
        instance_type: cluster.spec.broker_node_group_info.instance_type.clone(),
        volume_gib: cluster.spec.volume_gib(),
        docker_image: if let Driver::Docker { image } = &cluster.driver { Some(image.clone()) } else { None },
        directory: clusters.dir(cluster),
        bootstrap_plaintext: bootstrap(Listener::Plaintext),
        bootstrap_tls: bootstrap(Listener::Tls),
        bootstrap_scram: bootstrap(Listener::Scram),
        bootstrap_iam: bootstrap(Listener::Iam),
        brokers: cluster.nodes.iter().map(node_status).collect::<Result<_>>()?,
        dedicated_controller: cluster.dedicated_controller.as_ref().map(node_status).transpose()?,
    })
}
