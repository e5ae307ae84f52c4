//! Flows to Data Streams and Firehose.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Result, ensure};
use millrace_tests::certs::Authority;
use millrace_tests::harness::proc::wait_for;
use serde_json::{Value, json};

use super::{Host, TIMEOUT, values, wait_for_value};
use crate::aws::fixture::Aws;

const KEYS: &str = r#"{"AccessKeys": [{"UserName": "ann", "AccessKeyId": "dummy", "SecretAccessKey": "dummy"}]}"#;

/// Calls an operation with boto3.
fn call(aws: &mut Aws, service: &str, operation: &str, arguments: Value) -> Result<()> {
    let script = "import boto3, json, sys; getattr(boto3.client(sys.argv[1]), sys.argv[2])(**json.loads(sys.argv[3]))";
    aws.run(aws.command(&aws.python).args(["-c", script, service, operation, &arguments.to_string()]))
}

fn config(endpoint: (&str, String), flow: Value) -> Value {
    let flow = super::merged(json!({"filePattern": "app.log", "initialPosition": "START_OF_FILE"}), flow);
    json!({endpoint.0: endpoint.1, "awsAccessKeyId": "dummy", "awsSecretAccessKey": "dummy", "flows": [flow]})
}

#[test]
fn requests_are_signed_and_an_endpoint_without_a_scheme_has_tls() -> Result<()> {
    let mut ca_file = String::new();
    let mut aws = Aws::start(1, |plan, dir| {
        let (authority, keys) = (Authority::new(dir, "ca"), dir.join("keys.json"));
        ca_file.clone_from(&authority.file);
        fs::write(&keys, KEYS)?;
        fs::set_permissions(&keys, fs::Permissions::from_mode(0o600))?;
        let plan = plan.set("listener.name.aws.ssl.keystore.location", &authority.issue("broker"));
        Ok(plan.set("sasl.aws.msk.iam.keys.location", &keys.to_string_lossy()))
    })?;
    call(&mut aws, "kinesis", "create_stream", json!({"StreamName": "s", "ShardCount": 1}))?;
    let host = Host::new(&aws.cluster, json!({}))?;
    host.append("app.log", format!("a\r\n{}\n", "x".repeat(2 << 20)))?;
    let flow = json!({"kinesisStream": "s", "partitionKeyOption": "DETERMINISTIC", "retryMaxBackoffMillis": 10});
    let mut config = config(("kinesis.endpoint", format!("localhost:{}", aws.ports[0].0)), flow);
    let other_ca = Authority::new(&host.path("other"), "other").file;
    for (ca, secret, cause) in
        [(&other_ca, "dummy", "UnknownIssuer"), (&ca_file, "wrong", "check the secret access key")]
    {
        (config["ssl.truststore.location"], config["awsSecretAccessKey"]) = (json!(ca), json!(secret));
        host.configure(config.clone())?;
        let (code, _, log) = host.run(&["--once"])?;
        ensure!(code == 1 && log.contains(cause), "{log}");
    }
    config["awsSecretAccessKey"] = json!("dummy");
    host.configure(config)?;
    host.once()?;
    let records = crate::compaction::read_committed(&aws.cluster, "s", 0)?;
    assert_eq!(records[0], ("60b725f10c9c85c70d97880dfe8191b3".to_owned(), Some("a\n".to_owned())));
    assert_eq!(Vec::from_iter(records.iter().flat_map(|(_, value)| value).map(String::len)), [2, 1_048_544]);
    Ok(())
}

#[test]
fn only_throttled_records_are_sent_again() -> Result<()> {
    let mut aws = Aws::start(1, |plan, _| Ok(plan.set("aws.kinesis.rate.limits.enable", "true")))?;
    call(&mut aws, "kinesis", "create_stream", json!({"StreamName": "s", "ShardCount": 1}))?;
    let host = Host::new(&aws.cluster, json!({}))?;
    let endpoint = ("kinesis.endpoint", format!("http://127.0.0.1:{}", aws.ports[0].0));
    host.configure(super::merged(config(endpoint, json!({"kinesisStream": "s"})), json!({"maxSendingThreads": 4})))?;
    let lines = Vec::from_iter((0..4000).map(|number| format!("{number:04}\n")));
    host.append("app.log", lines.concat())?;
    let (summary, log) = host.once()?;
    assert!(log.contains("ProvisionedThroughputExceededException") && summary["sent_records"] == 4000, "{log}");
    let mut sent = values(&aws.cluster, "s")?;
    sent.sort();
    assert!(sent == lines);
    Ok(())
}

#[test]
fn a_stream_gets_the_lines_of_an_outage() -> Result<()> {
    let mut aws = Aws::start(1, |plan, _| Ok(plan))?;
    call(&mut aws, "kinesis", "create_stream", json!({"StreamName": "s", "ShardCount": 1}))?;
    let host = Host::new(&aws.cluster, json!({}))?;
    let flow = json!({"kinesisStream": "s", "maxBufferAgeMillis": 0, "retryMaxBackoffMillis": 100});
    host.configure(config(("kinesis.endpoint", format!("http://127.0.0.1:{}", aws.ports[0].0)), flow))?;
    aws.cluster.kill9(1)?;
    host.append("app.log", "1\n")?;
    let agent = host.start()?;
    host.wait_for_log("retrying 1 records")?;
    drop(agent);
    let agent = host.start()?;
    host.append("app.log", "2\n")?;
    aws.cluster.start_node(1)?;
    assert_eq!(wait_for_value(&aws.cluster, "s", "2\n")?, ["1\n", "2\n"]);
    agent.stop()
}

#[test]
fn a_delivery_stream_gets_aggregated_lines() -> Result<()> {
    let mut aws = Aws::start(1, |plan, dir| {
        fs::create_dir_all(dir.join("s3/bucket"))?;
        Ok(plan.set("aws.s3.directory", &dir.join("s3").to_string_lossy()))
    })?;
    let destination = json!({"RoleARN": "arn:aws:iam::000000000000:role/r", "BucketARN": "arn:aws:s3:::bucket",
        "BufferingHints": {"SizeInMBs": 1, "IntervalInSeconds": 0}});
    let arguments = json!({"DeliveryStreamName": "d", "ExtendedS3DestinationConfiguration": destination});
    call(&mut aws, "firehose", "create_delivery_stream", arguments)?;
    let host = Host::new(&aws.cluster, json!({}))?;
    let flow = json!({"deliveryStream": "d", "aggregatedRecordSizeBytes": 50});
    host.configure(config(("firehose.endpoint", format!("http://127.0.0.1:{}", aws.ports[0].0)), flow))?;
    let text = String::from_iter((0..1000).map(|number| format!("{number:04}\n")));
    host.append("app.log", &text)?;
    assert_eq!(host.once()?.0["sent_records"], 100);
    wait_for("the objects", TIMEOUT, || {
        let objects = aws.command("find").args(["s3/bucket", "-type", "f", "-exec", "cat", "{}", "+"]).output()?.stdout;
        let mut lines = Vec::from_iter(objects.split_inclusive(|byte| *byte == b'\n'));
        lines.sort_unstable();
        Ok((lines.concat() == text.as_bytes()).then_some(()))
    })
}
