//! A connector's specification, in the shapes of MSK Connect's API.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::error::{Error, Result, ensure};
use crate::settings::Settings;
use crate::shape::shapes;
use crate::source::Source;

const MAX_WORKERS: usize = 10;
const MAX_MCU: u32 = 8;
pub const MAX_PLUGINS: usize = 16;

shapes! {
    /// The fields of CreateConnector that never change.
    Target {
        connector_description: Option<String>,
        kafka_cluster: KafkaCluster,
        kafka_cluster_client_authentication: ClientAuthentication,
        kafka_cluster_encryption_in_transit: EncryptionInTransit,
        kafka_connect_version: String,
        log_delivery: Option<Value>,
        network_type: Option<String>,
        service_execution_role_arn: Option<String>,
    }
    KafkaCluster {
        apache_kafka_cluster: ApacheKafkaCluster,
    }
    ApacheKafkaCluster {
        bootstrap_servers: String,
        vpc: Option<Value>,
    }
    ClientAuthentication {
        authentication_type: String,
    }
    EncryptionInTransit {
        encryption_type: String,
    }
    Capacity {
        auto_scaling: Option<Value>,
        provisioned_capacity: Option<ProvisionedCapacity>,
    }
    ProvisionedCapacity {
        /// Only the `millrace` command leaves it out, to keep the current value.
        mcu_count: Option<u32>,
        worker_count: usize,
    }
    PluginReference {
        custom_plugin: CustomPlugin,
    }
    CustomPlugin {
        custom_plugin_arn: String,
        revision: u64,
    }
    WorkerConfigurationReference {
        worker_configuration_arn: String,
        revision: u64,
    }
}

/// What an update can change.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Setup {
    pub configuration: Settings,
    pub worker_count: usize,
    pub worker: WorkerSetup,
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
    pub fn set_capacity(&mut self, capacity: Capacity) -> Result<()> {
        let Capacity { auto_scaling: None, provisioned_capacity: Some(capacity) } = capacity else {
            return Err(Error::Invalid("automatic scaling is not supported: set only ProvisionedCapacity".into()));
        };
        let workers = capacity.worker_count;
        let mcu = capacity.mcu_count.unwrap_or(self.worker.mcu_count.max(1));
        ensure!((1..=MAX_WORKERS).contains(&workers), "a connector has 1 to {MAX_WORKERS} workers, not {workers}");
        ensure!((1..=MAX_MCU).contains(&mcu), "a worker has 1 to {MAX_MCU} MCUs, not {mcu}");
        self.worker_count = workers;
        self.worker.mcu_count = mcu;
        Ok(())
    }
}
