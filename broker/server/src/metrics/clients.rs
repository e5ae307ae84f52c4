//! The metrics that clients push (KIP-714).

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Instant;

use millrace_core::Broker;
use millrace_core::metrics::client_telemetry::OWN_LABELS;
use prometheus::proto::{Metric, MetricType};

use super::exposition::Page;
use super::series::{Series, family, label, set_value};

/// No series of the broker has this prefix.
const PREFIX: &str = "millrace_client_";

const CLIENTS: Series = Series::gauge("millrace_telemetry_clients", "Clients whose pushed metrics this broker holds.");
const DROPPED: Series =
    Series::counter("millrace_telemetry_dropped_total", "Data points that clients pushed and that exceeded a limit.");

/// Every pushed series is a gauge, so that clients cannot disagree about a name's type.
pub fn collect(page: &mut Page<'_>, broker: &Broker) {
    let clients = broker.metrics.clients.latest(Instant::now());
    page.one(&CLIENTS, clients.len());
    page.one(&DROPPED, broker.metrics.clients.dropped.load(Ordering::Relaxed));

    let mut by_name: BTreeMap<&str, Vec<Metric>> = BTreeMap::new();
    for (key, samples) in &clients {
        for ((name, labels), value) in samples.values.iter().filter(|_| page.reserve_line()) {
            let labels = OWN_LABELS.into_iter().zip(key).chain(labels.iter().map(|(name, value)| (&**name, value)));
            let mut metric = Metric::from_label(labels.map(|(name, value)| label(name, value)).collect());
            set_value(&mut metric, MetricType::GAUGE, *value);
            by_name.entry(name).or_default().push(metric);
        }
    }

    let named = |(name, metrics)| family(&format!("{PREFIX}{name}"), "Pushed by a client.", MetricType::GAUGE, metrics);
    page.foreign(by_name.into_iter().map(named).collect());
}
