//! Lease updates, and the latency of an event source mapping. Only Millrace has these rows.

use std::io::{BufReader, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::json;

use super::scenarios::{Bench, Row};
use super::{Meter, Variant};
use crate::harness::{Broker, free_port};
use crate::raw::aws::{AwsPort, read_message};

/// Row names for the command line.
pub const ROWS: [Row; 2] = [("leases", Bench::leases), ("mapping", Bench::mapping)];

const WORKERS: u64 = 32;
const UPDATES_PER_WORKER: u64 = 2000;
const PUTS: usize = 2000;
/// So that each record finds the mapping idle.
const PUT_INTERVAL: Duration = Duration::from_millis(5);
const TIMEOUT: Duration = Duration::from_secs(60);

impl Bench {
    /// Each worker renews a lease of its own, as the KCL does.
    fn leases(&mut self, variant: Variant) -> Result<()> {
        if variant != Variant::Millrace {
            return Ok(());
        }
        let port = free_port()?;
        let broker = Broker::start(&self.options.spec(variant)?.set("aws.listeners", &format!("127.0.0.1:{port}")))?;
        AwsPort::open(port)?.create_lease_table("bench")?;

        let meter = Meter::start(&broker)?;
        let workers: Vec<_> = (0..WORKERS).map(|worker| thread::spawn(move || renew(port, worker))).collect();
        for worker in workers {
            worker.join().map_err(|_| anyhow::anyhow!("a worker panicked"))??;
        }

        let used = meter.stop()?;
        let updates = (WORKERS * UPDATES_PER_WORKER) as f64;
        self.add("Lease updates per second", variant, updates / used.wall);
        self.add("Lease updates, broker CPU µs each", variant, used.cpu * 1e6 / updates);
        broker.kill9()
    }

    /// From the start of PutRecord until the function has its event.
    fn mapping(&mut self, variant: Variant) -> Result<()> {
        if variant != Variant::Millrace {
            return Ok(());
        }
        let function = TcpListener::bind("127.0.0.1:0")?;
        let port = free_port()?;
        let spec = self.options.spec(variant)?.set("aws.listeners", &format!("127.0.0.1:{port}"));
        let broker = Broker::start(&spec.set("aws.lambda.endpoint", &format!("http://{}", function.local_addr()?)))?;
        let (invoked, invocations) = channel();
        thread::spawn(move || serve(&function, &invoked));

        let mut aws = AwsPort::open(port)?;
        aws.call("Kinesis_20131202.CreateStream", &json!({"StreamName": "bench", "ShardCount": 4}))?;
        aws.create_mapping("bench")?;

        let mut latencies = Vec::new();
        for number in 0..=PUTS {
            let record = json!({"StreamName": "bench", "PartitionKey": number.to_string(), "Data": "AAAA".repeat(256)});
            let began = Instant::now();
            aws.call("Kinesis_20131202.PutRecord", &record)?;
            let latency = invocations.recv_timeout(TIMEOUT)? - began;

            // The first record waits for a broker to take the mapping.
            latencies.extend((number > 0).then_some(latency.as_secs_f64() * 1000.0));
            thread::sleep(PUT_INTERVAL);
        }

        latencies.sort_by(f64::total_cmp);
        self.add("Put to invocation, p50 ms", variant, latencies[PUTS / 2]);
        self.add("Put to invocation, p99 ms", variant, latencies[PUTS * 99 / 100]);
        broker.kill9()
    }
}

fn renew(port: u16, worker: u64) -> Result<()> {
    let mut aws = AwsPort::open(port)?;
    let key = json!({"S": format!("shardId-{worker:012}")});
    let lease = json!({
        "leaseKey": key,
        "leaseOwner": {"S": format!("worker-{worker}")},
        "leaseCounter": {"N": "0"},
        "checkpoint": {"S": "4".repeat(56)},
        "checkpointSubSequenceNumber": {"N": "0"},
        "ownerSwitchesSinceCheckpoint": {"N": "0"},
        "startingHashKey": {"S": "0"},
        "endingHashKey": {"S": u128::MAX.to_string()},
    });
    aws.call("DynamoDB_20120810.PutItem", &json!({"TableName": "bench", "Item": lease}))?;

    for counter in 0..UPDATES_PER_WORKER {
        let update = json!({
            "TableName": "bench",
            "Key": {"leaseKey": key},
            "Expected": {"leaseCounter": {"Value": {"N": counter.to_string()}}},
            "AttributeUpdates": {"leaseCounter": {"Action": "PUT", "Value": {"N": (counter + 1).to_string()}}},
        });
        aws.call("DynamoDB_20120810.UpdateItem", &update)?;
    }
    Ok(())
}

/// A function that reports when each event arrives.
fn serve(listener: &TcpListener, invoked: &Sender<Instant>) {
    for stream in listener.incoming().flatten() {
        let invoked = invoked.clone();
        thread::spawn(move || -> Result<()> {
            let mut reader = BufReader::new(stream);
            loop {
                read_message(&mut reader)?;
                invoked.send(Instant::now())?;
                reader.get_mut().write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nnull")?;
            }
        });
    }
}
