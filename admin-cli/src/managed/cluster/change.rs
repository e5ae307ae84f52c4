//! `millrace cluster create`, `scale` and `delete`.

use clap::{Args, ValueEnum};
use millrace_manager::client::{Method, encode};
use millrace_manager::status::ClusterStatus;
use serde_json::json;

use super::show::{GIVEN, listeners};
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::managed::session::{Change, Changed, ManagerOptions, Session};
use crate::output::Summary;
use crate::terminal::{Destructive, DryRun};

/// Create a cluster on this machine, and wait until it is active.
///
/// This starts the manager if it is not running. The manager restarts brokers that fail.
#[derive(Debug, Args)]
pub struct Create {
    /// Cluster name
    name: String,
    /// Number of brokers, a multiple of the number of racks
    #[arg(long, short = 'n', value_name = "COUNT", default_value_t = 3)]
    broker_count: u32,
    /// Racks to spread the brokers over
    #[arg(long, value_name = "NAMES", value_delimiter = ',', default_value = "local")]
    racks: Vec<String>,
    /// An instance type of Amazon MSK, which sets each broker's memory limit
    #[arg(long, value_name = "TYPE", default_value = "kafka.t3.small")]
    instance_type: String,
    /// Most disk space that each broker may use
    #[arg(long, value_name = "GIB", default_value_t = 1000)]
    volume_size: u32,
    /// Listeners for clients
    #[arg(long, value_name = "KINDS", value_delimiter = ',', value_enum, default_value = "plaintext")]
    listeners: Vec<Listener>,
    /// Run the brokers in Docker containers of this image
    #[arg(long, value_name = "IMAGE")]
    docker_image: Option<String>,
    #[command(flatten)]
    manager: ManagerOptions,
    #[command(flatten)]
    only: DryRun,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Listener {
    /// No encryption and no authentication
    Plaintext,
    /// TLS without authentication
    Tls,
    /// TLS with client certificates
    Mtls,
    /// TLS with SCRAM-SHA-512
    Scram,
    /// TLS with the manager's access keys
    Iam,
}

impl Subcommand for Create {
    type Output = Summary<Changed<ClusterStatus>>;

    const EXAMPLES: &'static [Example] = &[
        example("millrace cluster create demo").on(Stage::Manager),
        example("millrace cluster create demo --broker-count 6 --racks a,b,c --listeners scram,iam --dry-run")
            .on(Stage::Manager),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Self::Output, Error> {
        let has = |listener| self.listeners.contains(&listener);
        let enabled = |listener| json!({"enabled": has(listener)});
        let client_broker =
            match (has(Listener::Plaintext), self.listeners.iter().any(|kind| *kind != Listener::Plaintext)) {
                (true, true) => "TLS_PLAINTEXT",
                (true, false) => "PLAINTEXT",
                (false, _) => "TLS",
            };

        let body = json!({
            "clusterName": self.name,
            "kafkaVersion": "4.3.x",
            "numberOfBrokerNodes": self.broker_count,
            "brokerNodeGroupInfo": {
                "clientSubnets": self.racks,
                "instanceType": self.instance_type,
                "storageInfo": {"ebsStorageInfo": {"volumeSize": self.volume_size}},
            },
            "clientAuthentication": {
                "sasl": {"scram": enabled(Listener::Scram), "iam": enabled(Listener::Iam)},
                "tls": enabled(Listener::Mtls),
                "unauthenticated": {"enabled": has(Listener::Plaintext) || has(Listener::Tls)},
            },
            "encryptionInfo": {"encryptionInTransit": {"clientBroker": client_broker}},
        });

        let image = self.docker_image.map(|image| format!("?dockerImage={}", encode(&image))).unwrap_or_default();
        let path = format!("/v1/clusters{image}");
        let dry_run = self.only.dry_run;
        let change = Change { name: &self.name, method: Method::POST, path, body, dry_run };
        self.manager.connect().await?.change(cx, change, "created", |cluster| format!(": {}", listeners(cluster))).await
    }
}

/// Add or remove brokers of a managed cluster.
///
/// Brokers are drained before they are removed. New brokers get existing partitions only with `millrace rebalance apply`.
#[derive(Debug, Args)]
pub struct Scale {
    /// Cluster name
    name: String,
    /// New number of brokers
    count: u32,
    #[command(flatten)]
    manager: ManagerOptions,
    #[command(flatten)]
    only: DryRun,
}

impl Subcommand for Scale {
    type Output = Summary<Changed<ClusterStatus>>;

    const EXAMPLES: &'static [Example] = &[example("millrace cluster scale demo 4").given(GIVEN).on(Stage::Manager)];

    async fn run(self, cx: &mut Cx) -> Result<Self::Output, Error> {
        let session = self.manager.connect::<ClusterStatus>().await?;
        let cluster = session.status(&self.name).await?;
        let path = format!("{}/nodes/count", Session::path(&cluster));
        let body = json!({"currentVersion": cluster.version, "targetNumberOfBrokerNodes": self.count});
        let change = Change { name: &self.name, method: Method::PUT, path, body, dry_run: self.only.dry_run };
        session.change(cx, change, &format!("scaled to {} broker(s)", self.count), |_| String::new()).await
    }
}

/// Stop a managed cluster and delete all its data.
#[derive(Debug, Args)]
pub struct Delete {
    /// Cluster name
    name: String,
    #[command(flatten)]
    manager: ManagerOptions,
    #[command(flatten)]
    guard: Destructive,
}

impl Subcommand for Delete {
    type Output = Summary<Changed<ClusterStatus>>;

    const EXAMPLES: &'static [Example] =
        &[example("millrace cluster delete demo --yes").given(GIVEN).on(Stage::Manager)];

    async fn run(self, cx: &mut Cx) -> Result<Self::Output, Error> {
        let loss = format!("Cluster {} will be deleted with all its topics and records.", self.name);
        self.manager.connect().await?.delete(cx, &self.name, self.guard, &loss).await
    }
}
