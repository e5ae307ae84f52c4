//! The files in the directory of a managed cluster.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use millrace_tests::harness::{kafka_jars, require};
use serde_json::Value;

use super::clients::{create_topic, run, verify};
use crate::manager::fixture::Machine;

struct Cluster {
    dir: PathBuf,
    /// The listener that requires client certificates.
    servers: String,
}

fn create_cluster(machine: &Machine) -> Result<Cluster> {
    run(machine.command("millrace")?.args(["cluster", "create", "safe", "--broker-count=1", "--listeners=mtls"]))?;

    let listed = run(machine.command("millrace")?.args(["cluster", "list", "-o", "json"]))?;
    let clusters: Value = serde_json::from_str(&listed)?;
    Ok(Cluster {
        dir: clusters[0]["directory"].as_str().context("no directory")?.into(),
        servers: clusters[0]["bootstrap_tls"].as_str().context("no TLS listener")?.into(),
    })
}

#[test]
fn tls_libraries_accept_the_certificates() -> Result<()> {
    let machine = Machine::isolated()?;
    let Cluster { dir, servers } = create_cluster(&machine)?;

    let (host, _) = servers.rsplit_once(':').context("no port")?;
    verify(&dir.join("ca.pem"), &dir.join("server.pem"), &[host, "localhost"])?;
    verify(&dir.join("node-ca.pem"), &dir.join("node.pem"), &["127.0.0.1"])?;

    // A client's certificate has no host name.
    let args = ["verify", "-x509_strict", "-purpose", "sslclient", "-CAfile", "ca.pem", "client.pem"];
    run(require::command("openssl").args(args).current_dir(dir)).map(drop)
}

#[test]
fn java_connects_as_admin_and_as_client() -> Result<()> {
    kafka_jars()?;
    let machine = Machine::isolated()?;
    let Cluster { dir, servers } = create_cluster(&machine)?;

    let admin = dir.join("admin.properties");
    let text = fs::read_to_string(&admin)?;
    let internal = text.lines().find_map(|line| line.strip_prefix("bootstrap.servers=")).context("no servers")?;
    create_topic(internal, &admin, "by-admin")?;

    let client = machine.home().join("client.properties");
    let settings = text.replace(internal, &servers).replace("node-ca.pem", "ca.pem").replace("node.pem", "client.pem");
    fs::write(&client, settings)?;
    create_topic(&servers, &client, "by-client")
}
