//! A cluster's Services, and the other objects that its nodes share.

use k8s_openapi::api::core::v1::{Secret, Service, ServiceSpec};
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use crate::clusters::certificates;
use crate::clusters::record::{Cluster, Node};
use crate::clusters::service::Clusters;
use crate::clusters::site::{AWS_PORT, HTTP_PORT, Site};
use crate::clusters::spec::Listener;
use crate::error::{Context, Result};
use crate::kubernetes::Kubernetes;
use crate::kubernetes::objects::{
    COMPONENT_LABEL, INSTANCE_LABEL, PROGRAM_LABEL, headless_service, label, metadata, secret, selector, service_port,
};

pub fn public_name(program: &str) -> String {
    format!("{program}-public")
}

fn ca_name(site: &Site) -> String {
    format!("{}-ca", site.name)
}

pub async fn apply_shared(clusters: &Clusters, kubernetes: &Kubernetes, cluster: &Cluster) -> Result<()> {
    let site = cluster.site()?;
    let name = &site.name;
    kubernetes.apply(&headless_service(name, vec![service_port("http", HTTP_PORT)])).await?;

    let mut brokers = label(INSTANCE_LABEL, name);
    brokers.extend(label(COMPONENT_LABEL, "broker"));
    let aws = ServiceSpec {
        selector: Some(brokers),
        ports: Some(vec![service_port("aws", AWS_PORT)]),
        ..ServiceSpec::default()
    };
    kubernetes.apply(&Service { metadata: metadata(&site.aws_service(), name), spec: Some(aws), status: None }).await?;

    // One budget for all nodes, because any two may be controllers or hold replicas of one partition. With
    // `maxUnavailable`, Kubernetes would not count a StatefulSet whose pod is being replaced.
    let nodes = i32::try_from(cluster.all_nodes().count()).unwrap_or(i32::MAX);
    let budget = PodDisruptionBudgetSpec {
        min_available: Some(IntOrString::Int(nodes - 1)),
        selector: Some(selector(INSTANCE_LABEL, name)),
        ..PodDisruptionBudgetSpec::default()
    };
    kubernetes.apply(&PodDisruptionBudget { metadata: metadata(name, name), spec: Some(budget), status: None }).await?;

    let file = clusters.dir(cluster).join(certificates::CA);
    let ca = (certificates::CA.to_owned(), std::fs::read(&file).at(&file)?);
    kubernetes.apply(&secret(&ca_name(site), name, [ca])).await.map(drop)
}

pub async fn delete_shared(kubernetes: &Kubernetes, site: &Site) -> Result<()> {
    kubernetes.delete::<Service>(&site.name).await?;
    kubernetes.delete::<Service>(&site.aws_service()).await?;
    kubernetes.delete::<PodDisruptionBudget>(&site.name).await?;
    kubernetes.delete::<Secret>(&ca_name(site)).await
}

/// Gives a broker a load balancer while the cluster is public, and records its address.
pub async fn follow_public_access(
    clusters: &Clusters,
    kubernetes: &Kubernetes,
    cluster: &Cluster,
    node: &Node,
) -> Result<()> {
    let site = cluster.site()?;
    let name = public_name(&site.program(node.id));

    let host = if node.is_broker() && cluster.goal().is_public() {
        let applied = kubernetes.apply(&load_balancer(kubernetes, site, node)).await?;
        let service =
            if applied.is_none() && node.public_host.is_none() { kubernetes.get(&name).await? } else { applied };
        let Some(host) = service.and_then(address) else { return Ok(()) };
        Some(host)
    } else if cluster.operation().is_none() {
        kubernetes.delete::<Service>(&name).await?;
        None
    } else {
        // Clients use it until the broker has restarted, and a rollback needs it.
        return Ok(());
    };
    if host == node.public_host {
        return Ok(());
    }

    // The certificate precedes the record that needs it.
    if let Some(host) = &host {
        let hosts = [cluster.server_hosts(), vec![host.clone()]].concat();
        let dir = clusters.node_dir(cluster, node.id);
        certificates::issue_public(&clusters.dir(cluster), cluster.meta.id(), &hosts, &dir)?;
    }
    clusters.store.set(&cluster.meta.name, |cluster| {
        if let Some(stored) = cluster.nodes.iter_mut().find(|stored| stored.id == node.id) {
            stored.public_host = host;
        }
    })
}

fn load_balancer(kubernetes: &Kubernetes, site: &Site, node: &Node) -> Service {
    let options = &kubernetes.config.load_balancer;
    let program = site.program(node.id);
    let public = |(name, listener): (&str, Listener)| service_port(name, node.public_port(listener));
    let listeners = [("tls", Listener::Tls), ("scram", Listener::Scram), ("iam", Listener::Iam)].map(public);

    let spec = ServiceSpec {
        type_: Some("LoadBalancer".into()),
        selector: Some(label(PROGRAM_LABEL, &program)),
        ports: Some(listeners.into_iter().chain([service_port("aws", AWS_PORT)]).collect()),
        // A broker leads partitions before it is ready.
        publish_not_ready_addresses: Some(true),
        // ACLs and quotas then see the client's address.
        external_traffic_policy: Some("Local".into()),
        load_balancer_source_ranges: Some(options.source_ranges.clone()),
        ..ServiceSpec::default()
    };

    let mut metadata = metadata(&public_name(&program), &site.name);
    metadata.annotations = Some(options.annotations.clone());
    Service { metadata, spec: Some(spec), status: None }
}

fn address(service: Service) -> Option<String> {
    service.status?.load_balancer?.ingress?.into_iter().find_map(|ingress| ingress.hostname.or(ingress.ip))
}
