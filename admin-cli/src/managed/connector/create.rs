//! `millrace connector create` and `update`.

use clap::Args;
use millrace_aws_client::Request;
use millrace_aws_model::connect;
use millrace_manager::connectors::JARS;
use millrace_manager::iam;
use millrace_manager::java::{self, Java, Repository};
use millrace_manager::settings::Settings;
use millrace_manager::status::{ClusterStatus, ConnectorStatus};

use super::input::SetupOptions;
use super::show::{GIVEN, tasks};
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::managed::download::{IAM_LIBRARY, download_progress};
use crate::managed::session::{Change, Changed, ManagerOptions};
use crate::output::Summary;
use crate::terminal::DryRun;

const CLUSTER: &[&str] = &[GIVEN[0]];

/// Start a connector on its own Kafka Connect workers, and wait until its tasks run.
///
/// It uses the managed cluster that --cluster names, or else the cluster of the connection options. This starts the
/// manager if it is not running. Kafka Connect is downloaded on first use, and needs Java 17 or newer.
#[derive(Debug, Args)]
pub struct Create {
    /// Connector name
    name: String,
    /// A cluster from `millrace cluster list`
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    #[command(flatten)]
    setup: SetupOptions,
    /// Download nothing, like MILLRACE_OFFLINE=1
    #[arg(long)]
    offline: bool,
    #[command(flatten)]
    manager: ManagerOptions,
    #[command(flatten)]
    only: DryRun,
}

/// How workers reach a cluster, in the terms of MSK Connect.
struct Target {
    servers: String,
    encryption: &'static str,
    authentication: &'static str,
    settings: Settings,
}

impl Subcommand for Create {
    type Output = Summary<Changed<ConnectorStatus>>;

    const EXAMPLES: &'static [Example] = &[example(
        "millrace connector create archive --cluster demo -c connector.class=FileStreamSink -c topics=orders -c file=$PWD/orders.txt",
    )
    .given(CLUSTER)
    .on(Stage::Manager)];

    async fn run(self, cx: &mut Cx) -> Result<Self::Output, Error> {
        let configuration = self.setup.configuration(Settings::default())?;
        let plugins = self.setup.plugins()?;
        // Connected first, so that a manager that is started for the look-up below stays.
        let session = self.manager.connect::<ConnectorStatus>().await?;
        let worker_settings = self.setup.worker_settings()?.unwrap_or_default();
        let mut target = match &self.cluster {
            Some(name) => managed(&self.manager.connect().await?.status(name).await?, &worker_settings)?,
            None => connected(cx, self.only.dry_run).await?,
        };
        target.settings.0.extend(worker_settings.0);

        let input = connect::CreateConnectorRequest {
            connector_name: self.name.clone(),
            connector_configuration: configuration.0,
            capacity: capacity(self.setup.workers.unwrap_or(1)),
            kafka_cluster: connect::KafkaCluster {
                apache_kafka_cluster: connect::ApacheKafkaCluster { bootstrap_servers: target.servers, vpc: None },
            },
            kafka_cluster_client_authentication: connect::KafkaClusterClientAuthentication {
                authentication_type: target.authentication.into(),
            },
            kafka_cluster_encryption_in_transit: connect::KafkaClusterEncryptionInTransit {
                encryption_type: target.encryption.into(),
            },
            kafka_connect_version: "4.3.x".into(),
            millrace_plugins: plugins,
            millrace_worker_settings: Some(target.settings.0),
            ..Default::default()
        };
        let request = |dry_run| Change { name: &self.name, request: Request::new(&input), dry_run };

        // Mistakes are reported before the download.
        let checked = session.change(cx, request(true), "created", tasks).await?;
        if self.only.dry_run {
            return Ok(checked);
        }

        fetch_connect(self.offline, target.authentication == "IAM")
            .await
            .map_err(|error| Error::failed(error.cause, error.remedy))?;
        session.change(cx, request(false), "created", tasks).await
    }
}

fn capacity(workers: u32) -> connect::Capacity {
    let provisioned = connect::ProvisionedCapacity { worker_count: workers as usize, mcu_count: None };
    connect::Capacity { provisioned_capacity: Some(provisioned), auto_scaling: None }
}

