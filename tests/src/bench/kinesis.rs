//! Benchmarks of Kinesis Data Streams. The peer is kinesalite, which keeps its records in memory.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use hdrhistogram::Histogram;
use serde_json::{Value, json};

use super::scenarios::{Bench, Row, TOPIC};
use super::{GB, Meter, Variant};
use crate::harness::{Broker, cache_dir, free_port, proc};
use crate::raw::kinesis::Kinesis;

/// Row names for the command line.
pub const ROWS: [Row; 2] = [("kinesis", Bench::kinesis), ("fan-out", Bench::fan_out)];

const KINESALITE: &str = "kinesalite@3.3.3";
const SHARDS: usize = 4;
const RECORDS_PER_CALL: usize = 500;
/// A multiple of 3, so that its base64 needs no padding.
const RECORD_BYTES: usize = 1026;
const CONSUMERS: usize = 20;
const PUT_INTERVAL: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(60);

struct Kinesalite(Child);

impl Kinesalite {
    fn start(port: u16) -> Result<Kinesalite> {
        let dir = cache_dir().join(KINESALITE);
        let script = dir.join("node_modules/kinesalite/cli.js");
        if !script.exists() {
            ensure!(
                Command::new("npm").args(["install", "--silent", KINESALITE, "--prefix"]).arg(&dir).status()?.success()
            );
        }
        let mut node = Command::new("node");
        node.arg(script).args(["--port", &port.to_string(), "--createStreamMs", "0"]);
        Ok(Kinesalite(node.stdout(Stdio::null()).spawn()?))
    }
}

impl Drop for Kinesalite {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

fn data() -> String {
    "QUJD".repeat(RECORD_BYTES / 3)
}

fn shard(number: usize) -> String {
    format!("shardId-{number:012}")
}

/// Returns the stream's ARN.
fn create(client: &Kinesis, shards: usize) -> Result<Value> {
    proc::wait_for("the server", TIMEOUT, || Ok(client.call("ListStreams", &json!({})).ok()))?;
    client.call("CreateStream", &json!({"StreamName": TOPIC, "ShardCount": shards}))?;
    proc::wait_for("an active stream", TIMEOUT, || {
        let described = &client.call("DescribeStream", &json!({"StreamName": TOPIC}))?["StreamDescription"];
        Ok((described["StreamStatus"] == "ACTIVE").then(|| described["StreamARN"].clone()))
    })
}

impl Bench {
    /// A broker that checks signatures, and has a master key for video.
    pub(super) fn with_aws_listener(&self, variant: Variant, port: u16) -> Result<Broker> {
        let mut spec = self.options.spec(variant)?;
        let key = json!({"UserName": "bench", "AccessKeyId": "dummy", "SecretAccessKey": "dummy"});
        let files = [
            ("sasl.aws.msk.iam.keys.location", json!({"AccessKeys": [key]}).to_string()),
            ("aws.video.keys.location", format!("bench={}QUI=", "QUJD".repeat(10))),
        ];
        for (setting, text) in files {
            let path = spec.dir.path().join(setting);
            fs::write(&path, text)?;
            fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
            spec = spec.set(setting, &path.to_string_lossy());
        }
        Broker::start(&spec.set("aws.listeners", &format!("127.0.0.1:{port}")))
    }

    fn kinesis(&mut self, variant: Variant) -> Result<()> {
        if !matches!(variant, Variant::Millrace | Variant::Previous) {
            return Ok(());
        }
        let port = free_port()?;
        let broker = self.with_aws_listener(variant, port)?;
        self.put_and_get(variant, "Millrace", broker.pid(), port, 1.0)?;
        broker.stop()?;
        if variant == Variant::Previous {
            return Ok(());
        }

        let port = free_port()?;
        let peer = Kinesalite::start(port)?;
        self.put_and_get(variant, "kinesalite", peer.0.id(), port, 0.2)
    }

