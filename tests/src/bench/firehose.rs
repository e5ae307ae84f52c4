//! Firehose: the rate of delivery to S3, and memory with many delivery streams. Only Millrace has these rows.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::load::PARTITIONS;
use super::scenarios::{Bench, Row, TOPIC};
use super::{GB, MIB, Meter, Variant};
use crate::harness::{Broker, SeaweedFs, conda_package, free_port, metrics, proc};
use crate::raw::Conn;
use crate::raw::aws::AwsPort;

/// Row names for the command line.
pub const ROWS: [Row; 3] = [
    ("firehose-s3", |bench, variant| bench.firehose(variant, Case { row: "Firehose to SeaweedFS", ..ONE })),
    ("firehose-local", |bench, variant| bench.firehose(variant, Case { local: true, ..ONE })),
    ("firehose-100", |bench, variant| bench.firehose(variant, MANY)),
];

const BUCKET: &str = "bench";
const ROLE: &str = "arn:aws:iam::000000000000:role/bench";
const TIMEOUT: Duration = Duration::from_secs(900);

#[derive(Clone, Copy)]
struct Case {
    row: &'static str,
    local: bool,
    streams: u64,
    /// Each delivery stream delivers all of it.
    gigabytes: f64,
    buffer_mib: u32,
}

const ONE: Case = Case { row: "Firehose to a local bucket", local: false, streams: 1, gigabytes: 2.0, buffer_mib: 5 };
/// Holding each buffer in memory would take 4 GB.
const MANY: Case = Case { row: "100 delivery streams", local: true, streams: 100, gigabytes: 0.04, buffer_mib: 128 };

impl Bench {
    /// Delivers a backlog of 1 KiB records from a topic, uncompressed. The time includes creating the delivery streams.
    fn firehose(&mut self, variant: Variant, case: Case) -> Result<()> {
        if !matches!(variant, Variant::Millrace | Variant::Previous) {
            return Ok(());
        }
        let (aws, http) = (free_port()?, free_port()?);
        let mut spec =
            self.options.spec(variant)?.wrap(["env", "AWS_ACCESS_KEY_ID=dummy", "AWS_SECRET_ACCESS_KEY=dummy"]);
        spec =
            spec.set("aws.listeners", &format!("127.0.0.1:{aws}")).set("http.listeners", &format!("127.0.0.1:{http}"));
        let server = (!case.local).then(|| SeaweedFs::start(&conda_package("seaweedfs")?)).transpose()?;
        if let Some(server) = &server {
            server.upload_probe(BUCKET)?;
            spec = spec.set("aws.s3.endpoint", &server.url);
        }
        let broker = Broker::start(&spec)?;
        Conn::open(broker.port())?.create_and_wait(TOPIC, PARTITIONS, &[])?;
        let total = (self.produce_on(&broker, 128 << 10, case.gigabytes)?.values * case.streams) as f64;
        let meter = Meter::start(&broker)?;
        for index in 0..case.streams {
            AwsPort::open(aws)?.create_delivery_stream(&request(index, case.buffer_mib))?;
        }
        let mut peak = 0;
        while delivered_bytes(http)? < total {
            ensure!(meter.stop()?.wall < TIMEOUT.as_secs_f64(), "the records were not delivered");
            peak = peak.max(proc::rss_bytes(broker.pid())?);
            std::thread::sleep(Duration::from_millis(100));
        }
        let used = meter.stop()?;
        self.add(&format!("{}, MB/s", case.row), variant, total / 1e6 / used.wall);
        self.add(&format!("{}, broker CPU s per GB", case.row), variant, used.cpu / (total / GB));
        self.add(&format!("{}, highest resident MiB", case.row), variant, peak as f64 / MIB);
        broker.kill9()
    }
}

fn request(index: u64, buffer_mib: u32) -> Value {
    json!({
        "DeliveryStreamName": format!("bench-{index}"),
        "DeliveryStreamType": "MSKAsSource",
        "MSKSourceConfiguration": {
            "MSKClusterARN": "arn:aws:kafka:us-east-1:000000000000:cluster/bench/1",
            "TopicName": TOPIC,
            "AuthenticationConfiguration": { "RoleARN": ROLE, "Connectivity": "PRIVATE" },
            "ReadFromTimestamp": 0,
        },
        "ExtendedS3DestinationConfiguration": {
            "RoleARN": ROLE,
            "BucketARN": format!("arn:aws:s3:::{BUCKET}"),
            "BufferingHints": { "SizeInMBs": buffer_mib, "IntervalInSeconds": 0 },
        },
    })
}

fn delivered_bytes(port: u16) -> Result<f64> {
    let page = metrics(port)?;
    let series = page.lines().filter(|line| line.starts_with("millrace_firehose_delivered_bytes_total"));
    series.map(|line| Ok(line.rsplit(' ').next().unwrap_or_default().parse::<f64>()?)).sum()
}
