//! The stores of clusters and configurations, and the brokers' processes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use millrace_aws::Volumes;
use millrace_http::origin::Host;
use millrace_metadata::config::{parse_bool, revision};
use tokio::sync::Mutex;

use super::admin::Admin;
use super::aws_secrets::AwsSecrets;
use super::bucket::{self, Bucket};
use super::configuration::Configuration;
use super::driver::{Broker, Driver, SETTINGS_FILE};
use super::record::{Cluster, Node};
use super::replicator::Replicator;
use super::spec::{ConfigurationInfo, Listener, Spec};
use super::vpc_connection::VpcConnection;
use super::{certificates, properties};
use crate::error::{Context, Error, Result, ensure};
use crate::process::{Process, Status};
use crate::resource::Meta;
use crate::settings::Settings;
use crate::store::Store;
use crate::{files, http, iam};

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Where new clusters run.
#[derive(Debug, Clone)]
pub struct Placement {
    pub driver: Driver,
    /// The address that client listeners bind and advertise.
    pub host: String,
}

impl Placement {
    pub fn check(&self) -> Result<()> {
        let host = &self.host;
        let is_name =
            !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte));
        ensure!(
            is_name && host != "0.0.0.0",
            "invalid broker host {host:?}: use a host name or IPv4 address of this machine"
        );
        self.driver.check()
    }
}

pub struct Clusters {
    pub(super) store: Store<Cluster>,
    pub(super) configurations: Store<Configuration>,
    pub(super) vpc_connections: Store<VpcConnection>,
    pub(crate) replicators: Store<Replicator>,
    pub(super) aws_secrets: AwsSecrets,
    /// When each cluster's SCRAM secrets were last read, by its id. Whoever changes SCRAM users holds the lock.
    pub(super) scram_refreshes: Mutex<BTreeMap<String, Instant>>,
    pub(super) placement: Placement,
    /// The access key file of the IAM listeners.
    keys: PathBuf,
    /// The operator's settings for all brokers. It may not exist.
    broker_file: PathBuf,
    /// Holds the clusters' tiered storage, unless the operator's settings name another location.
    default_bucket_dir: PathBuf,
    http: reqwest::Client,
}

impl Clusters {
    pub fn open(data_dir: &Path, keys: &Path, placement: Placement) -> Result<Clusters> {
        let store = Store::open(data_dir, "cluster")?;
        let configurations = Store::open(data_dir, "configuration")?;
        Ok(Clusters {
            store,
            configurations,
            vpc_connections: Store::open(data_dir, "vpc connection")?,
            replicators: Store::open(data_dir, "replicator")?,
            aws_secrets: AwsSecrets::new(data_dir),
            scram_refreshes: Mutex::default(),
            placement,
            keys: keys.to_owned(),
            broker_file: data_dir.join("broker.properties"),
            default_bucket_dir: data_dir.join("tiered-storage"),
            http: http::client(PROBE_TIMEOUT)?,
        })
    }

    /// Whether no cluster or replicator exists.
    pub fn is_idle(&self) -> bool {
        self.store.names().is_empty() && self.replicators.names().is_empty()
    }

    /// The CA file of the managed cluster that `bootstrap_servers` names, if it names one.
    pub fn ca_file(&self, bootstrap_servers: &str) -> Option<PathBuf> {
        self.listener(bootstrap_servers).map(|(_, cluster)| self.dir(&cluster).join(certificates::CA))
    }

    /// The client settings for the internal listener of the managed cluster that `bootstrap_servers` names.
    pub fn internal_client(&self, bootstrap_servers: &str) -> Option<Settings> {
        self.listener(bootstrap_servers).map(|(_, cluster)| properties::admin(&cluster, &self.dir(&cluster)))
    }

    /// Completes a Java client's settings with what its listener needs, if they name a managed cluster.
    pub fn complete(&self, given: Settings) -> Settings {
        let Some((listener, cluster)) = given.get("bootstrap.servers").and_then(|servers| self.listener(servers))
        else {
            return given;
        };

        let (protocol, sasl): (_, &[_]) = match listener {
            Listener::Plaintext => return given,
            Listener::Tls => ("SSL", &[]),
            Listener::Scram => ("SASL_SSL", &[("sasl.mechanism", "SCRAM-SHA-512")]),
            Listener::Iam => ("SASL_SSL", &iam::SETTINGS),
        };

        let mut settings = Settings::default();
        settings.set("security.protocol", protocol);
        for (key, value) in sasl.iter() {
            settings.set(*key, value);
        }
        settings.trust_by_default(&self.dir(&cluster).join(certificates::CA), &given);
        settings.0.extend(given.0);
        settings
    }

