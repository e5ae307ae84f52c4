//! What goes through topics: Kafka's `BrokerTopicMetrics`, of this broker and of each topic that was ever used.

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

/// Of all topics, of each one, and which number it is.
const SERIES: [(Series, Series, Value); 7] = [
    (
        traffic("millrace_produced_bytes_total", "Bytes of record batches that were written here.", "BytesInPerSec"),
        traffic("millrace_topic_produced_bytes_total", "Bytes that were written to a topic here.", "BytesInPerSec"),
        |traffic| traffic.bytes_in,
    ),
    (
        traffic("millrace_consumed_bytes_total", "Bytes of record batches that consumers were sent.", "BytesOutPerSec"),
        traffic("millrace_topic_consumed_bytes_total", "Bytes that consumers of a topic were sent.", "BytesOutPerSec"),
        |traffic| traffic.bytes_out,
    ),
    (
        traffic("millrace_produced_records_total", "Records that were written here.", "MessagesInPerSec"),
        traffic(
            "millrace_topic_produced_records_total",
            "Records that were written to a topic here.",
            "MessagesInPerSec",
        )
        .at(Level::PerTopicPerBroker),
        |traffic| traffic.messages_in,
    ),
    (
        traffic(
            "millrace_produce_requests_total",
            "Batches that were to be written here.",
            "TotalProduceRequestsPerSec",
        )
        .at(Level::PerBroker),
        traffic(
            "millrace_topic_produce_requests_total",
            "Batches that were to be written to a topic here.",
            "TotalProduceRequestsPerSec",
        )
        .at(Level::PerTopicPerBroker),
        |traffic| traffic.produces,
    ),
    (
        traffic(
            "millrace_fetch_requests_total",
            "How often consumers asked for records, counted for each partition.",
            "TotalFetchRequestsPerSec",
        )
        .at(Level::PerBroker),
        traffic(
            "millrace_topic_fetch_requests_total",
            "How often consumers asked for records of a topic, counted for each partition.",
            "TotalFetchRequestsPerSec",
        )
        .at(Level::PerTopicPerBroker),
        |traffic| traffic.fetches,
    ),
    (
        traffic(
            "millrace_failed_produce_total",
            "Batches that were refused, or could not be stored.",
            "FailedProduceRequestsPerSec",
        ),
        traffic(
            "millrace_topic_failed_produce_total",
            "Batches for a topic that were refused, or could not be stored.",
            "FailedProduceRequestsPerSec",
        )
        .at(Level::PerTopicPerBroker),
        |traffic| traffic.failed_produce,
    ),
    (
        traffic("millrace_failed_fetch_total", "Reads that storage failed.", "FailedFetchRequestsPerSec"),
        traffic(
            "millrace_topic_failed_fetch_total",
            "Reads of a topic that storage failed.",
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
    for (of_all, of_each, value) in &SERIES {
        page.one(of_all, value(&all));
        page.many(of_each, |out| {
            shown.iter().for_each(|(topic, traffic)| out.put(&[("topic", topic.name())], value(traffic)));
        });
    }
}
