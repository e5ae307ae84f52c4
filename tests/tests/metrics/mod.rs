//! What a broker tells Prometheus: the page that lists it is true, lag is what a consumer would see, dashboards made for
//! Kafka and Amazon MSK find their series, a large scrape is complete, and a collector of OpenTelemetry gets it all. And what it
//! shows of its use of the CPU.

mod collector;
mod grafana;
mod health;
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

const LIMIT: Duration = Duration::from_secs(30);

/// A broker, and where it tells of itself.
fn start(settings: &[(&str, &str)]) -> (Broker, u16) {
    let http = free_port().unwrap();
    let spec = Spec::new(Peer::Millrace).unwrap().set("http.listeners", &format!("127.0.0.1:{http}"));
    let spec = settings.iter().fold(spec, |spec, (key, value)| spec.set(key, value));
    (Broker::start(&spec).unwrap(), http)
}

/// Changes a setting of all brokers with Kafka's tool, and returns when it counts.
fn set(broker: &Broker, http: u16, setting: &str, counts: impl Fn(&str) -> bool) {
    let address = broker.addr();
    let whom = ["--bootstrap-server", &address, "--entity-type", "brokers", "--entity-default"];
    let args = [&whom[..], &["--alter", "--add-config", setting]].concat();
    kafka_tool(&[], "kafka.admin.ConfigCommand", &args).unwrap();
    proc::wait_for(setting, LIMIT, || Ok(counts(&metrics(http)?).then_some(()))).unwrap();
}

fn now_ms() -> i64 {
    i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap()
}

/// Writes records of this age, one batch.
fn produce(conn: &mut Conn, topic: &str, partition: i32, count: usize, written_ms: i64) {
    let values = vec![&b"hello"[..]; count];
    let batch = Batch::of_values(values, written_ms).encode();
    let answer = conn.produce(&ProducePart { topic, partition, batch: &batch }, -1).unwrap();
    assert_eq!(answer.error, 0);
}

/// The value of the sample that begins with `start`, name and labels.
fn value(page: &str, start: &str) -> Option<f64> {
    page.lines().find_map(|line| line.strip_prefix(start)?.strip_prefix(' ')?.parse().ok())
}
