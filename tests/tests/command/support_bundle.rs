//! `millrace cluster support-bundle` keeps secrets out, and works on a broken cluster.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use kafka_protocol::messages::CreateDelegationTokenRequest;
use millrace_tests::certs::Authority;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Broker, Peer, Spec, free_port};
use millrace_tests::raw::Conn;
use millrace_tests::raw::aws::AwsPort;
use serde_json::{Value, json};

use crate::command::conventions::Cli;
use crate::command::{PLAIN, user};

const TIMEOUT: Duration = Duration::from_secs(60);
/// Part of every planted secret and record.
const PLANTED: &str = "hunter2";

fn unpack(path: &Path) -> anyhow::Result<BTreeMap<String, String>> {
    let mut archive = zip::ZipArchive::new(File::open(path)?)?;
    let mut files = BTreeMap::new();
    for index in 0..archive.len() {
        let mut file = archive.by_index(index)?;
        let mut text = String::new();
        file.read_to_string(&mut text)?;
        files.insert(file.name()?.into_owned(), text);
    }
    Ok(files)
}

/// Stores records, a user and a delivery stream, while the broker's AWS listener still takes unsigned requests.
fn plant_data(spec: &Spec, aws: u16, endpoint: &str, home: &Path) -> anyhow::Result<()> {
    let broker = Broker::start(spec)?;
    let cli = Cli { home, env: vec![("MILLRACE_BOOTSTRAP_SERVER", broker.addr())] };
    std::fs::write(home.join("secret"), format!("scram-{PLANTED}"))?;
    std::fs::write(home.join("records"), format!("key-{PLANTED}:value-{PLANTED}\n"))?;
    cli.json("user create admin --password-file secret");
    cli.json("topic create orders");
    cli.json(&format!("produce orders records -K : -H header={PLANTED}"));
    cli.json("group reset-offsets billing --topic orders --to-earliest --yes");

    AwsPort::open(aws)?.create_delivery_stream(&json!({
        "DeliveryStreamName": "clicks",
        "HttpEndpointDestinationConfiguration": {
            "EndpointConfiguration": {
                "Url": format!("https://{endpoint}/?token=query-{PLANTED}"),
                "AccessKey": format!("firehose-{PLANTED}"),
            },
            "S3Configuration": {"RoleARN": "arn:aws:iam::000000000000:role/r", "BucketARN": "arn:aws:s3:::bucket"},
        },
    }))?;
    broker.stop().map(drop)
}

