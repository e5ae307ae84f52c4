//! Connections, bytes on the wire, and the memory that requests and answers take.

use std::sync::atomic::{AtomicU64, Ordering};

use millrace_api::dispatch::Dispatcher;
use millrace_core::Broker;
use millrace_net::Server;

use super::exposition::Page;
use super::jmx_names::SOCKETS;
use super::series::Series;

const OPEN: Series = Series::gauge("millrace_connections", "Connections that are open, by listener.").bean(
    "kafka.server",
    SOCKETS,
    "connection_count",
);
const ACCEPTED: Series = Series::counter("millrace_connections_accepted_total", "Connections that were served.");
const TURNED_AWAY: Series = Series::counter(
    "millrace_connections_turned_away_total",
    "Connections that were too many for max.connections.per.ip or a quota.",
);
const REFUSED: Series = Series::counter(
    "millrace_connections_refused_total",
    "Connections that were ended because the client broke the protocol or dawdled.",
);
const PANICKED: Series =
    Series::counter("millrace_connections_panicked_total", "Connections that an error of the broker's own ended.");
const IDLE: Series = Series::counter("millrace_connections_idle_total", "Connections that were ended for silence.");
const RECEIVED: Series = Series::counter("millrace_received_bytes_total", "Bytes of requests.");
const SENT: Series = Series::counter("millrace_sent_bytes_total", "Bytes of answers.");
const REQUEST_MEMORY: Series =
    Series::gauge("millrace_request_memory_bytes", "Memory of requests that are being read or handled.");
const ANSWER_MEMORY: Series =
    Series::gauge("millrace_answer_memory_bytes", "Memory of answers that wait for slow readers.");

/// Adds the series of the network layer.
pub fn collect(page: &mut Page<'_>, broker: &Broker, server: &Server<Dispatcher>) {
    let net = server.stats();
    let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    page.many(&OPEN, |out| {
        net.listeners.iter().for_each(|(listener, open)| out.put(&[("listener", listener)], get(open)));
    });
    let counters = [
        (&ACCEPTED, &net.accepted),
        (&TURNED_AWAY, &net.turned_away),
        (&REFUSED, &net.refused),
        (&PANICKED, &net.panicked),
        (&IDLE, &net.idle),
        (&RECEIVED, &net.bytes_in),
        (&SENT, &net.bytes_out),
    ];
    counters.into_iter().for_each(|(series, counter)| page.one(series, get(counter)));
    page.one(&REQUEST_MEMORY, server.request_bytes());
    page.one(&ANSWER_MEMORY, broker.answers.waiting());
}