    /// The listener of a managed cluster that `bootstrap_servers` names, and that cluster.
    fn listener(&self, bootstrap_servers: &str) -> Option<(Listener, Cluster)> {
        let (host, port) = bootstrap_servers.split(',').next()?.trim().rsplit_once(':')?;
        let port: u16 = port.parse().ok()?;
        let is_loopback = Host::parse(host) == Host::Loopback;

        let clusters = self.store.list();
        clusters.iter().filter(|cluster| is_loopback || cluster.host.eq_ignore_ascii_case(host)).find_map(|cluster| {
            let has_port = |listener: &Listener| cluster.nodes.iter().any(|node| node.port(*listener) == port);
            Some((Listener::ALL.into_iter().find(has_port)?, cluster.clone()))
        })
    }

    /// The ports of all clusters.
    pub fn ports(&self) -> BTreeSet<u16> {
        self.store.list().iter().flat_map(Cluster::all_nodes).flat_map(Node::ports).collect()
    }

    /// Checks a new cluster, which is not stored yet.
    pub(super) async fn plan(&self, meta: Meta, driver: Driver, spec: Spec) -> Result<Cluster> {
        self.store.check_new(&meta.name)?;
        driver.check()?;
        spec.check()?;
        self.check_configuration(&spec)?;
        if spec.encryption_info.encryption_at_rest.is_some() {
            self.volumes()?.accept("EncryptionAtRest").map_err(|error| Error::Invalid(error.message))?;
        }

        let authorities = self.aws_secrets.authorities(spec.client_authentication.authority_arns()).await?;
        let cluster = Cluster::new(meta, driver, self.placement.host.clone(), spec.with_defaults(), self.ports())?;
        Ok(Cluster { authorities, ..cluster })
    }

    pub(super) fn create(&self, cluster: &Cluster, bucket: Option<&Bucket>) -> Result<()> {
        let Cluster { meta, host, .. } = cluster;
        self.store.create_with(&meta.name, cluster.clone(), |dir| {
            certificates::generate(dir, meta.id(), host)?;
            bucket.map_or(Ok(()), |bucket| bucket.store(dir))
        })
    }

    /// Chooses and checks the location for a cluster that has no tiered storage yet.
    pub(super) async fn plan_bucket(&self, meta: &Meta) -> Result<Bucket> {
        let operator = self.operator_settings()?;
        let bucket = Bucket::new(meta, &operator, &self.default_bucket_dir)?;
        bucket.check(&operator).await.map(|()| bucket)
    }

    /// Deletes the tiered data of a cluster whose brokers have stopped.
    pub(super) async fn delete_bucket(&self, cluster: &Cluster) -> Result<()> {
        let Some(bucket) = Bucket::load(&self.dir(cluster), &cluster.meta)? else { return Ok(()) };
        bucket.delete(&self.operator_settings()?).await
    }

    /// `None` unless the node is a broker that starts with tiered storage.
    fn bucket_of(&self, cluster: &Cluster, node: &Node) -> Result<Option<Bucket>> {
        if !node.is_broker() || !cluster.goal().is_tiered() {
            return Ok(None);
        }

        let dir = self.dir(cluster);
        let missing = || Error::Failed(format!("{} has no {}; restore the file", dir.display(), bucket::FILE));
        Bucket::load(&dir, &cluster.meta)?.ok_or_else(missing).map(Some)
    }

    /// What the operator's settings declare about the data directory's volume.
    pub(crate) fn volumes(&self) -> Result<Volumes> {
        let settings = self.operator_settings()?;
        let is_encrypted =
            settings.get(Volumes::SETTING).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        Ok(Volumes { is_encrypted })
    }

    /// The client settings for the IAM listener of a cluster.
    pub(crate) fn iam_client(&self, arn: &str) -> Result<Settings> {
        let cluster = self.store.find(arn)?;
        cluster.check_serving()?;
        ensure!(cluster.spec.listeners().contains(&Listener::Iam), "enable IAM on cluster {}", cluster.meta.name);

        let mut settings = Settings::default();
        settings.set("bootstrap.servers", cluster.bootstrap(Listener::Iam));
        Ok(self.complete(settings))
    }

    /// Checks that the specification's revision exists, and that all its brokers can start with it.
    pub(super) fn check_configuration(&self, spec: &Spec) -> Result<()> {
        let Some(info) = &spec.configuration_info else { return Ok(()) };
        let (name, properties) = self.revision(info)?;
        let brokers = spec.number_of_broker_nodes;
        let mut at_start = revision::parts(&properties).at_start;
        ensure!(
            at_start.get(bucket::ENABLE).is_none_or(|value| parse_bool(value) == Some(spec.is_tiered())),
            "configuration {name} sets {} against the cluster's StorageMode; use a revision without it",
            bucket::ENABLE
        );

        let listeners = at_start.remove("aws.listeners").unwrap_or_default();
        ensure!(
            brokers <= 1 || listeners.is_empty(),
            "configuration {name} sets aws.listeners, and {brokers} brokers on one machine cannot share a port; \
             use one broker, or a revision without aws.listeners"
        );

        for (host, _) in listeners.split(',').filter_map(|address| address.trim().rsplit_once(':')) {
            ensure!(
                Host::parse(host) == Host::Loopback || Host::parse(&self.placement.host) != Host::Loopback,
                "configuration {name} opens aws.listeners to the network, and this manager keeps clusters on loopback; \
                 use 127.0.0.1, or set it in the manager's broker.properties"
            );
        }
        Ok(())
    }

