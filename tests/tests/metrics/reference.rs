//! `docs/reference/metrics.md` lists every series with its level and meaning, and there are no others. With
//! `MILLRACE_UPDATE_README` set, levels and meanings are written instead of compared.

use std::collections::BTreeMap;
use std::process::Command;

use millrace_tests::certs::Authority;
use millrace_tests::harness::{Broker, Peer, Spec, free_port, http_exchange, metrics, proc, program, repo_root};
use millrace_tests::raw::aws::AwsPort;
use millrace_tests::raw::kinesis::Kinesis;
use millrace_tests::raw::{Conn, FetchPart};
use millrace_wire::extensions::DescribeRestoreRequest;
use serde_json::json;

use super::{TIMEOUT, produce, set};

const LEVELS: [&str; 4] = ["DEFAULT", "PER_BROKER", "PER_TOPIC_PER_BROKER", "PER_TOPIC_PER_PARTITION"];

/// Series by name, with level and meaning.
type Listed = BTreeMap<String, (String, String)>;

/// A broker that has exercised every metric.
fn busy() -> (Broker, u16) {
    let spec = Spec::new(Peer::Millrace).unwrap();
    let authority = Authority::new(&spec.dir.path().join("certs"), "authority");
    let (secure, http, aws) = (free_port().unwrap(), free_port().unwrap(), free_port().unwrap());
    let registry = free_port().unwrap();
    let listeners = format!("PLAINTEXT://{},SSL://127.0.0.1:{secure}", spec.addr());
    let bucket = format!("file://{}/bucket", spec.dir.path().display());
    let spec = spec
        .set("listeners", &listeners)
        .set("http.listeners", &format!("127.0.0.1:{http}"))
        .set("aws.listeners", &format!("127.0.0.1:{aws}"))
        .set("schema.registry.listeners", &format!("127.0.0.1:{registry}"))
        .set("remote.log.storage.system.enable", "true")
        .set("rsm.config.url", &bucket)
        .set("remote.log.manager.task.interval.ms", "200")
        .expect_log("the bucket")
        .set("ssl.keystore.type", "PEM")
        .set("ssl.keystore.location", &authority.issue("broker"));
    std::fs::create_dir_all(spec.data_dir().join("store.damaged-1")).unwrap();
    let broker = Broker::start(&spec.expect_log("store.damaged-1")).unwrap();
    proc::wait_for("a fault", TIMEOUT, || Ok(metrics(http)?.contains("millrace_storage_fault").then_some(()))).unwrap();
    let mut conn = Conn::open(broker.port()).unwrap();
    conn.create_and_wait("t", 1, &[]).unwrap();
    conn.coordinator("g").unwrap();
    produce(&mut conn, "t", 0, 10, 0);
    conn.fetch(&FetchPart { topic: "t", partition: 0, offset: 0, max_bytes: 1 << 20 }, 0).unwrap();
    proc::wait_for("a commit", TIMEOUT, || Ok((conn.commit("g", "t", 3)? == 0).then_some(()))).unwrap();
    let kinesis = Kinesis::new(aws).unwrap();
    kinesis.call("CreateStream", &json!({"StreamName": "s", "ShardCount": 1})).unwrap();
    kinesis.call("PutRecord", &json!({"StreamName": "s", "PartitionKey": "k", "Data": ""})).unwrap();
    assert_eq!(http_exchange(([127, 0, 0, 1], registry).into(), "GET /subjects HTTP/1.1", "", "").unwrap().0, 200);

    conn.create_and_wait("tiered", 1, &[("remote.storage.enable", "true")]).unwrap();
    let restore = DescribeRestoreRequest { topics: vec!["tiered".to_owned()] };
    proc::wait_for("a snapshot with the topic", TIMEOUT, || Ok(conn.request(0, &restore)?.partitions.pop())).unwrap();
    let late = ["millrace_bucket_restorable_", "millrace_bucket_sweep_", "reason=\"empty\""];
    let has_all = |page: String| late.iter().all(|part| page.contains(part));
    proc::wait_for("the bucket's series", TIMEOUT, || Ok(has_all(metrics(http)?).then_some(()))).unwrap();
    (broker, http)
}

