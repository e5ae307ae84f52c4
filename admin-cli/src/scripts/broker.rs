//! `kafka-broker-api-versions.sh` and `kafka-metadata-quorum.sh`, which health checks call.

use clap::{Parser, Subcommand};

use super::{ConnectionArgs, Line, Script, words};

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
