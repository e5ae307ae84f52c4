//! Client telemetry (KIP-714) from librdkafka and Kafka's Java client.

use std::time::Duration;

use anyhow::Result;
use millrace_tests::harness::{kafka_tool, metrics, proc};
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::{TIMEOUT, start, value};

const JVM_START_TIMEOUT: Duration = Duration::from_secs(60);

fn tool(class: &str, line: String) -> Result<String> {
    kafka_tool(&[], &format!("org.apache.kafka.tools.{class}"), &Vec::from_iter(line.split(' ')))
}

#[test]
fn subscribed_metrics_of_matching_clients_are_scraped() -> Result<()> {
    let (broker, http) = start(&[]);
    let subscriptions =
        |args: &str| tool("ClientMetricsCommand", format!("--bootstrap-server {} {args}", broker.addr()));
    subscriptions("--alter --name s --interval 200 --metrics org.apache.kafka.producer. --match client_id=app-.*")?;
    assert!(subscriptions("--describe")?.contains("interval.ms=200"));
    let refused = subscriptions("--alter --name t --match client_id=(").unwrap_err();
    assert!(refused.to_string().contains("regular expression"), "{refused}");

    let mut producers = Vec::new();
    for id in ["other", "app-c"] {
        let producer: BaseProducer =
            ClientConfig::new().set("bootstrap.servers", broker.addr()).set("client.id", id).create()?;
        producer.send(BaseRecord::<(), _>::to("t").payload("x")).map_err(|(error, _)| error)?;
        producer.flush(TIMEOUT)?;
        producers.push(producer);
    }
    // The Java client produces while this file exists, so that it cannot exit before its first push.
    let running = tempfile::NamedTempFile::new()?;
    let (path, address) = (running.path().display().to_string(), broker.addr());
    let java = std::thread::spawn(move || {
        let input = ["sh", "-c", r#"while [ -e "$0" ]; do echo x; sleep 0.1; done | "$@""#, &path];
        let args = ["--bootstrap-server", &address, "--topic", "t", "--command-property", "client.id=app-java"];
        kafka_tool(&input, "org.apache.kafka.tools.ConsoleProducer", &args)
    });
    let has = |page: &str, name: &str, id: &str| {
        page.lines().any(|line| line.starts_with(&format!("millrace_client_producer_{name}{{client_id=\"{id}\"")))
    };
    proc::wait_for("both clients' metrics", JVM_START_TIMEOUT + TIMEOUT, || {
        let page = metrics(http)?;
        Ok((has(&page, "record_send_total", "app-java") && has(&page, "connection_creation_total", "app-c"))
            .then_some(()))
    })?;
    drop(running);
    java.join().unwrap()?;
    let page = metrics(http)?;
    assert!(has(&page, "record_send_total", "app-java"), "{page}");
    assert_eq!(value(&page, "millrace_telemetry_clients"), Some(2.0));
    assert_eq!(value(&page, "millrace_telemetry_dropped_total"), Some(0.0));
    Ok(())
}
