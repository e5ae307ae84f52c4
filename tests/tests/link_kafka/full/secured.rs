//! A source with SASL_SSL, SCRAM and ACLs, where the link's user can only read.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use millrace_tests::certs::Authority;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Dir, Peer, free_port, kafka_tool, require};

use crate::applications::process::run;
use crate::link_kafka::TIMEOUT;
use crate::link_kafka::clusters::{Clusters, Release};
use crate::link_kafka::link::{Link, command, printed};
use crate::link_kafka::writer::Writer;

on_releases!(a_jks_store_works_and_acls_and_quotas_follow: v4_3 = V4_3);
on_releases!(a_pkcs12_store_works_and_acls_and_quotas_follow: v3_9 = V3_9);

pub const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";
const PASSWORD: &str = "hush-4711";
const ACL_TOOL: &str = "org.apache.kafka.tools.AclCommand";
const CONFIG_TOOL: &str = "org.apache.kafka.tools.ConfigCommand";
const ACLS: [&str; 3] = [
    "--allow-principal User:link --operation Read --operation DescribeConfigs --topic * --group *",
    "--allow-principal User:link --operation Describe --operation DescribeConfigs --cluster",
    "--deny-principal User:mallory --deny-host 10.0.0.7 --operation Write --topic ord --resource-pattern-type prefixed",
];

fn a_jks_store_works_and_acls_and_quotas_follow(release: Release) -> Result<()> {
    acls_and_quotas_follow(release, "JKS")
}

fn a_pkcs12_store_works_and_acls_and_quotas_follow(release: Release) -> Result<()> {
    acls_and_quotas_follow(release, "PKCS12")
}

/// Plaintext clients are super users.
pub fn with_authorizer(plan: Plan) -> Plan {
    plan.set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("super.users", "User:ANONYMOUS")
}

/// Starts Kafka with a further listener at `address`.
fn start_kafka(release: Release, authority: &Authority, dir: &Path, address: &str) -> Result<Cluster> {
    let key_store = dir.join("broker.p12").display().to_string();
    let export = ["pkcs12", "-export", "-in", &authority.issue("broker"), "-passout", "pass:changeit", "-out"];
    run(require::command("openssl").args(export).arg(&key_store))?;

    let plan = with_authorizer(release.plan(1)?.0)
        .set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL")
        .set("sasl.enabled.mechanisms", "SCRAM-SHA-512")
        .set("listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config", &format!("{SCRAM};"))
        .set("ssl.keystore.type", "PKCS12")
        .set("ssl.keystore.location", &key_store)
        .set("ssl.keystore.password", "changeit");
    let mut kafka = plan.prepare()?;
    let spec = kafka.spec(1).clone();
    let listeners = format!("{},SASL_SSL://{address}", spec.setting("listeners").unwrap_or_default());
    let user = format!("SCRAM-SHA-512=[name=link,password={PASSWORD}]");
    *kafka.spec_mut(1)? = spec.set("listeners", &listeners).initial_user(&user);

    kafka.start_node(1)?;
    Ok(kafka)
}

/// Writes a trust store and a properties file into `dir`, and returns the file's path.
fn client_properties(dir: &Path, authority: &Authority, store_type: &str, password: &str) -> Result<String> {
    let store = dir.join("truststore");
    let mut keytool = require::command("keytool");
    keytool.args(["-importcert", "-noprompt", "-storetype", store_type, "-storepass", "trust-1"]);
    run(keytool.args(["-file", &authority.file, "-keystore"]).arg(&store))?;

    let file = dir.join("client.properties");
    let lines = format!(
        "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n\
         sasl.jaas.config={SCRAM} username=\"link\" password=\"{password}\";\n\
         ssl.truststore.type={store_type}\nssl.truststore.location={}\nssl.truststore.password=trust-1\n",
        store.display()
    );
    fs::write(&file, lines)?;
    Ok(file.display().to_string())
}

