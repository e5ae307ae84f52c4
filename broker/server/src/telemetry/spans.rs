//! Converts a sampled request to an OpenTelemetry span.

use std::time::Duration;

use millrace_core::metrics::TracedRequest;
use millrace_net::RequestTiming;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::{Span, span::SpanKind};

use super::{attribute, nanos, text};
use crate::metrics::name_of;

pub fn span(traced: &TracedRequest) -> Span {
    let RequestTiming { queue_us, local_us, remote_us, response_us, total_us, .. } = traced.spent;
    let number = |key, number: u64| attribute(key, Value::IntValue(i64::try_from(number).unwrap_or(i64::MAX)));
    Span {
        trace_id: rand::random::<[u8; 16]>().to_vec(),
        span_id: rand::random::<[u8; 8]>().to_vec(),
        name: name_of(traced.spent.api_key, traced.from_follower).to_owned(),
        kind: SpanKind::Server.into(),
        start_time_unix_nano: nanos(traced.ended - Duration::from_micros(total_us)),
        end_time_unix_nano: nanos(traced.ended),
        attributes: vec![
            text("client.address", &traced.client.ip().to_canonical().to_string()),
            number("client.port", traced.client.port().into()),
            number("millrace.queue_us", queue_us),
            number("millrace.local_us", local_us),
            number("millrace.remote_us", remote_us),
            number("millrace.response_us", response_us),
        ],
        ..Span::default()
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    const PRODUCE: i16 = 0;

    #[test]
    fn a_span_lasts_as_long_as_its_request() {
        let spent =
            RequestTiming { api_key: PRODUCE, queue_us: 1, local_us: 2, remote_us: 3, response_us: 4, total_us: 10 };
        let client = "10.0.0.7:50000".parse().unwrap();
        let span = span(&TracedRequest { spent, from_follower: false, client, ended: SystemTime::now() });
        assert_eq!((span.end_time_unix_nano - span.start_time_unix_nano, span.trace_id.len()), (10_000, 16));
        assert!(span.attributes.contains(&text("client.address", "10.0.0.7")));
        assert!(span.attributes.contains(&attribute("millrace.remote_us", Value::IntValue(3))));
    }
}
