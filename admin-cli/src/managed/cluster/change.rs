//! `millrace cluster create`, `scale` and `delete`.

use clap::{Args, ValueEnum};
use millrace_aws_client::Request;
use millrace_aws_model::msk::{self, ClientBroker};
use millrace_manager::status::ClusterStatus;

use super::show::{GIVEN, listeners};
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::managed::session::{Change, Changed, ManagerOptions};
use crate::output::Summary;
use crate::terminal::{Destructive, DryRun};

/// Create a managed cluster, and wait until it is active.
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
    /// Give the cluster tiered storage
    #[arg(long)]
    tiered: bool,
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
        let enabled = |listener| Some(msk::Switch { enabled: has(listener) });
        let client_broker =
            match (has(Listener::Plaintext), self.listeners.iter().any(|kind| *kind != Listener::Plaintext)) {
                (true, true) => ClientBroker::TlsPlaintext,
                (true, false) => ClientBroker::Plaintext,
                (false, _) => ClientBroker::Tls,
            };

        let volume = msk::EbsStorageInfo { volume_size: Some(self.volume_size.into()), provisioned_throughput: None };
        let mut request = Request::new(&msk::CreateClusterRequest {
            cluster_name: self.name.clone(),
            kafka_version: "4.3.x".into(),
            number_of_broker_nodes: self.broker_count as usize,
            broker_node_group_info: msk::BrokerNodeGroupInfo {
                client_subnets: self.racks,
                instance_type: self.instance_type,
                storage_info: msk::StorageInfo { ebs_storage_info: volume },
                ..Default::default()
            },
            client_authentication: Some(msk::ClientAuthentication {
                sasl: Some(msk::Sasl { scram: enabled(Listener::Scram), iam: enabled(Listener::Iam) }),
                tls: Some(msk::Tls { enabled: Some(has(Listener::Mtls)), certificate_authority_arn_list: None }),
                unauthenticated: Some(msk::Switch { enabled: has(Listener::Plaintext) || has(Listener::Tls) }),
            }),
            encryption_info: msk::EncryptionInfo {
                encryption_in_transit: msk::EncryptionInTransit {
                    client_broker: Some(client_broker),
                    in_cluster: None,
                },
                encryption_at_rest: None,
            },
            storage_mode: self.tiered.then(|| "TIERED".to_owned()),
            ..Default::default()
        });
        if let Some(image) = &self.docker_image {
            request = request.query("dockerImage", image);
        }

        let change = Change { name: &self.name, request, dry_run: self.only.dry_run };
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

        let input = msk::UpdateBrokerCountRequest {
            current_version: cluster.version,
            target_number_of_broker_nodes: self.count as usize,
        };
        let request = Request::new(&input).label(&cluster.arn);
        let change = Change { name: &self.name, request, dry_run: self.only.dry_run };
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