/// Runs one of Kafka's tools, and returns the sorted lines of its output, because the order of entries varies.
fn tool(cluster: &Cluster, class: &str, args: &str) -> Result<Vec<String>> {
    let line = format!("--bootstrap-server {} {args}", cluster.bootstrap());
    let output = kafka_tool(&[], class, &Vec::from_iter(line.split(' ')))?;
    let mut lines = Vec::from_iter(output.lines().map(str::to_owned));
    lines.sort();
    Ok(lines)
}

/// Waits until a tool prints the same for both clusters, including `part`.
fn wait_for_listing(clusters: &mut Clusters, class: &str, args: &str, part: &str) -> Result<()> {
    let source = tool(&clusters.kafka, class, args)?;
    ensure!(source.iter().any(|line| line.contains(part)), "no {part} in {source:#?}");

    let mut copy = Vec::new();
    let waited = clusters.millrace.wait(args, TIMEOUT, |millrace| {
        copy = tool(millrace, class, args)?;
        Ok((copy == source).then_some(()))
    });
    waited.map_err(|error| error.context(format!("Kafka has {source:#?}, and Millrace {copy:#?}")))
}

fn acls_and_quotas_follow(release: Release, store_type: &str) -> Result<()> {
    let dir = Dir::temp()?;
    let authority = Authority::new(dir.path(), "authority");
    let source = format!("localhost:{}", free_port()?);
    let kafka = start_kafka(release, &authority, dir.path(), &source)?;
    let millrace = Cluster::start(&with_authorizer(Plan::combined(Peer::Millrace, 1)))?;
    let mut clusters = Clusters::of(kafka, millrace);

    for acl in ACLS {
        tool(&clusters.kafka, ACL_TOOL, &format!("--add {acl}"))?;
    }
    tool(
        &clusters.kafka,
        CONFIG_TOOL,
        "--alter --entity-type clients --entity-name etl --add-config producer_byte_rate=4096",
    )?;
    clusters.kafka.create_topic("orders", 1, 1, &[])?;
    let writer = Writer::idempotent(&clusters.kafka)?;
    writer.write("orders", 0, 0..10)?;

    let wrong_dir = Dir::temp()?;
    let wrong = client_properties(wrong_dir.path(), &authority, store_type, "wrong")?;
    let refused = command(&clusters.millrace.bootstrap(), &["check", "--source", &source, "--source-config", &wrong])?;
    let message = printed(&refused);
    assert!(!refused.status.success() && message.to_lowercase().contains("authentication"), "{message}");

    let client_dir = Dir::temp()?;
    let config = client_properties(client_dir.path(), &authority, store_type, PASSWORD)?;
    let link = Link::create(&clusters.millrace, &source, &["--source-config", &config, "--acls", "--quotas"])?;
    assert_eq!(clusters.wait_for_copy("orders")?.len(), 10);

    // Rights to administer the source do not follow.
    let matching = "--list --topic orders --group billing --resource-pattern-type match";
    wait_for_listing(&mut clusters, ACL_TOOL, matching, "User:mallory")?;
    assert!(!tool(&clusters.millrace, ACL_TOOL, "--list")?.concat().contains("resourceType=CLUSTER"));
    wait_for_listing(&mut clusters, CONFIG_TOOL, "--describe --entity-type clients", "producer_byte_rate=4096")?;

    // The cluster has stored the credentials and the trust store, and does not show them.
    drop(client_dir);
    assert!(!clusters.millrace.log_texts().contains(PASSWORD));
    clusters.millrace.kill9(1)?;
    clusters.millrace.start_node(1)?;
    writer.write("orders", 0, 10..20)?;
    assert_eq!(clusters.wait_for_copy("orders")?.len(), 20);
    assert!(!link.status()?.to_string().contains(PASSWORD));

    link.run(&["verify"])?;
    link.promote()?;
    clusters.finish()
}
