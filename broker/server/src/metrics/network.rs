//! Connection, traffic and request memory metrics.

use std::sync::atomic::{AtomicU64, Ordering};

use millrace_api::dispatch::Dispatcher;
use millrace_core::Broker;
use millrace_net::Server;

use super::exposition::Page;
use super::jmx_names::SOCKETS;
use super::series::Series;

const OPEN: Series = Series::gauge("millrace_connections", "Open connections, by listener.").bean(
    "kafka.server",
    SOCKETS,
    "connection_count",
);
const ACCEPTED: Series = Series::counter("millrace_connections_accepted_total", "Accepted connections.");
const REJECTED: Series = Series::counter(
    "millrace_connections_turned_away_total",
    "Connections rejected by max.connections.per.ip or a quota.",
);
const REFUSED: Series = Series::counter(
    "millrace_connections_refused_total",
    "Connections closed for a protocol violation or a stalled client.",
);
const PANICKED: Series =
    Series::counter("millrace_connections_panicked_total", "Connections closed by a panic in the broker.");
const IDLE: Series = Series::counter("millrace_connections_idle_total", "Connections closed by the idle timeout.");
const RECEIVED: Series = Series::counter("millrace_received_bytes_total", "Bytes of requests.");
const SENT: Series = Series::counter("millrace_sent_bytes_total", "Bytes of responses.");
const REQUEST_MEMORY: Series =
    Series::gauge("millrace_request_memory_bytes", "Memory of requests that are being read or handled.");
const RESPONSE_MEMORY: Series =
    Series::gauge("millrace_answer_memory_bytes", "Memory of responses queued for slow clients.");

/// Adds the series of the network layer.
pub fn collect(page: &mut Page<'_>, broker: &Broker, server: &Server<Dispatcher>) {
    let net = server.stats();
    let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    page.many(&OPEN, |out| {
        for (listener, open) in net.listeners.iter() {
            out.put(&[("listener", listener)], get(open));
        }
    });

    let counters = [
        (&ACCEPTED, &net.accepted),
        (&REJECTED, &net.rejected_per_ip),
        (&REFUSED, &net.refused),
        (&PANICKED, &net.panicked),
        (&IDLE, &net.idle),
        (&RECEIVED, &net.bytes_in),
        (&SENT, &net.bytes_out),
    ];

    for (series, counter) in counters {
        page.one(series, get(counter));
    }
    page.one(&REQUEST_MEMORY, server.request_bytes());
    page.one(&RESPONSE_MEMORY, broker.fetch.response_memory.waiting());
}
