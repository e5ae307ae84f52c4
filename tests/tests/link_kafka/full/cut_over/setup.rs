//! Two clusters of three nodes. The link and the applications use TLS, SCRAM and ACLs. The administrator uses the
//! plaintext listeners, as a super user.

use std::fs;
use std::path::Path;

use anyhow::Result;
use millrace_tests::certs::Authority;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Peer, free_port};

use super::applications::ALL;
use super::state::wait_for_acl_count;
use super::{PARTITIONS, TOPICS};
use crate::link_kafka::TIMEOUT;
use crate::link_kafka::clusters::Release;
use crate::link_kafka::full::admin::administer;
use crate::link_kafka::full::secured::{SCRAM, with_authorizer};

/// Of every user.
pub const PASSWORD: &str = "hush-4711";
/// Each line creates one ACL.
pub const ACLS: [&str; 16] = [
    "link read topic *",
    "link describe_configs topic *",
    "link describe group *",
    "link describe_configs group *",
    "link describe cluster",
    "link describe_configs cluster",
    "shop create cluster",
    "shop write topic orders",
    "packer read topic orders",
    "packer read group packer",
    "packer write topic parcels",
    "packer write transactional_id packer- --prefixed",
    "billing read topic orders",
    "billing read group billing",
    "audit read topic par --prefixed",
    "audit read group audit",
];

/// Returns the cluster and the addresses of its SASL_SSL listeners.
fn start(plan: Plan, authority: &Authority, users: &[&str]) -> Result<(Cluster, String)> {
    let key_store = authority.issue(plan.peer.name());
    let mut cluster = with_authorizer(plan)
        .stable_controller()
        .set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL")
        .set("sasl.enabled.mechanisms", "SCRAM-SHA-512")
        .set("listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config", &format!("{SCRAM};"))
        .set("ssl.keystore.type", "PEM")
        .set("ssl.keystore.location", &key_store)
        .prepare()?;

    let mut addresses = Vec::new();
    for id in cluster.ids() {
        let address = format!("127.0.0.1:{}", free_port()?);
        let mut spec = cluster.spec(id).clone();
        for user in users {
            spec = spec.initial_user(&format!("SCRAM-SHA-512=[name={user},password={PASSWORD}]"));
        }
        let listeners = format!("{},SASL_SSL://{address}", spec.setting("listeners").unwrap_or_default());
        *cluster.spec_mut(id)? = spec.set("listeners", &listeners);

        cluster.spawn(id)?;
        addresses.push(address);
    }

    cluster.wait_formed(TIMEOUT)?;
    Ok((cluster, addresses.join(",")))
}

/// Kafka has the topics, users, ACLs and a quota.
pub fn start_kafka(release: Release, authority: &Authority) -> Result<(Cluster, String)> {
    let (mut kafka, addresses) = start(release.plan(3)?.0, authority, &[&ALL[..], &["link"]].concat())?;
    for topic in TOPICS {
        kafka.create_topic(topic, PARTITIONS, 3, &[])?;
    }
    administer(&kafka, "quota set producer_byte_rate=1000000 --user shop")?;
    for acl in ACLS {
        administer(&kafka, &format!("acl add {acl} --yes"))?;
    }

    wait_for_acl_count(&kafka, ACLS.len())?;
    Ok((kafka, addresses))
}

/// Millrace starts without users and ACLs.
pub fn start_millrace(authority: &Authority) -> Result<(Cluster, String)> {
    start(Plan::combined(Peer::Millrace, 3), authority, &[])
}

/// Writes the file for `--source-config`, and returns its path.
pub fn source_config(dir: &Path, authority: &Authority) -> Result<String> {
    let file = dir.join("client.properties");
    let lines = format!(
        "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n\
         sasl.jaas.config={SCRAM} username=\"link\" password=\"{PASSWORD}\";\n\
         ssl.truststore.type=PEM\nssl.truststore.location={}\n",
        authority.file
    );
    fs::write(&file, lines)?;
    Ok(file.display().to_string())
}
