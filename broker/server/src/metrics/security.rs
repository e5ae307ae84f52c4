//! TLS, authentication, authorization and throttling metrics.

use std::sync::atomic::Ordering;
use std::time::SystemTime;

use millrace_core::Broker;
use millrace_net::NetStats;
use millrace_net::tls::TlsListeners;

use super::exposition::Page;
use super::series::Series;

const HANDSHAKES: Series = Series::counter("millrace_tls_handshakes_total", "TLS handshakes that succeeded.");
const FAILED_HANDSHAKES: Series =
    Series::counter("millrace_tls_handshake_failures_total", "TLS handshakes that failed.");
const EXPIRY: Series = Series::gauge(
    "millrace_tls_certificate_expiry_timestamp_seconds",
    "Expiry of a listener's certificate, in seconds since the Unix epoch.",
);
const AUTHENTICATIONS: Series =
    Series::counter("millrace_successful_authentications_total", "Successful authentications.");
const FAILED_AUTHENTICATIONS: Series =
    Series::counter("millrace_failed_authentications_total", "Failed authentications.");
const THROTTLED: Series = Series::counter("millrace_throttled_requests_total", "Requests throttled by a quota.");
const DENIALS: Series = Series::counter(
    "millrace_authorization_denials_total",
    "Operations denied by ACLs, by principal. Principals after the first 100 share an empty label.",
);

/// Adds the certificates' expiry times.
pub fn certificates(page: &mut Page<'_>, listeners: &TlsListeners) {
    page.many(&EXPIRY, |out| {
        for tls in listeners.iter() {
            let expires = tls.context().expires().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
            out.put(&[("listener", tls.listener())], expires.as_secs());
        }
    });
}

/// Adds the series of TLS, authentication, ACLs and quotas.
pub fn collect(page: &mut Page<'_>, broker: &Broker, net: &NetStats) {
    let logins = &broker.metrics.authentications;
    let counters = [
        (&HANDSHAKES, &net.handshakes),
        (&FAILED_HANDSHAKES, &net.handshakes_failed),
        (&AUTHENTICATIONS, &logins.succeeded),
        (&FAILED_AUTHENTICATIONS, &logins.failed),
        (&THROTTLED, &broker.metrics.throttled),
    ];

    for (series, counter) in counters {
        page.one(series, counter.load(Ordering::Relaxed));
    }

    page.many(&DENIALS, |out| {
        for (principal, count) in broker.security.authorizer.denials().counts() {
            let name = principal.map(|principal| principal.to_string()).unwrap_or_default();
            out.put(&[("principal", &name)], count);
        }
    });
}
