//! Request counts and times, by API.

use millrace_api::table::{ROWS, row};
use millrace_config::Level;
use millrace_core::metrics::HistogramSnapshot;
use millrace_core::metrics::requests::{FETCH, FOLLOWER_FETCH_SLOT, Phase, RequestMetrics, api_slot};

use super::exposition::Page;
use super::series::Series;

const MALFORMED: Series = Series::counter("millrace_malformed_requests_total", "Malformed or unsupported requests.");
const REQUESTS: Series = Series::counter("millrace_requests_total", "Completed requests, by API.").bean(
    "kafka.network",
    "RequestMetrics",
    "RequestsPerSec",
);

const fn time(name: &'static str, help: &'static str, bean: &'static str) -> Series {
    Series::histogram(name, help).bean("kafka.network", "RequestMetrics", bean)
}

const TOTAL: Series = time(
    "millrace_request_total_seconds",
    "Time from the last byte of a request to the last byte of its response.",
    "TotalTimeMs",
);
const QUEUE: Series =
    time("millrace_request_queue_seconds", "Time before a request's handler started.", "RequestQueueTimeMs")
        .at(Level::PerBroker);
const LOCAL: Series =
    time("millrace_request_local_seconds", "Time in the handler until it finished or had to wait.", "LocalTimeMs");
const REMOTE: Series = time(
    "millrace_request_remote_seconds",
    "Time that a request waited for the disk, other replicas, the controller or new records.",
    "RemoteTimeMs",
)
.at(Level::PerBroker);
const RESPONSE: Series =
    time("millrace_request_response_seconds", "Time that a response waited for its socket.", "ResponseSendTimeMs")
        .at(Level::PerBroker);
const THROTTLE: Series = time(
    "millrace_request_throttle_seconds",
    "Time that a connection was muted after a request to enforce a quota.",
    "ThrottleTimeMs",
)
.at(Level::PerBroker);

/// An API's `request` label. Follower and consumer fetches have separate labels.
pub fn name_of(api_key: i16, follows: bool) -> &'static str {
    match (api_key, follows) {
        (FETCH, false) => "FetchConsumer",
        (FETCH, true) => "FetchFollower",
        (key, _) => row(key).map_or("unknown", |row| row.name),
    }
}

/// Adds the series of requests.
pub fn collect(page: &mut Page<'_>, requests: &RequestMetrics, malformed: u64) {
    let apis = ROWS.iter().map(|row| (name_of(row.key, false), api_slot(row.key)));
    let served: Vec<(&str, usize, HistogramSnapshot)> = apis
        .chain([(name_of(FETCH, true), FOLLOWER_FETCH_SLOT)])
        .map(|(name, place)| (name, place, requests.sum(place, |phases| &phases.total, None)))
        .filter(|(.., total)| total.count() > 0)
        .collect();
    page.many(&REQUESTS, |out| served.iter().for_each(|(name, _, total)| out.put(&[("request", name)], total.count())));
    page.one(&MALFORMED, malformed);
    page.many(&TOTAL, |out| served.iter().for_each(|(name, _, total)| out.spread(&[("request", name)], total)));

    let phases: [(&Series, Phase); 5] = [
        (&QUEUE, |phases| &phases.queue),
        (&LOCAL, |phases| &phases.local),
        (&REMOTE, |phases| &phases.remote),
        (&RESPONSE, |phases| &phases.response),
        (&THROTTLE, |phases| &phases.throttle),
    ];

    for (series, phase) in phases {
        page.many(series, |out| {
            for (name, place, total) in &served {
                out.spread(&[("request", name)], &requests.sum(*place, phase, Some(total.count())));
            }
        });
    }
}