#[test]
fn a_bundle_of_a_secured_cluster_has_no_secrets_and_no_records() -> anyhow::Result<()> {
    let home = tempfile::tempdir()?;
    let unused_endpoint = TcpListener::bind("127.0.0.1:0")?;
    let endpoint = unused_endpoint.local_addr()?.to_string();
    let aws = free_port()?;
    let spec = Spec::new(Peer::Millrace)?
        .set("aws.listeners", &format!("127.0.0.1:{aws}"))
        .set("aws.firehose.allowed.destinations", &endpoint);
    plant_data(&spec, aws, &endpoint, home.path())?;

    let keys = spec.dir.path().join("access-keys.json");
    let key = json!({"UserName": "alice", "AccessKeyId": "AKIAALICE", "SecretAccessKey": format!("aws-{PLANTED}")});
    let mut key_file = File::options().write(true).create_new(true).mode(0o600).open(&keys)?;
    key_file.write_all(json!({"AccessKeys": [key]}).to_string().as_bytes())?;

    let authority = Authority::new(&spec.dir.path().join("certs"), "authority");
    let tls = format!("localhost:{}", free_port()?);
    let spec = spec
        .clone()
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("super.users", "User:admin")
        .set("listeners", &format!("SASL_PLAINTEXT://{},SASL_SSL://{tls}", spec.addr()))
        .set("inter.broker.listener.name", "SASL_PLAINTEXT")
        .set("sasl.mechanism.inter.broker.protocol", "PLAIN")
        .set("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512")
        .set(
            "listener.name.sasl_plaintext.plain.sasl.jaas.config",
            &format!("{PLAIN} required username=\"admin\" password=\"jaas-{PLANTED}\" user_admin=\"jaas-{PLANTED}\";"),
        )
        .set("listener.name.sasl_ssl.sasl.enabled.mechanisms", "SCRAM-SHA-512")
        .set("ssl.keystore.type", "PEM")
        .set("ssl.keystore.location", &authority.issue("broker"))
        .set("ssl.key.password", &format!("key-{PLANTED}"))
        .set("delegation.token.secret.key", &format!("token-{PLANTED}"))
        .set("sasl.aws.msk.iam.keys.location", &keys.display().to_string())
        .set("sasl.oauthbearer.token.endpoint.url", &format!("https://ann:url-{PLANTED}@{endpoint}/?key={PLANTED}"))
        .set("http.listeners", &format!("127.0.0.1:{}", free_port()?))
        .expect_log("recognized but have no effect");
    let broker = Broker::spawn(&spec)?;
    broker.wait_for_log(" ready: ")?;

    let mut conn = Conn::connect(spec.socket())?.log_in("admin", &format!("jaas-{PLANTED}"))?;
    let token = conn.request(2, &CreateDelegationTokenRequest::default().with_max_lifetime_ms(-1))?;
    assert_eq!(token.error_code, 0);

    let login = user("SASL_SSL", "SCRAM-SHA-512", ("admin", &format!("scram-{PLANTED}")));
    let trust = format!("ssl.truststore.type=PEM\nssl.truststore.location={}\n", authority.file);
    std::fs::write(home.path().join("admin"), login + &trust)?;
    let env = vec![("MILLRACE_BOOTSTRAP_SERVER", tls), ("MILLRACE_COMMAND_CONFIG", "admin".to_owned())];
    let cli = Cli { home: home.path(), env };
    cli.json("acl add alice read topic orders");
    let written = cli.json("cluster support-bundle support.zip --timeout 120");
    assert_eq!(written["problems"], json!([]));

    let path = home.path().join("support.zip");
    assert_eq!(std::fs::metadata(&path)?.permissions().mode() & 0o777, 0o600);
    let files = unpack(&path)?;
    for (name, text) in &files {
        for secret in [PLANTED, "PRIVATE KEY", &STANDARD.encode(&token.hmac)] {
            assert!(!text.contains(secret), "{name} has {secret}:\n{text}");
        }
    }

    for (name, part) in [
        ("manifest.json", env!("CARGO_PKG_VERSION")),
        ("brokers.json", env!("CARGO_PKG_VERSION")),
        ("status.json", "\"state\""),
        ("doctor.json", "\"findings\""),
        ("controllers.json", "leader"),
        ("features.json", "millrace.version"),
        ("disks.json", "free_bytes"),
        ("operations.json", "[]"),
        ("partitions.json", "__consumer_offsets"),
        ("topics.json", "orders"),
        ("groups.json", "billing"),
        ("acls.json", "User:alice"),
        ("broker-0/settings.json", "https://ann:[hidden]@"),
        ("broker-0/settings.json", "ssl.key.password"),
        ("broker-0/metrics.txt", "millrace_"),
    ] {
        assert!(files[name].contains(part), "{name} lacks {part}:\n{}", files[name]);
    }

    let (code, _, err) = cli.run("cluster support-bundle support.zip");
    assert!(code == 1 && err.contains("already exists") && unpack(&path)? == files, "{code} {err}");
    broker.stop().map(drop)
}

#[test]
fn a_bundle_of_a_broken_cluster_lists_what_is_missing() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Plan::combined(Peer::Millrace, 3).set("broker.session.timeout.ms", "600000"))?;
    cluster.create_topic("orders", 3, 3, &[])?;
    let home = tempfile::tempdir()?;
    let cli = Cli { home: home.path(), env: vec![("MILLRACE_BOOTSTRAP_SERVER", cluster.addr(1).to_string())] };
    cluster.wait("broker 1 to know the topic", TIMEOUT, |_| {
        Ok(cli.run("topic list -o name").1.contains("orders").then_some(()))
    })?;

    // One node hangs and one is dead, so there is no controller to fence either.
    cluster.pause(2)?;
    cluster.kill9(3)?;
    cluster.wait("the lost majority", TIMEOUT, |_| {
        Ok((cli.run("cluster controllers --timeout 2").0 != 0).then_some(()))
    })?;

    let written = cli.json("cluster support-bundle broken.zip --timeout 12");
    let files = unpack(&home.path().join("broken.zip"))?;
    let manifest: Value = serde_json::from_str(&files["manifest.json"])?;
    assert_eq!(manifest["problems"], written["problems"]);

    let is_listed = |file: &str| manifest["problems"].as_array().into_iter().flatten().any(|one| one["file"] == file);
    assert!(files.contains_key("features.json") && files.contains_key("broker-1/settings.json"), "{manifest:#}");
    assert!(is_listed("broker-2/settings.json") && is_listed("controllers.json"), "{manifest:#}");
    for file in ["status.json", "doctor.json", "groups.json", "partitions.json", "disks.json"] {
        assert!(files.contains_key(file) || is_listed(file), "{file}: {manifest:#}");
    }

    cluster.kill9(1)?;
    let (code, out, err) = cli.run("cluster support-bundle dead.zip");
    assert!(code == 5 && out.contains("status.json") && err.contains("cannot reach a broker"), "{code} {out}{err}");
    assert!(unpack(&home.path().join("dead.zip"))?.keys().eq(["manifest.json"]));
    cluster.resume(2)
}
