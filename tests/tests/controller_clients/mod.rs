//! Kafka's admin clients on the controller listener (KIP-919).

mod requests;
mod security;
mod tools;

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use millrace_tests::cluster::Cluster;
use millrace_tests::harness::kafka_tool;
use millrace_tests::raw::Conn;

const TIMEOUT: Duration = Duration::from_secs(90);
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const CONTROLLER_ENDPOINTS: i8 = 2;

fn address(cluster: &Cluster, id: i32) -> SocketAddr {
    SocketAddr::new(cluster.spec(id).host, cluster.spec(id).controller_port)
}

fn connect(cluster: &Cluster, id: i32) -> Result<Conn> {
    Conn::connect(address(cluster, id))
}

/// The request with which an admin client starts.
fn discover(conn: &mut Conn) -> Result<DescribeClusterResponse> {
    conn.request(1, &DescribeClusterRequest::default().with_endpoint_type(CONTROLLER_ENDPOINTS))
}

/// Starts a controller, and waits until its listener accepts connections.
fn start_controller(cluster: &mut Cluster, id: i32) -> Result<()> {
    cluster.spawn(id)?;
    cluster.wait("the controller listener", TIMEOUT, |cluster| Ok(connect(cluster, id).ok().map(drop)))
}

/// Runs a command line such as `kafka-features.sh describe`. `{}` stands for the `--bootstrap-controller` option.
fn tool(controller: SocketAddr, line: &str) -> Result<String> {
    let line = line.replace("{}", &format!("--bootstrap-controller {controller}"));
    let words: Vec<&str> = line.split(' ').collect();
    let class = match words[0] {
        "kafka-acls.sh" => "org.apache.kafka.tools.AclCommand",
        "kafka-cluster.sh" => "org.apache.kafka.tools.ClusterTool",
        "kafka-configs.sh" => "org.apache.kafka.tools.ConfigCommand",
        "kafka-features.sh" => "org.apache.kafka.tools.FeatureCommand",
        "kafka-metadata-quorum.sh" => "org.apache.kafka.tools.MetadataQuorumCommand",
        "kafka-reassign-partitions.sh" => "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
        other => anyhow::bail!("unknown tool {other}"),
    };
    kafka_tool(&[], class, &words[1..])
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "no `{part}` in:\n{text}");
}
