//! `kafka-broker-api-versions.sh`, `kafka-cluster.sh` and `kafka-metadata-quorum.sh`, which health checks call.

use clap::{Parser, Subcommand};

use super::{ConnectionArgs, Line, Script, option, words};

/// Show the APIs that the broker supports.
#[derive(Debug, Parser)]
pub struct ApiVersions {
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl Script for ApiVersions {
    fn lines(self) -> Result<Vec<Line>, String> {
        Ok(vec![self.connection.to(words("api-versions"))])
    }
}

/// Show the cluster ID.
#[derive(Debug, Parser)]
pub enum Cluster {
    /// Show the cluster ID.
    ClusterId {
        /// Comma-separated bootstrap brokers, host:port
        #[arg(long, short)]
        bootstrap_server: Option<String>,
        /// Kafka client properties file
        #[arg(long, short, value_name = "FILE", alias = "config")]
        command_config: Option<String>,
    },
}

impl Script for Cluster {
    fn lines(self) -> Result<Vec<Line>, String> {
        let Cluster::ClusterId { bootstrap_server, command_config } = self;
        let connection = [option("--bootstrap-server", bootstrap_server), option("--command-config", command_config)];
        Ok(vec![[words("cluster describe -o name"), connection.concat()].concat()])
    }
}

/// Show the controllers.
#[derive(Debug, Parser)]
pub struct Quorum {
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show the controllers and their replication lag.
    Describe {
        #[arg(long)]
        status: bool,
        #[arg(long, conflicts_with = "status")]
        replication: bool,
    },
}

impl Script for Quorum {
    fn lines(self) -> Result<Vec<Line>, String> {
        // One table covers both.
        let Action::Describe { status: _, replication: _ } = self.action;
        Ok(vec![self.connection.to(words("cluster controllers"))])
    }
}
