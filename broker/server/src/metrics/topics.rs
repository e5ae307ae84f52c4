//! Traffic metrics (Kafka's `BrokerTopicMetrics`), for the broker and for each topic that has had traffic.

use std::sync::Arc;

use millrace_config::Level;
use millrace_core::Broker;
use millrace_replica::{HostedTopic, Traffic};

use super::exposition::Page;
use super::series::Series;

const fn traffic(name: &'static str, help: &'static str, bean: &'static str) -> Series {
    Series::counter(name, help).bean("kafka.server", "BrokerTopicMetrics", bean)
}

type Value = fn(&Traffic) -> u64;

/// The broker-wide series, the per-topic series and their value.
const SERIES: [(Series, Series, Value); 7] = [
    (
        traffic("millrace_produced_bytes_total", "Bytes of record batches produced.", "BytesInPerSec"),
        traffic("millrace_topic_produced_bytes_total", "Bytes produced to a topic.", "BytesInPerSec"),
        |traffic| traffic.bytes_in,
    ),
    (
        traffic("millrace_consumed_bytes_total", "Bytes of record batches sent to consumers.", "BytesOutPerSec"),
        traffic("millrace_topic_consumed_bytes_total", "Bytes of a topic sent to consumers.", "BytesOutPerSec"),
        |traffic| traffic.bytes_out,
    ),
    (
        traffic("millrace_produced_records_total", "Records produced.", "MessagesInPerSec"),
        traffic("millrace_topic_produced_records_total", "Records produced to a topic.", "MessagesInPerSec")
            .at(Level::PerTopicPerBroker),
        |traffic| traffic.messages_in,
    ),
    (
        traffic("millrace_produce_requests_total", "Batches received from producers.", "TotalProduceRequestsPerSec")
            .at(Level::PerBroker),
        traffic(
            "millrace_topic_produce_requests_total",
            "Batches received from producers for a topic.",
            "TotalProduceRequestsPerSec",
        )
        .at(Level::PerTopicPerBroker),
        |traffic| traffic.produces,
    ),
    (
        traffic(
            "millrace_fetch_requests_total",
            "Consumer fetches, counted per partition read. A session skips idle ones for up to 5 s.",
            "TotalFetchRequestsPerSec",
        )
        .at(Level::PerBroker),
        traffic(
            "millrace_topic_fetch_requests_total",
            "Consumer fetches of a topic, counted per partition read. A session skips idle ones for up to 5 s.",
            "TotalFetchRequestsPerSec",
        )
        .at(Level::PerTopicPerBroker),
        |traffic| traffic.fetches,
    ),
    (
        traffic("millrace_failed_produce_total", "Batches rejected or not stored.", "FailedProduceRequestsPerSec"),
        traffic(
            "millrace_topic_failed_produce_total",
            "Batches for a topic rejected or not stored.",
            "FailedProduceRequestsPerSec",
        )
        .at(Level::PerTopicPerBroker),
        |traffic| traffic.failed_produce,
    ),
    (
        traffic(
            "millrace_failed_fetch_total",
            "Fetches that failed with a storage error.",
            "FailedFetchRequestsPerSec",
        ),
        traffic(
            "millrace_topic_failed_fetch_total",
            "Fetches of a topic that failed with a storage error.",
            "FailedFetchRequestsPerSec",
        )
        .at(Level::PerTopicPerBroker),
        |traffic| traffic.failed_fetch,
    ),
];

/// Adds the series of topics.
pub fn collect(page: &mut Page<'_>, broker: &Broker) {
    let (topics, all) = broker.replicas.traffic();
    let shown = |(topic, traffic): &(Arc<HostedTopic>, Traffic)| !traffic.is_none() && page.shows_topic(topic.name());
    let shown: Vec<_> = topics.into_iter().filter(shown).collect();
    for (total, per_topic, value) in &SERIES {
        page.one(total, value(&all));
        page.many(per_topic, |out| {
            for (topic, traffic) in shown.iter() {
                out.put(&[("topic", topic.name())], value(traffic));
            }
        });
    }
}
