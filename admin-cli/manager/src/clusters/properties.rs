//! Translates a cluster's specification into the settings of its nodes and of its administrator.

use std::path::Path;

use super::bucket::{self, Bucket};
use super::certificates::{CA, NODE, NODE_CA, SERVER, node_name};
use super::record::{Cluster, Node};
use super::site::AWS_PORT;
use super::spec::{GIB, Listener, Spec};
use crate::error::Result;
use crate::settings::Settings;

/// The file in a cluster's directory that holds [`admin`].
pub const ADMIN_FILE: &str = "admin.properties";
/// The file in a broker's directory that holds the cluster's CA and [`client_authorities`].
pub const CLIENT_AUTHORITIES_FILE: &str = "client-cas.pem";
const MAPPING_RULES: &str = "ssl.principal.mapping.rules";
pub const KEYS_LOCATION: &str = "sasl.aws.msk.iam.keys.location";

/// The settings that do not depend on where a node runs.
pub fn portable(cluster: &Cluster, spec: &Spec) -> Result<Settings> {
    let replicas = cluster.replication_factor();
    let min_isr = replicas.saturating_sub(1).max(1);
    let mut settings = Settings::default();
    for key in ["default", "offsets.topic", "transaction.state.log", "share.coordinator.state.topic"] {
        settings.set(format!("{key}.replication.factor"), replicas);
    }
    for key in ["min.insync.replicas", "transaction.state.log.min.isr", "share.coordinator.state.topic.min.isr"] {
        settings.set(key, min_isr);
    }

    // As in MSK.
    settings.set("auto.create.topics.enable", false);
    settings.set("allow.everyone.if.no.acl.found", true);
    settings.set("memory.limit", spec.memory_limit()?);
    settings.set("metrics.level", spec.metrics_level());
    settings.set("metrics.names", spec.metrics_names());
    Ok(settings)
}

/// The files that a node's settings name.
pub struct Files<'a> {
    /// The cluster's directory.
    pub dir: &'a Path,
    /// Holds [`CLIENT_AUTHORITIES_FILE`]. It may be relative to the node's working directory.
    pub node_dir: &'a Path,
    /// The access key file.
    pub keys: &'a Path,
    /// Set for a broker of a tiered cluster.
    pub bucket: Option<&'a Bucket>,
}

/// A node's `server.properties`. It overrides the `operator`'s settings.
pub fn node(cluster: &Cluster, node: &Node, files: &Files<'_>, operator: Settings) -> Result<Settings> {
    let spec = cluster.goal();
    let mut settings = operator;
    settings.0.extend(portable(cluster, spec)?.0);
    bucket::configure(&mut settings, files.bucket);

    let voters = cluster
        .controllers()
        .map(|node| format!("{}@{}:{}", node.id, cluster.internal_host(node), node.controller_port));
    settings.set("node.id", node.id);
    settings.set("controller.quorum.voters", voters.collect::<Vec<_>>().join(","));
    settings.set("log.dirs", "data");
    settings.set("http.listeners", bound(cluster, &cluster.internal_host(node), node.http_port));
    settings.set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    settings.set("super.users", format!("User:CN={}", node_name(cluster.meta.id())));

    settings.set("controller.listener.names", "CONTROLLER");
    settings.set("ssl.client.auth", "required");
    set_stores(&mut settings, "", &files.dir.join(NODE), &files.dir.join(NODE_CA));

    // The operator's rules must not rename the nodes, which would then be no super users.
    if settings.get(MAPPING_RULES).is_some() {
        for listener in ["controller"].into_iter().chain(node.is_broker().then_some("internal")) {
            settings.set(format!("listener.name.{listener}.{MAPPING_RULES}"), "DEFAULT");
        }
    }

    if node.is_broker() {
        add_broker(&mut settings, cluster, node, files);
    } else {
        settings.set("process.roles", "controller");
        settings.set("listener.security.protocol.map", "CONTROLLER:SSL");
        settings.set("listeners", controller_listener(cluster, node));
        settings.0.remove("aws.listeners");
    }
    Ok(settings)
}

/// The CAs of the TLS listener's clients, if there are others than the cluster's own.
pub fn client_authorities(cluster: &Cluster) -> Option<String> {
    let arns = cluster.goal().client_authentication.authority_arns();
    let certificates: Vec<&str> =
        arns.iter().filter_map(|arn| cluster.authorities.get(arn)).map(|pem| &**pem).collect();
    (!certificates.is_empty()).then(|| certificates.join("\n"))
}

/// A pod binds all its addresses, because its DNS name may still lead to its predecessor.
fn bound(cluster: &Cluster, host: &str, port: u16) -> String {
    format!("{}:{port}", if cluster.driver.site().is_some() { "" } else { host })
}

fn controller_listener(cluster: &Cluster, node: &Node) -> String {
    format!("CONTROLLER://{}", bound(cluster, &cluster.internal_host(node), node.controller_port))
}

/// A listener of a broker.
struct Endpoint {
    name: String,
    protocol: &'static str,
    host: String,
    port: u16,
}