/// The SCRAM listener if the workers have a password, or else the first listener that needs no further settings.
fn managed(cluster: &ClusterStatus, worker: &Settings) -> Result<Target, Error> {
    if let Some(servers) = cluster.bootstrap_scram.clone().filter(|_| worker.get("sasl.jaas.config").is_some()) {
        let mut settings = Settings::default();
        settings.set("security.protocol", "SASL_SSL");
        settings.set("sasl.mechanism", "SCRAM-SHA-512");
        return Ok(Target { servers, encryption: "TLS", authentication: "NONE", settings });
    }

    let choices = [
        (&cluster.bootstrap_plaintext, "PLAINTEXT", "NONE"),
        (&cluster.bootstrap_iam, "TLS", "IAM"),
        (&cluster.bootstrap_tls, "TLS", "NONE"),
    ];
    let target = choices.into_iter().find_map(|(servers, encryption, authentication)| {
        Some(Target { servers: servers.clone()?, encryption, authentication, settings: Settings::default() })
    });
    let remedy = "Pass --worker-config with a file that has the user's sasl.jaas.config.";
    let mut target =
        target.ok_or_else(|| Error::usage(format!("cluster {} needs a SCRAM user", cluster.name), remedy))?;
    if (target.encryption, target.authentication) == ("TLS", "NONE") {
        target.settings.set("ssl.keystore.type", "PEM");
        target.settings.set("ssl.keystore.location", cluster.directory.join("client.pem").display());
    }
    if cluster.kubernetes.is_some() {
        target.settings = target.settings.with_inline_stores()?;
    }
    Ok(target)
}

/// The cluster of the connection options, which must be reachable.
async fn connected(cx: &mut Cx, dry_run: bool) -> Result<Target, Error> {
    if !dry_run {
        cx.cluster().await?;
    }
    let mut settings = Settings(cx.access().java_settings()?);
    if iam::is_used(&settings.0) {
        let remedy = "Name a managed cluster with --cluster, or use SCRAM or client certificates.";
        return Err(Error::usage("workers cannot use this command's IAM credentials", remedy));
    }
    let servers = settings.0.remove("bootstrap.servers").unwrap_or_default();
    let uses_tls = settings.get("security.protocol").is_some_and(|protocol| protocol.ends_with("SSL"));
    Ok(Target { servers, encryption: if uses_tls { "TLS" } else { "PLAINTEXT" }, authentication: "NONE", settings })
}

/// Fills the cache that the manager reads, with a progress bar.
async fn fetch_connect(offline: bool, uses_iam: bool) -> Result<(), java::Error> {
    Java::find().await?;
    let repository = Repository::from_env()?.offline(offline);
    for (what, lock) in [("Kafka Connect", JARS)].into_iter().chain(uses_iam.then_some((IAM_LIBRARY, iam::JARS))) {
        repository.fetch(lock, download_progress(what, &repository)).await?;
    }
    Ok(())
}

/// Change a connector's configuration, plugins or workers.
///
/// A file replaces the whole configuration, and -c changes one setting. If Kafka Connect rejects the change, the
/// connector returns to its previous settings.
#[derive(Debug, Args)]
pub struct Update {
    /// Connector name
    name: String,
    #[command(flatten)]
    setup: SetupOptions,
    #[command(flatten)]
    manager: ManagerOptions,
    #[command(flatten)]
    only: DryRun,
}

impl Subcommand for Update {
    type Output = Summary<Changed<ConnectorStatus>>;

    const EXAMPLES: &'static [Example] =
        &[example("millrace connector update archive -c tasks.max=2 --workers 2").given(GIVEN).on(Stage::Manager)];

    async fn run(self, cx: &mut Cx) -> Result<Self::Output, Error> {
        let session = self.manager.connect::<ConnectorStatus>().await?;
        let connector = session.status(&self.name).await?;
        let input = connect::UpdateConnectorRequest {
            connector_configuration: Some(self.setup.configuration(Settings(connector.configuration))?.0),
            capacity: self.setup.workers.map(capacity),
            millrace_plugins: self.setup.plugins()?,
            millrace_worker_settings: self.setup.worker_settings()?.map(|settings| settings.0),
            ..Default::default()
        };

        let request = Request::new(&input).label(&connector.arn).query("currentVersion", &connector.version);
        let change = Change { name: &self.name, request, dry_run: self.only.dry_run };
        session.change(cx, change, "updated", tasks).await
    }
}
