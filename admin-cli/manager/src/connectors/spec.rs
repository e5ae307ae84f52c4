//! A connector's stored specification. A `Value` is a member that accepts any JSON, and is kept as it was sent.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::error::{Result, ensure};
use crate::settings::Settings;
use crate::source::Source;

const MAX_WORKERS: usize = 10;
const MAX_MCU: u32 = 8;
pub const MAX_PLUGINS: usize = 16;

/// The fields of CreateConnector that never change.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Target {
    pub connector_description: Option<String>,
    pub kafka_cluster: KafkaCluster,
    pub kafka_cluster_client_authentication: ClientAuthentication,
    pub kafka_cluster_encryption_in_transit: EncryptionInTransit,
    pub kafka_connect_version: String,
    pub log_delivery: Option<Value>,
    pub network_type: Option<String>,
    pub service_execution_role_arn: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KafkaCluster {
    pub apache_kafka_cluster: ApacheKafkaCluster,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ApacheKafkaCluster {
    pub bootstrap_servers: String,
    pub vpc: Option<Value>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClientAuthentication {
    pub authentication_type: String,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EncryptionInTransit {
    pub encryption_type: String,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PluginReference {
    pub custom_plugin: CustomPlugin,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CustomPlugin {
    pub custom_plugin_arn: String,
    pub revision: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WorkerConfigurationReference {
    pub worker_configuration_arn: String,
    pub revision: u64,
}

/// What an update can change.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Setup {
    pub configuration: Settings,
    pub worker_count: usize,
    pub worker: WorkerSetup,
    /// With it, `worker_count` is the minimum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_scaling: Option<AutoScaling>,
}

/// Only descriptive. All workers share the machine's CPUs, so another one would add none.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct AutoScaling {
    pub max_workers: usize,
    pub max_tasks: Option<i64>,
    pub scale_in_cpu_percent: i64,
    pub scale_out_cpu_percent: i64,
}

/// What a worker must restart to change.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct WorkerSetup {
    pub mcu_count: u32,
    pub plugins: Vec<PluginReference>,
    pub configuration: Option<WorkerConfigurationReference>,
    /// Plugins that belong to this connector alone, each with the name of its directory.
    pub own_plugins: Vec<(String, Source)>,
    /// From [`WorkerSetup::configuration`], or from the `millrace` command.
    pub settings: Settings,
}

impl Target {
    pub fn bootstrap_servers(&self) -> &str {
        &self.kafka_cluster.apache_kafka_cluster.bootstrap_servers
    }

    pub fn uses_iam(&self) -> bool {
        self.kafka_cluster_client_authentication.authentication_type == "IAM"
    }

    pub fn uses_tls(&self) -> bool {
        self.kafka_cluster_encryption_in_transit.encryption_type == "TLS"
    }

    pub fn check(&self) -> Result<()> {
        let is_address = |server: &str| {
            server.trim().rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
        };
        ensure!(self.bootstrap_servers().split(',').all(is_address), "BootstrapServers must be a list of host:port");
        let is_none = self.kafka_cluster_client_authentication.authentication_type == "NONE";
        ensure!(is_none || self.uses_iam(), "AuthenticationType must be NONE or IAM");
        let is_plaintext = self.kafka_cluster_encryption_in_transit.encryption_type == "PLAINTEXT";
        ensure!(is_plaintext || self.uses_tls(), "EncryptionType must be PLAINTEXT or TLS");
        ensure!(self.uses_tls() || !self.uses_iam(), "IAM authentication needs the EncryptionType TLS");
        Ok(())
    }
}

impl Setup {
    /// Without `mcu_count`, the current value stays.
    pub fn set_capacity(&mut self, workers: usize, mcu_count: Option<u32>) -> Result<()> {
        let mcu = mcu_count.unwrap_or(self.worker.mcu_count.max(1));
        ensure!((1..=MAX_WORKERS).contains(&workers), "a connector has 1 to {MAX_WORKERS} workers, not {workers}");
        ensure!((1..=MAX_MCU).contains(&mcu), "a worker has 1 to {MAX_MCU} MCUs, not {mcu}");
        self.worker_count = workers;
        self.worker.mcu_count = mcu;
        Ok(())
    }
}
