//! What the manager reports to the `millrace` command. The command prints these as JSON, so fields are only ever added.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ClusterStatus {
    pub name: String,
    pub arn: String,
    pub version: String,
    /// MSK's `ClusterState`.
    pub state: String,
    /// What it waits for, or why it failed.
    pub detail: Option<String>,
    pub last_operation_error: Option<String>,
    pub instance_type: String,
    pub volume_gib: u64,
    /// Null for local processes.
    pub docker_image: Option<String>,
    /// Holds its certificates, `admin.properties` and brokers.
    pub directory: PathBuf,
    pub bootstrap_plaintext: Option<String>,
    pub bootstrap_tls: Option<String>,
    pub bootstrap_scram: Option<String>,
    pub bootstrap_iam: Option<String>,
    pub brokers: Vec<BrokerStatus>,
    /// The third controller of a cluster that was created with two brokers.
    pub dedicated_controller: Option<BrokerStatus>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kubernetes: Option<KubernetesStatus>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct KubernetesStatus {
    /// The label `app.kubernetes.io/instance` of its objects, which also begins their names.
    pub instance: String,
    pub image: Option<String>,
    /// Serves Kinesis and the other AWS APIs. Null without IAM.
    pub aws_endpoint: Option<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct BrokerStatus {
    pub id: i32,
    pub rack: String,
    /// Null while it is down. With Docker, the pid of `docker run`.
    pub pid: Option<u32>,
    /// Only on Kubernetes, where there is no pid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    /// Serves its health checks and metrics.
    pub http_address: String,
    /// The cause of its last unexpected exit.
    pub last_exit: Option<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ConnectorStatus {
    pub name: String,
    pub arn: String,
    pub version: String,
    /// MSK Connect's `ConnectorState`.
    pub state: String,
    /// What it waits for, or why it failed.
    pub detail: Option<String>,
    pub last_operation_error: Option<String>,
    pub bootstrap_servers: String,
    /// With secrets masked.
    pub configuration: BTreeMap<String, String>,
    pub workers: Vec<WorkerStatus>,
    pub tasks: Vec<TaskStatus>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct WorkerStatus {
    /// From 1.
    pub id: usize,
    /// Null while it is down.
    pub pid: Option<u32>,
    /// Only on Kubernetes, where there is no pid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    /// The cause of its last unexpected exit.
    pub last_exit: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskStatus {
    /// Null for the connector's own instance.
    pub id: Option<u32>,
    /// Kafka Connect's state: RUNNING, PAUSED, FAILED, RESTARTING or UNASSIGNED.
    pub state: String,
    /// Null if its worker was removed.
    pub worker: Option<usize>,
    /// The exceptions of a failure, without stack frames.
    pub cause: Option<String>,
}
