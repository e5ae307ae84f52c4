//! The stores of clusters and configurations, and the files of each cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_aws::Volumes;
use millrace_http::origin::Host;
use millrace_metadata::config::{parse_bool, revision};
use tokio::sync::Mutex;

use super::admin::Admin;
use super::aws_secrets::AwsSecrets;
use super::bucket::{self, Bucket};
use super::configuration::Configuration;
use super::driver::Driver;
use super::record::{Cluster, Node};
use super::replicator::Replicator;
use super::site::Site;
use super::spec::{ConfigurationInfo, Spec};
use super::vpc_connection::VpcConnection;
use super::{certificates, properties};
use crate::error::{Context, Error, Result, ensure};
use crate::kubernetes::Kubernetes;
use crate::resource::Meta;
use crate::settings::Settings;
use crate::store::Store;
use crate::{files, http};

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
    /// Held from the check for a circle of replicators until the new one is stored.
    pub(super) replicator_creation: Mutex<()>,
    pub(super) aws_secrets: AwsSecrets,
    /// When each cluster's SCRAM secrets were last read, by its id. Whoever changes SCRAM users holds the lock.
    pub(super) scram_refreshes: Mutex<BTreeMap<String, Instant>>,
    pub(super) placement: Placement,
    /// If it is set, all workloads of the manager run there.
    pub(crate) kubernetes: Option<Arc<Kubernetes>>,
    /// The access key file of the IAM listeners.
    pub(super) keys: PathBuf,
    /// The operator's settings for all brokers. It may not exist.
    broker_file: PathBuf,
    /// Holds the clusters' tiered storage, unless the operator's settings name another location.
    default_bucket_dir: PathBuf,
    pub(super) http: reqwest::Client,
}