    /// The name and properties of a configuration's revision.
    pub(super) fn revision(&self, info: &ConfigurationInfo) -> Result<(String, String)> {
        let configuration = self.configurations.find(&info.arn)?;
        let properties = configuration.revision(info.revision)?.properties.clone();
        Ok((configuration.meta.name, properties))
    }

    pub(super) fn dir(&self, cluster: &Cluster) -> PathBuf {
        self.store.dir(&cluster.meta.name)
    }

    pub(super) fn node_dir(&self, cluster: &Cluster, id: i32) -> PathBuf {
        self.dir(cluster).join(format!("broker-{id}"))
    }

    pub(super) fn process(&self, cluster: &Cluster, id: i32) -> Process {
        Process::at(self.node_dir(cluster, id))
    }

    /// Starts a broker with the current settings, unless it is running or backing off.
    pub(super) async fn ensure_running(&self, cluster: &Cluster, node: &Node) -> Result<Status> {
        let process = self.process(cluster, node.id);
        let name = container_name(cluster, node.id);
        let status = process.observe()?;
        if !status.is_due() {
            return Ok(status);
        }

        cluster.driver.remove_container(&name).await?;
        process.ensure_running(|| {
            let cluster_dir = self.dir(cluster);
            let dir = self.node_dir(cluster, node.id);
            let bucket = self.bucket_of(cluster, node)?;
            let bucket_dir = bucket.as_ref().and_then(Bucket::directory);
            bucket_dir.as_deref().map(files::create_dir).transpose()?;

            let named = properties::Files { dir: &cluster_dir, keys: &self.keys, bucket: bucket.as_ref() };
            let settings = properties::node(cluster, node, &named, self.operator_settings()?)?;
            if let Some(others) = properties::client_authorities(cluster) {
                let own = cluster_dir.join(certificates::CA);
                let own = std::fs::read_to_string(&own).at(&own)?;
                files::write(&dir.join(properties::CLIENT_AUTHORITIES_FILE), own + &others)?;
            }
            files::write(&dir.join(SETTINGS_FILE), settings.to_file())?;
            files::write(
                &cluster_dir.join(properties::ADMIN_FILE),
                properties::admin(cluster, &cluster_dir).to_file(),
            )?;

            Ok(cluster.driver.launch(&Broker {
                name: &name,
                dir: &dir,
                cluster_arn: &cluster.meta.arn,
                keys: &self.keys,
                bucket_dir: bucket_dir.as_deref(),
                http_address: &properties::http_address(node),
                instance_bytes: cluster.goal().instance_bytes()?,
            }))
        })
    }

    fn operator_settings(&self) -> Result<Settings> {
        Settings::read_if_exists(&self.broker_file)
    }

    pub(super) async fn stop(&self, cluster: &Cluster, id: i32, grace: Duration) -> Result<()> {
        cluster.driver.stop(&container_name(cluster, id), &self.process(cluster, id), grace).await
    }

    /// Asks a broker's health endpoint, such as `readyz`. Returns the problem if there is one.
    pub(super) async fn probe(&self, cluster: &Cluster, node: &Node, endpoint: &str) -> Result<Option<String>> {
        let name = format!("{} {}", if node.is_broker() { "broker" } else { "controller" }, node.id);
        let status = self.process(cluster, node.id).status()?;
        let response = self.http.get(format!("http://{}/{endpoint}", properties::http_address(node))).send().await;
        Ok(match (response, status.last_exit.as_ref().filter(|_| status.failures > 0)) {
            (Ok(response), _) if response.status().is_success() && status.pid().is_some() => None,
            (_, Some(exit)) => Some(format!("{name} {}, and is restarting", exit.cause)),
            (Ok(response), None) => {
                Some(format!("{name} is not ready: {}", response.text().await.unwrap_or_default().trim()))
            }
            (Err(_), None) => Some(format!("{name} does not respond yet")),
        })
    }

    /// The first problem among the nodes; see [`Clusters::probe`].
    pub(super) async fn probe_all(&self, cluster: &Cluster, endpoint: &str) -> Result<Option<String>> {
        let probes = cluster.all_nodes().map(|node| self.probe(cluster, node, endpoint));
        Ok(futures::future::try_join_all(probes).await?.into_iter().flatten().next())
    }

    pub(super) async fn admin(&self, cluster: &Cluster) -> Result<Admin> {
        Admin::connect(&properties::admin(cluster, &self.dir(cluster))).await
    }
}

fn container_name(cluster: &Cluster, id: i32) -> String {
    format!("millrace-{}-{id}-{}", cluster.meta.name, cluster.meta.id())
}
