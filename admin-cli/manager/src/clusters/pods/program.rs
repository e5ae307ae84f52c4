//! A node's command, files, resources and placement.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use k8s_openapi::api::core::v1::{
    Affinity, HTTPGetAction, NodeAffinity, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PodAffinityTerm,
    PodAntiAffinity, Probe, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use crate::clusters::certificates::{CA, NODE, NODE_CA, SERVER};
use crate::clusters::driver::{ARN_VARIABLE, PROGRAM, SETTINGS_FILE};
use crate::clusters::properties::{self, CLIENT_AUTHORITIES_FILE};
use crate::clusters::record::{Cluster, Node};
use crate::clusters::service::Clusters;
use crate::clusters::site::{HTTP_PORT, Site};
use crate::clusters::spec::{GIB, Listener};
use crate::error::{Context, Result};
use crate::kubernetes::objects::{INSTANCE_LABEL, MACHINE_LABEL, PROBE_PERIOD_SECONDS, ZONE_LABEL, label, selector};
use crate::kubernetes::{Config, FILES_DIR, Program};
use crate::process::Launch;

const KEYS_FILE: &str = "access-keys.json";
/// As in EC2's general purpose instances.
const GIB_PER_CPU: u64 = 4;
/// A dedicated controller gets this part of an instance, which is twice its `memory.limit`.
const CONTROLLER_DIVISOR: u64 = 4;
const PROBE_TIMEOUT_SECONDS: i32 = 5;
/// A node is restarted after a minute without a response.
const LIVENESS_FAILURES: i32 = 60 / PROBE_PERIOD_SECONDS;

pub fn of(clusters: &Clusters, config: &Config, cluster: &Cluster, node: &Node) -> Result<Program> {
    let site = cluster.site()?;
    let spec = cluster.goal();
    let name = site.program(node.id);
    let memory_bytes = spec.instance_bytes()? / if node.is_broker() { 1 } else { CONTROLLER_DIVISOR };

    let mut unversioned_files = BTreeMap::new();
    if node.is_broker() && spec.listeners().contains(&Listener::Iam) {
        unversioned_files.insert(KEYS_FILE.to_owned(), read(clusters.keys.clone())?);
    }

    let env = vec![(ARN_VARIABLE.into(), cluster.meta.arn.clone().into())];
    let scrape = [label("prometheus.io/scrape", "true"), label("prometheus.io/port", &HTTP_PORT.to_string())];

    Ok(Program {
        instance: site.name.clone(),
        component: node.role(),
        image: spec.image.clone().unwrap_or_else(|| config.broker_image.clone()),
        launch: Launch { env, ..Launch::new(PROGRAM).args([Path::new(FILES_DIR).join(SETTINGS_FILE)]) },
        init: None,
        files: files(clusters, cluster, node)?,
        unversioned_files,
        cpu_millis: memory_bytes * 1000 / (GIB_PER_CPU * GIB),
        memory_bytes,
        claim: Some(name.clone()),
        service_account: config.broker_service_account.clone(),
        affinity: Some(affinity(config, site, node)),
        ports: vec![("http", HTTP_PORT)],
        readiness: Some(probe("/readyz")),
        liveness: Some(Probe { failure_threshold: Some(LIVENESS_FAILURES), ..probe("/livez") }),
        annotations: scrape.into_iter().flatten().collect(),
        name,
    })
}

fn read(path: PathBuf) -> Result<Vec<u8>> {
    std::fs::read(&path).at(&path)
}

fn files(clusters: &Clusters, cluster: &Cluster, node: &Node) -> Result<BTreeMap<String, Vec<u8>>> {
    let mounted = Path::new(FILES_DIR);
    let bucket = clusters.bucket_of(cluster, node)?;
    let named =
        properties::Files { dir: mounted, node_dir: mounted, keys: &mounted.join(KEYS_FILE), bucket: bucket.as_ref() };
    let settings = properties::node(cluster, node, &named, clusters.operator_settings()?)?;

    let dir = clusters.dir(cluster);
    let server_dir =
        if cluster.public_host(node).is_some() { clusters.node_dir(cluster, node.id) } else { dir.clone() };
    let mut files = BTreeMap::from([
        (SETTINGS_FILE.to_owned(), settings.to_file().into_bytes()),
        (SERVER.to_owned(), read(server_dir.join(SERVER))?),
    ]);

    for name in [CA, NODE, NODE_CA] {
        files.insert(name.to_owned(), read(dir.join(name))?);
    }
    if let Some(authorities) = clusters.client_authorities(cluster)? {
        files.insert(CLIENT_AUTHORITIES_FILE.to_owned(), authorities.into_bytes());
    }
    Ok(files)
}

/// In its zone, and on a machine without another node of the cluster.
fn affinity(config: &Config, site: &Site, node: &Node) -> Affinity {
    let in_zone = |zone: &String| {
        let requirement =
            NodeSelectorRequirement { key: ZONE_LABEL.into(), operator: "In".into(), values: Some(vec![zone.clone()]) };
        let term = NodeSelectorTerm { match_expressions: Some(vec![requirement]), match_fields: None };

        NodeAffinity {
            required_during_scheduling_ignored_during_execution: Some(NodeSelector { node_selector_terms: vec![term] }),
            preferred_during_scheduling_ignored_during_execution: None,
        }
    };

    let term = PodAffinityTerm {
        label_selector: Some(selector(INSTANCE_LABEL, &site.name)),
        topology_key: MACHINE_LABEL.into(),
        ..PodAffinityTerm::default()
    };
    let mut apart = PodAntiAffinity::default();
    if config.require_spreading {
        apart.required_during_scheduling_ignored_during_execution = Some(vec![term]);
    } else {
        let preferred = WeightedPodAffinityTerm { pod_affinity_term: term, weight: 100 };
        apart.preferred_during_scheduling_ignored_during_execution = Some(vec![preferred]);
    }

    Affinity {
        node_affinity: site.zones.get(&node.subnet).map(in_zone),
        pod_anti_affinity: Some(apart),
        pod_affinity: None,
    }
}

fn probe(path: &str) -> Probe {
    let request = HTTPGetAction {
        path: Some(path.to_owned()),
        port: IntOrString::Int(HTTP_PORT.into()),
        ..HTTPGetAction::default()
    };

    Probe {
        http_get: Some(request),
        period_seconds: Some(PROBE_PERIOD_SECONDS),
        timeout_seconds: Some(PROBE_TIMEOUT_SECONDS),
        ..Probe::default()
    }
}