fn add_broker(settings: &mut Settings, cluster: &Cluster, node: &Node, files: &Files<'_>) {
    let spec = cluster.goal();
    let is_controller = cluster.controllers().any(|controller| controller == node);
    settings.set("process.roles", if is_controller { "broker,controller" } else { "broker" });
    settings.set("broker.rack", cluster.rack(node));
    settings.set("log.dir.max.bytes", spec.volume_gib() * GIB);
    settings.set("inter.broker.listener.name", "INTERNAL");

    let host = cluster.internal_host(node);
    let mut endpoints = vec![Endpoint { name: "INTERNAL".into(), protocol: "SSL", host, port: node.internal_port }];
    for listener in spec.listeners() {
        let (name, protocol) = name_and_protocol(listener);
        // By default the nodes' certificates would close the console, although no client needs one.
        if !spec.client_authentication.any() {
            settings.set("console.listener.name", name);
        }

        let private = (name.to_owned(), cluster.client_host(node), node.port(listener));
        let public =
            cluster.public_host(node).map(|host| (format!("{name}_PUBLIC"), host.into(), node.public_port(listener)));
        for (name, host, port) in [private].into_iter().chain(public) {
            secure(settings, cluster, listener, &name, files);
            endpoints.push(Endpoint { name, protocol, host, port });
        }
    }

    let list = |entry: &dyn Fn(&Endpoint) -> String| endpoints.iter().map(entry).collect::<Vec<_>>().join(",");
    let protocols = list(&|it| format!("{}:{}", it.name, it.protocol));
    let listeners = list(&|it| format!("{}://{}", it.name, bound(cluster, &it.host, it.port)));
    let controller = if is_controller { format!(",{}", controller_listener(cluster, node)) } else { String::new() };
    settings.set("listener.security.protocol.map", format!("CONTROLLER:SSL,{protocols}"));
    settings.set("listeners", listeners + &controller);

    if cluster.driver.site().is_some() {
        settings.set("advertised.listeners", list(&|it| format!("{}://{}:{}", it.name, it.host, it.port)));
        set_aws_listener(settings, spec, files);
    }
}

/// The AWS APIs authenticate with the keys of the IAM listener.
fn set_aws_listener(settings: &mut Settings, spec: &Spec, Files { dir, .. }: &Files<'_>) {
    const PREFIX: &str = "listener.name.aws.";

    settings.0.remove("aws.listeners");
    if spec.listeners().contains(&Listener::Iam) {
        settings.set("aws.listeners", format!(":{AWS_PORT}"));
        settings.set(format!("{PREFIX}ssl.client.auth"), "none");
        set_stores(settings, PREFIX, &dir.join(SERVER), &dir.join(CA));
    }
}

/// Another CA can sign any name, and so also that of the nodes, which is a super user's.
fn trust_client_authorities(settings: &mut Settings, cluster: &Cluster, prefix: &str, files: &Files<'_>) {
    let own_rules = format!("{prefix}{MAPPING_RULES}");
    let others = settings.get(&own_rules).or(settings.get(MAPPING_RULES)).unwrap_or("DEFAULT");
    let rules = format!("RULE:^.*{}.*$/CN=not-a-node/,{others}", node_name(cluster.meta.id()));

    settings.set(own_rules, rules);
    settings.set(format!("{prefix}ssl.truststore.location"), files.node_dir.join(CLIENT_AUTHORITIES_FILE).display());
}

/// Client settings for the internal listener, on which they identify a super user.
pub fn admin(cluster: &Cluster, dir: &Path) -> Settings {
    let servers = cluster.nodes.iter().map(|node| format!("{}:{}", cluster.internal_host(node), node.internal_port));
    let mut settings = Settings::default();
    settings.set("bootstrap.servers", servers.collect::<Vec<_>>().join(","));
    settings.set("security.protocol", "SSL");
    settings.set("ssl.endpoint.identification.algorithm", "https");
    set_stores(&mut settings, "", &dir.join(NODE), &dir.join(NODE_CA));
    settings
}

/// The names are MSK's.
fn name_and_protocol(listener: Listener) -> (&'static str, &'static str) {
    match listener {
        Listener::Plaintext => ("CLIENT", "PLAINTEXT"),
        Listener::Tls => ("CLIENT_SECURE", "SSL"),
        Listener::Scram => ("CLIENT_SASL_SCRAM", "SASL_SSL"),
        Listener::Iam => ("CLIENT_IAM", "SASL_SSL"),
    }
}

/// Adds the settings for TLS and authentication of the listener called `name`.
fn secure(settings: &mut Settings, cluster: &Cluster, listener: Listener, name: &str, files: &Files<'_>) {
    if listener == Listener::Plaintext {
        return;
    }

    let prefix = format!("listener.name.{}.", name.to_lowercase());
    set_stores(settings, &prefix, &files.dir.join(SERVER), &files.dir.join(CA));
    let auth = &cluster.goal().client_authentication;
    let client_auth = match (listener == Listener::Tls && auth.mutual_tls(), auth.anonymous()) {
        (false, _) => "none",
        (true, true) => "requested",
        (true, false) => "required",
    };
    settings.set(format!("{prefix}ssl.client.auth"), client_auth);

    match listener {
        Listener::Tls if client_authorities(cluster).is_some() => {
            trust_client_authorities(settings, cluster, &prefix, files)
        }
        Listener::Plaintext | Listener::Tls => {}
        Listener::Scram => settings.set(format!("{prefix}sasl.enabled.mechanisms"), "SCRAM-SHA-512"),
        Listener::Iam => {
            settings.set(format!("{prefix}sasl.enabled.mechanisms"), "AWS_MSK_IAM,OAUTHBEARER");
            settings.set(KEYS_LOCATION, files.keys.display());
        }
    }
}

fn set_stores(settings: &mut Settings, prefix: &str, keystore: &Path, truststore: &Path) {
    for (store, file) in [("keystore", keystore), ("truststore", truststore)] {
        settings.set(format!("{prefix}ssl.{store}.type"), "PEM");
        settings.set(format!("{prefix}ssl.{store}.location"), file.display());
    }
}
