//! What MSK's API cannot show: processes, files, logs and Helm values.

use millrace_aws::Call;

use crate::clusters::driver::Driver;
use crate::clusters::helm;
use crate::clusters::record::{Cluster, Node};
use crate::clusters::service::Clusters;
use crate::clusters::site::AWS_PORT;
use crate::clusters::spec::Listener;
use crate::error::Result;
use crate::rest;
use crate::status::{BrokerStatus, ClusterStatus, KubernetesStatus};

/// All clusters, or the one that the parameter `name` names.
pub fn list(clusters: &Clusters, call: &mut Call) -> Result<Vec<ClusterStatus>> {
    let all = match rest::query(call, "name") {
        Some(name) => vec![clusters.store.get(&name)?],
        None => clusters.store.list(),
    };
    all.iter().map(|cluster| status(clusters, cluster)).collect()
}

pub async fn log(clusters: &Clusters, call: &mut Call) -> Result<Vec<String>> {
    let cluster = clusters.store.find(call.label("arn"))?;
    let id = rest::number(call, "process")?.map_or(1, |id| i32::try_from(id).unwrap_or(i32::MAX));
    let lines = rest::log_lines(call)?;
    clusters.supervisor().log(&cluster, cluster.node(id)?, lines).await
}

pub fn helm_values(clusters: &Clusters, call: &mut Call) -> Result<helm::Values> {
    let cluster = clusters.store.find(call.label("arn"))?;
    let revision = cluster.spec.configuration_info.as_ref().map(|info| clusters.revision(info)).transpose()?;
    helm::values(&cluster, &revision.unwrap_or_default().1)
}

fn status(clusters: &Clusters, cluster: &Cluster) -> Result<ClusterStatus> {
    let bootstrap = |listener| cluster.spec.listeners().contains(&listener).then(|| cluster.bootstrap(listener));
    let node_status = |node: &Node| {
        let status = clusters.supervisor().status(cluster, node)?;
        Ok(BrokerStatus {
            id: node.id,
            rack: cluster.rack(node).to_owned(),
            pid: status.pid,
            pod: status.pod,
            http_address: cluster.http_address(node),
            last_exit: status.last_exit,
        })
    };
    let kubernetes = cluster.driver.site().map(|site| KubernetesStatus {
        instance: site.name.clone(),
        image: cluster.spec.image.clone(),
        aws_endpoint: bootstrap(Listener::Iam).and(cluster.aws_host()).map(|host| format!("https://{host}:{AWS_PORT}")),
    });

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
        kubernetes,
    })
}
