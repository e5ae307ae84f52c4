//! `millrace manager`.

use std::io::IsTerminal;
use std::path::PathBuf;

use clap::Args;
use millrace_manager::clusters::{Driver, Placement};
use millrace_manager::kubernetes;
use millrace_manager::server::{Manager, Options, fill_cache};

use super::session::ManagerOptions;
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::output::{Silent, print};
use crate::terminal::DryRun;

/// Run the control plane, which serves the APIs of Amazon MSK, MSK Connect and Managed Service for Apache Flink.
///
/// It starts brokers, Kafka Connect workers and Flink jobs on this machine or on Kubernetes, and restarts them when they
/// fail. They keep running when the manager stops. Requests must be signed with a key from the key file, and any such key
/// can run code as this user.
#[derive(Debug, Args)]
pub struct Serve {
    /// Address of the APIs; port 0 selects a free port
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:9650")]
    listen: String,
    #[command(flatten)]
    manager: ManagerOptions,
    /// Access key file in the broker's format, created if it does not exist [default: access-keys.json in the data directory]
    #[arg(long, value_name = "FILE")]
    keys: Option<PathBuf>,
    /// Also serve HTTPS, with the private key and certificate chain in this PEM file
    #[arg(long, value_name = "FILE")]
    tls_keystore: Option<PathBuf>,
    /// Append one JSON line to this file for each authentication, denial and change
    #[arg(long, value_name = "FILE")]
    audit_log: Option<PathBuf>,
    /// Address at which clients reach the brokers of new clusters
    #[arg(long, value_name = "HOST", default_value = "127.0.0.1")]
    broker_host: String,
    /// Run the brokers of new clusters in Docker containers of this image, instead of as local processes
    #[arg(long, value_name = "IMAGE")]
    docker_image: Option<String>,
    /// Run all workloads on Kubernetes, with the settings in this file. The manager's Helm chart writes it
    #[arg(long, value_name = "FILE", env = "MILLRACE_MANAGER_KUBERNETES", conflicts_with_all = ["broker_host", "docker_image"])]
    kubernetes: Option<PathBuf>,
    /// Only download and compile the jars of Kafka Connect and Flink into the cache
    #[arg(long, conflicts_with = "dry_run")]
    fetch_jars: bool,
    /// Exit once nothing is running and no command uses the manager
    #[arg(long)]
    exit_when_idle: bool,
    #[command(flatten)]
    only: DryRun,
}

impl Subcommand for Serve {
    type Output = Silent;

    const EXAMPLES: &'static [Example] = &[
        example("millrace manager --listen 127.0.0.1:9650 --data-dir ./manager --dry-run").on(Stage::Manager),
        example("millrace manager --listen 127.0.0.1:0 --data-dir ./manager --exit-when-idle").on(Stage::Manager),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Silent, Error> {
        if self.fetch_jars {
            return Ok(fill_cache().await.map(|()| Silent)?);
        }

        let kubernetes = self.kubernetes.as_deref().map(kubernetes::Config::read).transpose()?;
        let Serve { listen, keys, tls_keystore, audit_log, exit_when_idle, .. } = self;
        let driver = self.docker_image.map_or(Driver::Process, |image| Driver::Docker { image });
        let placement = Placement { driver, host: self.broker_host };
        let data_dir = self.manager.data_dir()?;
        if self.only.dry_run {
            placement.check()?;
            return print(&format!("the manager would serve {} on {listen}\n", data_dir.path().display()))
                .map(|()| Silent);
        }

        let logs = tracing_subscriber::fmt().with_writer(std::io::stderr).with_target(false);
        logs.with_ansi(std::io::stderr().is_terminal()).init();
        let scheme = if tls_keystore.is_some() { "https" } else { "http" };
        let manager = Manager::start(Options {
            listen,
            data_dir,
            keys,
            tls_keystore,
            audit_log,
            placement,
            kubernetes,
            exit_when_idle,
        })
        .await?;
        print(&format!(
            "ready: {scheme}://{}, with the access keys in {}\n",
            manager.address,
            manager.key_file.display()
        ))?;
        cx.set_interrupt_message(
            "Clusters, connectors and applications keep running, but nothing restarts them until a manager runs.",
        );
        manager.run().await?;
        Ok(Silent)
    }
}
