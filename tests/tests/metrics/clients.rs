//! Client telemetry (KIP-714) from librdkafka and Kafka's Java client.

use anyhow::Result;
use millrace_tests::harness::{kafka_tool, metrics, proc};
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::{TIMEOUT, start, value};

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
    let load = "--topic t --num-records 40 --throughput 10 --record-size 10 --command-property client.id=app-java";
    tool("ProducerPerformance", format!("--bootstrap-server {} {load}", broker.addr()))?;
    let has = |page: &str, name: &str, id: &str| {
        page.lines().any(|line| line.starts_with(&format!("millrace_client_producer_{name}{{client_id=\"{id}\"")))
    };
    let page = proc::wait_for("both clients' metrics", TIMEOUT, || {
        let page = metrics(http)?;
        Ok((has(&page, "record_send_total", "app-java") && has(&page, "connection_creation_total", "app-c"))
            .then_some(page))
    })?;
    assert_eq!(value(&page, "millrace_telemetry_clients"), Some(2.0));
    assert_eq!(value(&page, "millrace_telemetry_dropped_total"), Some(0.0));
    Ok(())
}
