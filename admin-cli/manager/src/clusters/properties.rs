//! Translates a cluster's specification into the settings of its nodes and of its administrator.

use std::path::Path;

use super::bucket::{self, Bucket};
use super::certificates::{CA, NODE, NODE_CA, SERVER, node_name};
use super::record::{Cluster, Node};
use super::spec::{GIB, Listener, Spec};
use crate::error::Result;
use crate::settings::Settings;

/// The file in a cluster's directory that holds [`admin`].
pub const ADMIN_FILE: &str = "admin.properties";
/// The file in a broker's directory that holds the cluster's CA and [`client_authorities`].
pub const CLIENT_AUTHORITIES_FILE: &str = "client-cas.pem";
const TLS_LISTENER_PREFIX: &str = "listener.name.client_secure.";
/// The address of the listeners that only the nodes and the manager use.
pub const INTERNAL_HOST: &str = "127.0.0.1";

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

    let voters = cluster.controllers().map(|node| format!("{}@{INTERNAL_HOST}:{}", node.id, node.controller_port));
    settings.set("node.id", node.id);
    settings.set("controller.quorum.voters", voters.collect::<Vec<_>>().join(","));
    settings.set("log.dirs", "data");
    settings.set("http.listeners", http_address(node));
    settings.set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    settings.set("super.users", format!("User:CN={}", node_name(cluster.meta.id())));

    settings.set("controller.listener.names", "CONTROLLER");
    settings.set("ssl.client.auth", "required");
    set_stores(&mut settings, "", &files.dir.join(NODE), &files.dir.join(NODE_CA));

    if node.is_broker() {
        add_broker(&mut settings, cluster, node, files);
    } else {
        settings.set("process.roles", "controller");
        settings.set("listener.security.protocol.map", "CONTROLLER:SSL");
        settings.set("listeners", format!("CONTROLLER://{INTERNAL_HOST}:{}", node.controller_port));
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

fn add_broker(settings: &mut Settings, cluster: &Cluster, node: &Node, Files { dir, keys, .. }: &Files<'_>) {
    let spec = cluster.goal();
    let is_controller = cluster.controllers().any(|controller| controller == node);
    settings.set("process.roles", if is_controller { "broker,controller" } else { "broker" });
    settings.set("broker.rack", &node.subnet);
    settings.set("log.dir.max.bytes", spec.volume_gib() * GIB);
    settings.set("inter.broker.listener.name", "INTERNAL");

    let mut protocols = vec!["CONTROLLER:SSL".to_owned(), "INTERNAL:SSL".to_owned()];
    let mut listeners = vec![format!("INTERNAL://{INTERNAL_HOST}:{}", node.internal_port)];
    listeners.extend(is_controller.then(|| format!("CONTROLLER://{INTERNAL_HOST}:{}", node.controller_port)));
    for listener in spec.listeners() {
        let (name, protocol) = add_listener(settings, spec, listener, dir, keys);
        // By default the nodes' certificates would close the console, although no client needs one.
        if !spec.client_authentication.any() {
            settings.set("console.listener.name", name);
        }
        protocols.push(format!("{name}:{protocol}"));
        listeners.push(format!("{name}://{}:{}", cluster.host, node.port(listener)));
    }
    settings.set("listener.security.protocol.map", protocols.join(","));
    settings.set("listeners", listeners.join(","));

    if spec.listeners().contains(&Listener::Tls) && client_authorities(cluster).is_some() {
        trust_client_authorities(settings, cluster);
    }
}

/// Another CA can sign any name, and so also that of the nodes, which is a super user's.
fn trust_client_authorities(settings: &mut Settings, cluster: &Cluster) {
    const RULES: &str = "ssl.principal.mapping.rules";
    let own_rules = format!("{TLS_LISTENER_PREFIX}{RULES}");
    let others = settings.get(&own_rules).or(settings.get(RULES)).unwrap_or("DEFAULT");
    let rules = format!("RULE:^.*{}.*$/CN=not-a-node/,{others}", node_name(cluster.meta.id()));

    settings.set(own_rules, rules);
    settings.set(format!("{TLS_LISTENER_PREFIX}ssl.truststore.location"), CLIENT_AUTHORITIES_FILE);
}

/// Client settings for the internal listener, on which they identify a super user.
pub fn admin(cluster: &Cluster, dir: &Path) -> Settings {
    let servers = cluster.nodes.iter().map(|node| format!("{INTERNAL_HOST}:{}", node.internal_port));
    let mut settings = Settings::default();
    settings.set("bootstrap.servers", servers.collect::<Vec<_>>().join(","));
    settings.set("security.protocol", "SSL");
    settings.set("ssl.endpoint.identification.algorithm", "https");
    set_stores(&mut settings, "", &dir.join(NODE), &dir.join(NODE_CA));
    settings
}

pub fn http_address(node: &Node) -> String {
    format!("{INTERNAL_HOST}:{}", node.http_port)
}

/// Returns the listener's name, which is MSK's, and its protocol.
fn add_listener(
    settings: &mut Settings,
    spec: &Spec,
    listener: Listener,
    dir: &Path,
    keys: &Path,
) -> (&'static str, &'static str) {
    let (name, mechanisms) = match listener {
        Listener::Plaintext => return ("CLIENT", "PLAINTEXT"),
        Listener::Tls => ("CLIENT_SECURE", None),
        Listener::Scram => ("CLIENT_SASL_SCRAM", Some("SCRAM-SHA-512")),
        Listener::Iam => ("CLIENT_IAM", Some("AWS_MSK_IAM,OAUTHBEARER")),
    };

    let prefix = format!("listener.name.{}.", name.to_lowercase());
    set_stores(settings, &prefix, &dir.join(SERVER), &dir.join(CA));
    let auth = &spec.client_authentication;
    let client_auth = match (listener == Listener::Tls && auth.mutual_tls(), auth.anonymous()) {
        (false, _) => "none",
        (true, true) => "requested",
        (true, false) => "required",
    };
    settings.set(format!("{prefix}ssl.client.auth"), client_auth);
    if listener == Listener::Iam {
        settings.set("sasl.aws.msk.iam.keys.location", keys.display());
    }

    let Some(mechanisms) = mechanisms else { return (name, "SSL") };
    settings.set(format!("{prefix}sasl.enabled.mechanisms"), mechanisms);
    (name, "SASL_SSL")
}

fn set_stores(settings: &mut Settings, prefix: &str, keystore: &Path, truststore: &Path) {
    for (store, file) in [("keystore", keystore), ("truststore", truststore)] {
        settings.set(format!("{prefix}ssl.{store}.type"), "PEM");
        settings.set(format!("{prefix}ssl.{store}.location"), file.display());
    }
}