    /// One client, JSON over HTTP/1.1.
    fn put_and_get(&mut self, variant: Variant, server: &str, pid: u32, port: u16, gigabytes: f64) -> Result<()> {
        let client = Kinesis::new(port)?;
        create(&client, SHARDS)?;
        let calls = (self.options.bytes(gigabytes) as usize).div_ceil(RECORDS_PER_CALL * RECORD_BYTES);
        let gigabytes = (calls * RECORDS_PER_CALL * RECORD_BYTES) as f64 / GB;
        let records =
            Value::from_iter((0..RECORDS_PER_CALL).map(|key| json!({"PartitionKey": key.to_string(), "Data": data()})));
        let (input, meter) = (json!({"StreamName": TOPIC, "Records": records}), Meter::of(vec![pid])?);
        for _ in 0..calls {
            ensure!(client.call("PutRecords", &input)?["FailedRecordCount"] == 0);
        }
        let put = meter.stop()?;
        let (mut read, meter) = (0, Meter::of(vec![pid])?);
        for number in 0..SHARDS {
            let start = json!({"StreamName": TOPIC, "ShardId": shard(number), "ShardIteratorType": "TRIM_HORIZON"});
            let mut input = client.call("GetShardIterator", &start)?;
            loop {
                let page = client.call("GetRecords", &input)?;
                input["ShardIterator"] = page["NextShardIterator"].clone();
                match page["Records"].as_array().context("no records")?.len() {
                    0 => break,
                    count => read += count,
                }
            }
        }
        ensure!(read == calls * RECORDS_PER_CALL, "read {read} records");
        for (operation, used) in [("PutRecords", put), ("GetRecords", meter.stop()?)] {
            let row = format!("{operation} on {server}");
            self.flag_noise(&row, variant, &used);
            self.add(&format!("{row}, server CPU s per GB"), variant, used.cpu / gigabytes);
            self.add(&format!("{row}, MB/s"), variant, gigabytes * 1000.0 / used.wall);
        }
        Ok(())
    }

    /// From the start of a PutRecord to the record's arrival at each consumer of the shard.
    fn fan_out(&mut self, variant: Variant) -> Result<()> {
        if variant != Variant::Millrace {
            return Ok(());
        }
        let port = free_port()?;
        let (_broker, client) = (self.with_aws_listener(variant, port)?, Kinesis::new(port)?);
        let arn = create(&client, 1)?;
        let (count, subscribed, epoch) = ((3000.0 * self.options.scale) as usize, AtomicUsize::new(0), Instant::now());
        // The partition key is the time of the put in microseconds.
        let consume = |number: usize| {
            let (client, mut latencies) = (Kinesis::new(port)?, Histogram::<u64>::new(3)?);
            let consumer = client
                .call("RegisterStreamConsumer", &json!({"StreamARN": arn, "ConsumerName": number.to_string()}))?;
            let position = json!({"Type": "TRIM_HORIZON"});
            let input = json!({"ConsumerARN": consumer["Consumer"]["ConsumerARN"], "ShardId": shard(0), "StartingPosition": position});
            client.subscribe(&input, |event| {
                let now = epoch.elapsed().as_micros() as u64;
                subscribed.fetch_add(usize::from(event["Records"].is_null()), Ordering::Relaxed);
                let sent = event["Records"].as_array().into_iter().flatten();
                sent.filter_map(|record| record["PartitionKey"].as_str()?.parse::<u64>().ok())
                    .for_each(|at| latencies += now - at);
                (latencies.len() as usize) < count
            })?;
            anyhow::Ok(latencies)
        };
        let mut all = Histogram::<u64>::new(3)?;
        std::thread::scope(|scope| {
            let consumers = Vec::from_iter((0..CONSUMERS).map(|number| scope.spawn(move || consume(number))));
            proc::wait_for("the subscriptions", TIMEOUT, || {
                Ok((subscribed.load(Ordering::Relaxed) == CONSUMERS).then_some(()))
            })?;
            for _ in 0..count {
                let began = Instant::now();
                let key = epoch.elapsed().as_micros().to_string();
                client.call("PutRecord", &json!({"StreamName": TOPIC, "PartitionKey": key, "Data": data()}))?;
                std::thread::sleep(PUT_INTERVAL.saturating_sub(began.elapsed()));
            }
            consumers.into_iter().try_for_each(|consumer| {
                anyhow::Ok(all.add(consumer.join().map_err(|_| anyhow!("a consumer panicked"))??)?)
            })
        })?;
        for (name, quantile) in [("p50", 0.5), ("p99", 0.99)] {
            let row = format!("put to fan-out delivery, {CONSUMERS} consumers, {name} ms");
            self.add(&row, variant, all.value_at_quantile(quantile) as f64 / 1000.0);
        }
        Ok(())
    }
}