/// Starts a second broker, whose topic `target` copies.
fn linked_source(target: &Broker, http: u16) -> Broker {
    let source = Broker::start(&Spec::new(Peer::Millrace).unwrap()).unwrap();
    let mut conn = Conn::open(source.port()).unwrap();
    conn.create_and_wait("copied", 1, &[]).unwrap();
    produce(&mut conn, "copied", 0, 10, 0);

    let address = |broker: &Broker| format!("127.0.0.1:{}", broker.port());
    let arguments = ["-b", &address(target), "link", "create", "old", "--source", &address(&source)];
    let output = Command::new(program("millrace")).args(arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");

    let has_all = |page: String| ["link_lag_offsets", "link_fetch_age"].iter().all(|part| page.contains(part));
    proc::wait_for("the link's series", TIMEOUT, || Ok(has_all(metrics(http)?).then_some(()))).unwrap();
    source
}

/// The name and help text of each series in a scrape.
fn scraped(page: &str) -> BTreeMap<String, String> {
    let heads = page.lines().filter_map(|line| line.strip_prefix("# HELP ")?.split_once(' '));
    heads.map(|(name, help)| (name.to_owned(), help.to_owned())).collect()
}

fn found() -> Listed {
    let (broker, http) = busy();
    let source = linked_source(&broker, http);
    let mut found = Listed::new();
    for level in LEVELS {
        let before = found.len();
        if level != LEVELS[0] {
            set(&broker, http, &format!("metrics.level={level}"), |page| scraped(page).len() > before);
        }
        for (name, help) in scraped(&metrics(http).unwrap()) {
            found.entry(name).or_insert((level.to_owned(), help));
        }
    }
    broker.stop().unwrap();
    source.stop().unwrap();
    found.extend(aws_services());
    found
}

/// The series of a broker with a delivery stream, a mapping, and metrics that a client has put.
fn aws_services() -> Listed {
    const PREFIXES: [&str; 4] =
        ["millrace_firehose_", "millrace_lambda_", "millrace_cloudwatch_", "millrace_group_shard_"];
    let (http, port) = (free_port().unwrap(), free_port().unwrap());
    let spec = Spec::new(Peer::Millrace).unwrap().set("http.listeners", &format!("127.0.0.1:{http}"));
    // The stream stays empty, so the function is never called.
    let spec = spec.set("aws.lambda.endpoint", &format!("http://127.0.0.1:{port}"));
    let broker = Broker::start(&spec.set("aws.listeners", &format!("127.0.0.1:{port}"))).unwrap();

    let mut aws = AwsPort::open(port).unwrap();
    let bucket = json!({"RoleARN": "arn:aws:iam::000000000000:role/r", "BucketARN": "arn:aws:s3:::b"});
    aws.create_delivery_stream(&json!({"DeliveryStreamName": "d", "S3DestinationConfiguration": bucket})).unwrap();
    aws.call("Kinesis_20131202.CreateStream", &json!({"StreamName": "s", "ShardCount": 1})).unwrap();
    aws.create_mapping("s").unwrap();
    aws.put_metric_data(&json!({"Namespace": "n", "MetricData": [{"MetricName": "m", "Value": 1}]})).unwrap();

    let is_running = |page: &String| ["firehose_failing", "lambda_failing"].iter().all(|name| page.contains(name));
    let page = proc::wait_for("the deliveries", TIMEOUT, || Ok(Some(metrics(http)?).filter(is_running))).unwrap();
    broker.stop().unwrap();
    let own = scraped(&page).into_iter().filter(|(name, _)| PREFIXES.iter().any(|prefix| name.starts_with(prefix)));
    own.map(|(name, help)| (name, (LEVELS[0].to_owned(), help))).collect()
}

/// The cells of a table row that describes a series.
fn cells(line: &str) -> Option<[&str; 4]> {
    let cells: Vec<&str> = line.strip_prefix("| ")?.strip_suffix(" |")?.split(" | ").collect();
    let [of_msk, series, level, meaning] = cells.try_into().ok()?;
    series.starts_with('`').then_some([of_msk, series.trim_matches('`'), level, meaning])
}

#[test]
fn the_reference_lists_every_series() {
    let path = repo_root().join("docs/reference/metrics.md");
    let text = std::fs::read_to_string(&path).unwrap();
    let mut found = found();
    if std::env::var_os("MILLRACE_UPDATE_README").is_some() {
        let mut update = |line: &str| match cells(line) {
            None => Some(line.to_owned()),
            Some([of_msk, series, ..]) => {
                let (level, meaning) = found.remove(series)?;
                Some(format!("| {of_msk} | `{series}` | {level} | {meaning} |"))
            }
        };
        let lines: Vec<String> = text.lines().filter_map(&mut update).collect();
        std::fs::write(&path, lines.join("\n") + "\n").unwrap();
        assert!(found.is_empty(), "give these a line in the table: {:#?}", found.keys());
        return;
    }
    let listed = text.lines().filter_map(cells);
    let listed: Listed =
        listed.map(|[_, series, level, meaning]| (series.to_owned(), (level.to_owned(), meaning.to_owned()))).collect();
    let differ =
        |a: &Listed, b: &Listed| a.iter().filter(|(k, v)| b.get(*k) != Some(v)).map(|(k, _)| k.clone()).collect();
    let (missing, wrong): (Vec<String>, Vec<String>) = (differ(&found, &listed), differ(&listed, &found));
    assert!(
        missing.is_empty() && wrong.is_empty(),
        "missing or different in metrics.md: {missing:#?}\nonly in metrics.md: {wrong:#?}"
    );
}
