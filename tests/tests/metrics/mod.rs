//! Metrics and the other HTTP endpoints: the metrics reference, consumer lag, dashboards for Kafka and Amazon MSK,
//! large scrapes, OpenTelemetry export and CPU profiles.

mod alerts;
mod clients;
mod collector;
mod grafana;
mod health;
mod incidents;
mod lag;
mod loggers;
mod names;
mod profile;
mod prometheus;
mod reference;
mod scale;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use millrace_tests::harness::{Broker, Peer, Spec, free_port, kafka_tool, metrics, proc};
use millrace_tests::raw::{Batch, Conn, ProducePart};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns a broker and its HTTP port.
fn start(settings: &[(&str, &str)]) -> (Broker, u16) {
    let http = free_port().unwrap();
    let spec = Spec::new(Peer::Millrace).unwrap().set("http.listeners", &format!("127.0.0.1:{http}"));
    let spec = settings.iter().fold(spec, |spec, (key, value)| spec.set(key, value));
    (Broker::start(&spec).unwrap(), http)
}

/// Sets a cluster-wide config with Kafka's tool, and waits until the metrics satisfy `applied`.
fn set(broker: &Broker, http: u16, setting: &str, applied: impl Fn(&str) -> bool) {
    let address = broker.addr();
    let whom = ["--bootstrap-server", &address, "--entity-type", "brokers", "--entity-default"];
    let args = [&whom[..], &["--alter", "--add-config", setting]].concat();
    kafka_tool(&[], "org.apache.kafka.tools.ConfigCommand", &args).unwrap();
    proc::wait_for(setting, TIMEOUT, || Ok(applied(&metrics(http)?).then_some(()))).unwrap();
}

fn now_ms() -> i64 {
    i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap()
}

/// Produces one batch of `count` records with the timestamp `written_ms`.
fn produce(conn: &mut Conn, topic: &str, partition: i32, count: usize, written_ms: i64) {
    let values = vec![&b"hello"[..]; count];
    let batch = Batch::of_values(values, written_ms).encode();
    let response = conn.produce(&ProducePart { topic, partition, batch: &batch }, -1).unwrap();
    assert_eq!(response.error, 0);
}

/// The value of the sample whose name and labels are `start`.
fn value(page: &str, start: &str) -> Option<f64> {
    page.lines().find_map(|line| line.strip_prefix(start)?.strip_prefix(' ')?.parse().ok())
}
