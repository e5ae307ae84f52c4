//! Who comes in: TLS, log-ins, clients that are refused something, and those that have to wait.

use std::sync::atomic::Ordering;
use std::time::SystemTime;

use millrace_core::Broker;
use millrace_net::NetStats;
use millrace_net::tls::TlsListeners;

use super::exposition::Page;
use super::series::Series;

const HANDSHAKES: Series = Series::counter("millrace_tls_handshakes_total", "TLS handshakes that succeeded.");
const BROKEN: Series = Series::counter("millrace_tls_handshake_failures_total", "TLS handshakes that failed.");
const EXPIRY: Series = Series::gauge(
    "millrace_tls_certificate_expiry_timestamp_seconds",
    "End of a listener's certificate, in seconds since 1970.",
);
const LOGINS: Series =
    Series::counter("millrace_successful_authentications_total", "Clients that proved who they are.");
const FAILED: Series =
    Series::counter("millrace_failed_authentications_total", "Clients that were turned away while they logged in.");
const THROTTLED: Series =
    Series::counter("millrace_throttled_requests_total", "Requests after which a client had to wait for its quota.");
const DENIALS: Series = Series::counter(
    "millrace_authorization_denials_total",
    "Operations that access rules refused, by principal; without a name: all after the first 100.",
);

/// Adds when certificates end.
pub fn certificates(page: &mut Page<'_>, listeners: &TlsListeners) {
    page.many(&EXPIRY, |out| {
        for tls in listeners.iter() {
            let expires = tls.context().expires().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
            out.put(&[("listener", tls.listener())], expires.as_secs());
        }
    });
}

/// Adds the series of TLS, log-ins, access rules and quotas.
pub fn collect(page: &mut Page<'_>, broker: &Broker, net: &NetStats) {
    let logins = &broker.metrics.logins;
    let counters = [
        (&HANDSHAKES, &net.handshakes),
        (&BROKEN, &net.handshakes_failed),
        (&LOGINS, &logins.succeeded),
        (&FAILED, &logins.failed),
        (&THROTTLED, &broker.metrics.throttled),
    ];
    counters.into_iter().for_each(|(series, counter)| page.one(series, counter.load(Ordering::Relaxed)));
    page.many(&DENIALS, |out| {
        for (principal, count) in broker.authorizer.denials().each() {
            let name = principal.map(|principal| principal.to_string()).unwrap_or_default();
            out.put(&[("principal", &name)], count);
        }
    });
}