impl Clusters {
    pub fn open(
        data_dir: &Path,
        keys: &Path,
        placement: Placement,
        kubernetes: Option<Arc<Kubernetes>>,
    ) -> Result<Clusters> {
        let store = Store::open(data_dir, "cluster")?;
        let configurations = Store::open(data_dir, "configuration")?;
        Ok(Clusters {
            store,
            configurations,
            vpc_connections: Store::open(data_dir, "vpc connection")?,
            replicators: Store::open(data_dir, "replicator")?,
            aws_secrets: AwsSecrets::new(data_dir),
            replicator_creation: Mutex::default(),
            scram_refreshes: Mutex::default(),
            placement,
            kubernetes,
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

    /// The ports of all clusters.
    pub fn ports(&self) -> BTreeSet<u16> {
        self.store.list().iter().flat_map(Cluster::all_nodes).flat_map(Node::ports).collect()
    }

    /// Checks a new cluster, which is not stored yet.
    pub(super) async fn plan(&self, meta: Meta, driver: Driver, spec: Spec) -> Result<Cluster> {
        self.store.check_new(&meta.name)?;
        driver.check()?;
        spec.check()?;
        // Its brokers start before its configuration applies.
        ensure!(!spec.has_public_users(), "with Scram or Tls, turn public access on after the creation");
        self.check_configuration(&spec)?;
        if spec.encryption_info.encryption_at_rest.is_some() {
            self.volumes()?.accept("EncryptionAtRest").map_err(|error| Error::Invalid(error.message))?;
        }

        let authorities = self.aws_secrets.authorities(spec.client_authentication.authority_arns()).await?;
        let (driver, host) = match &self.kubernetes {
            None => (driver, self.placement.host.clone()),
            Some(kubernetes) => {
                ensure!(
                    driver == Driver::Process,
                    "this manager runs clusters on Kubernetes; leave out the Docker image"
                );
                let site = Site::new(kubernetes, &meta, spec.subnets())?;
                let host = kubernetes.host(&site.name);
                (Driver::Kubernetes(site), host)
            }
        };

        let spec = Spec { image: self.broker_image(), ..spec.with_defaults() };
        let cluster = Cluster::new(meta, driver, host, spec, self.ports())?;
        Ok(Cluster { authorities, ..cluster })
    }

    /// The image of new and upgraded clusters, on Kubernetes.
    pub(super) fn broker_image(&self) -> Option<String> {
        self.kubernetes.as_ref().map(|kubernetes| kubernetes.config.broker_image.clone())
    }

    pub(super) fn create(&self, cluster: &Cluster, bucket: Option<&Bucket>) -> Result<()> {
        let meta = &cluster.meta;
        self.store.create_with(&meta.name, cluster.clone(), |dir| {
            certificates::generate(dir, meta.id(), &cluster.server_hosts(), &cluster.node_hosts())?;
            bucket.map_or(Ok(()), |bucket| bucket.store(dir))
        })
    }

    /// Chooses and checks the location for a cluster that has no tiered storage yet.
    pub(super) async fn plan_bucket(&self, meta: &Meta) -> Result<Bucket> {
        let operator = self.operator_settings()?;
        let bucket = Bucket::new(meta, &operator, &self.default_bucket_dir)?;
        ensure!(
            self.kubernetes.is_none() || bucket.directory().is_none(),
            "on Kubernetes, tiered storage needs S3; set rsm.config.url in the manager's broker.properties"
        );
        bucket.check(&operator).await.map(|()| bucket)
    }

    /// Deletes the tiered data of a cluster whose brokers have stopped.
    pub(super) async fn delete_bucket(&self, cluster: &Cluster) -> Result<()> {
        let Some(bucket) = self.load_bucket(cluster)? else { return Ok(()) };
        bucket.delete(&self.operator_settings()?).await
    }

    /// `None` unless the node is a broker that starts with tiered storage.
    pub(super) fn bucket_of(&self, cluster: &Cluster, node: &Node) -> Result<Option<Bucket>> {
        if !node.is_broker() || !cluster.goal().is_tiered() {
            return Ok(None);
        }

        let dir = self.dir(cluster);
        let missing = || Error::Failed(format!("{} has no {}; restore the file", dir.display(), bucket::FILE));
        self.load_bucket(cluster)?.ok_or_else(missing).map(Some)
    }

    /// Pins a new location before it is used, so that the cluster cannot return to the old one.
    fn load_bucket(&self, cluster: &Cluster) -> Result<Option<Bucket>> {
        let dir = self.dir(cluster);
        let Some(pinned) = Bucket::load(&dir, &cluster.meta)? else { return Ok(None) };

        let bucket = pinned.clone().relocate(&cluster.meta, &self.default_bucket_dir)?;
        if bucket != pinned {
            bucket.store(&dir)?;
        }
        Ok(Some(bucket))
    }

    /// By topic name.
    pub(crate) async fn topic_ids(&self, arn: &str) -> Result<BTreeMap<String, String>> {
        let cluster = self.store.find(arn)?;
        self.admin(&cluster).await?.topic_ids().await
    }

    pub(crate) fn is_tiered(&self, arn: &str) -> Result<bool> {
        Ok(self.store.find(arn)?.spec.is_tiered())
    }

    /// What the operator's settings declare about the data directory's volume.
    pub(crate) fn volumes(&self) -> Result<Volumes> {
        let settings = self.operator_settings()?;
        let is_encrypted =
            settings.get(Volumes::SETTING).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        Ok(Volumes { is_encrypted })
    }

    /// Checks that the specification's revision exists, and that all its brokers can start with it.
    pub(super) fn check_configuration(&self, spec: &Spec) -> Result<()> {
        self.check_public_users(spec)?;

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
            self.kubernetes.is_none() || listeners.is_empty(),
            "configuration {name} sets aws.listeners, which every broker with IAM has on Kubernetes; use a revision without it"
        );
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

    fn check_public_users(&self, spec: &Spec) -> Result<()> {
        const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";
        if self.kubernetes.is_none() || !spec.has_public_users() {
            return Ok(());
        }

        let revision = spec.configuration_info.as_ref().map(|info| self.revision(info)).transpose()?;
        let settings = Settings::parse(revision.unwrap_or_default().1.as_bytes())?;
        ensure!(
            settings.get(ALLOW_EVERYONE).and_then(parse_bool) == Some(false),
            "public access with Scram or Tls needs ACLs; add them, and apply a configuration with {ALLOW_EVERYONE}=false"
        );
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

    pub(super) fn operator_settings(&self) -> Result<Settings> {
        Settings::read_if_exists(&self.broker_file)
    }

    /// The content of [`properties::CLIENT_AUTHORITIES_FILE`], if the brokers need that file.
    pub(super) fn client_authorities(&self, cluster: &Cluster) -> Result<Option<String>> {
        let Some(others) = properties::client_authorities(cluster) else { return Ok(None) };

        let own = self.dir(cluster).join(certificates::CA);
        Ok(Some(std::fs::read_to_string(&own).at(&own)? + &others))
    }

    pub(super) fn write_admin_file(&self, cluster: &Cluster) -> Result<()> {
        let dir = self.dir(cluster);
        let file = dir.join(properties::ADMIN_FILE);
        let text = properties::admin(cluster, &dir).to_file();

        if std::fs::read_to_string(&file).is_ok_and(|stored| stored == text) {
            Ok(())
        } else {
            files::write(&file, text)
        }
    }

    pub(super) async fn admin(&self, cluster: &Cluster) -> Result<Admin> {
        Admin::connect(&properties::admin(cluster, &self.dir(cluster))).await
    }
}
