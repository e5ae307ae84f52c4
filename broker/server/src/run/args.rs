//! Command-line arguments.

use std::path::PathBuf;

use clap::Parser;
use millrace_admin::program_version;

/// A Kafka-protocol broker.
///
/// Without arguments it runs a single node that listens on localhost:9092, stores its data in ./millrace-data and
/// prints its address when it is ready. Settings use Kafka's names. In rising order of precedence, they come from the
/// properties file, KAFKA_... environment variables (KAFKA_LOG_DIRS sets log.dirs) and --override.
#[derive(Debug, Clone, Parser)]
#[command(name = "millrace-broker", version = program_version::get(), about, max_term_width = 100)]
#[command(after_help = "Examples:\n  \
    millrace-broker\n  \
    millrace-broker server.properties --override log.dirs=/data/a,/data/b\n  \
    millrace-broker --override listeners=PLAINTEXT://0.0.0.0:9092\n  \
    KAFKA_NUM_PARTITIONS=6 millrace-broker --print-config\n\n\
   On SIGTERM or Ctrl-C it completes in-flight requests, flushes and exits.")]
pub struct Args {
    /// Configuration file in the format of Kafka's server.properties
    #[arg(value_name = "SERVER.PROPERTIES")]
    pub file: Option<PathBuf>,

    /// Override one setting; repeatable
    #[arg(long = "override", value_name = "KEY=VALUE")]
    pub overrides: Vec<String>,

    /// Cluster id for formatting new data directories [default: random]
    #[arg(long, value_name = "ID", env = "CLUSTER_ID")]
    pub cluster_id: Option<String>,

    /// Initial SCRAM user of a new cluster, as in kafka-storage.sh: 'SCRAM-SHA-512=[name=admin,password=...]'.
    /// Repeatable; pass it to every controller. @FILE reads the value from a file
    #[arg(long, value_name = "MECHANISM=[USER]")]
    pub add_scram: Vec<String>,

    /// Print every setting with its effective value and source, then exit
    #[arg(long)]
    pub print_config: bool,

    /// Print which settings are applied, translated, ignored or refused, then exit; with status 1 if one is refused
    #[arg(long, conflicts_with = "print_config")]
    pub check_config: bool,

    /// Read the variables and files of Kafka's container images, and apply the image's defaults to unset settings
    #[arg(long, hide = true)]
    pub container: bool,

    /// Run a request from `millrace storage`, which cannot read RocksDB itself
    #[arg(long, hide = true, value_name = "JSON")]
    pub storage_tool: Option<String>,

    /// Evaluate a delivery stream's jq query for the parent process
    #[arg(long, hide = true)]
    pub query_worker: bool,

    /// Encode a record of the console for the parent process
    #[arg(long, hide = true)]
    pub encoding_worker: bool,
}
