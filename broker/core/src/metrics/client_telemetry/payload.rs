//! Reads the gauges and sums of an OpenTelemetry `MetricsData` message.
//!
//! Nested messages are decoded one at a time. Decoding the whole tree would take a hundred times the input's size.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::{DecodeError, Message};

/// Longer names and label values drop their data point, as do more labels.
const MAX_TEXT_BYTES: usize = 255;
const MAX_LABELS: usize = 32;
/// What a series and a label take in memory besides their text.
const ENTRY_BYTES: usize = 96;

/// Labels that the broker adds, and a client cannot set.
pub const OWN_LABELS: [&str; 3] = ["client_id", "client_instance_id", "principal"];

/// A metric name and its labels. Names have only the characters that Prometheus allows.
pub type Series = (String, BTreeMap<String, String>);

#[derive(Debug, Default)]
pub struct Samples {
    pub values: BTreeMap<Series, f64>,
    /// The memory that `values` takes.
    pub bytes: usize,
    /// Data points that exceeded a limit.
    pub dropped: u64,
    is_full: bool,
}

/// `MetricsData`, `Resource`, `Gauge` and `Sum` have their list in field 1, and `ScopeMetrics` in field 2.
#[derive(Message)]
struct First {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    items: Vec<Bytes>,
}

#[derive(Message)]
struct Second {
    #[prost(bytes = "bytes", repeated, tag = "2")]
    items: Vec<Bytes>,
}

#[derive(Message)]
struct ResourceMetrics {
    #[prost(message, optional, tag = "1")]
    resource: Option<First>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    scopes: Vec<Bytes>,
}

#[derive(Message)]
struct Metric {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, optional, tag = "5")]
    gauge: Option<First>,
    #[prost(message, optional, tag = "7")]
    sum: Option<First>,
}

#[derive(Message)]
struct NumberDataPoint {
    #[prost(double, optional, tag = "4")]
    as_double: Option<f64>,
    #[prost(sfixed64, optional, tag = "6")]
    as_int: Option<i64>,
    #[prost(bytes = "bytes", repeated, tag = "7")]
    attributes: Vec<Bytes>,
}

#[derive(Message)]
struct KeyValue {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, optional, tag = "2")]
    value: Option<AnyValue>,
}

#[derive(Clone, Message)]
struct AnyValue {
    #[prost(string, optional, tag = "1")]
    text: Option<String>,
    #[prost(int64, optional, tag = "3")]
    int: Option<i64>,
}

/// Keeps the metrics that are `requested`, up to `max_bytes` of memory.
pub fn read(payload: Bytes, requested: impl Fn(&str) -> bool, max_bytes: usize) -> Result<Samples, DecodeError> {
    let mut samples = Samples::default();
    for resource in First::decode(payload)?.items {
        let ResourceMetrics { resource, scopes } = ResourceMetrics::decode(resource)?;
        let common = labels(resource.unwrap_or_default().items)?;
        for scope in scopes {
            for metric in Second::decode(scope)?.items {
                let Metric { name, gauge, sum } = Metric::decode(metric)?;
                for point in gauge.or(sum).filter(|_| requested(&name)).unwrap_or_default().items {
                    let point = NumberDataPoint::decode(point)?;
                    let Some(value) = point.as_double.or(point.as_int.map(|int| int as f64)) else { continue };
                    match (&common, labels(point.attributes)?) {
                        (Some(common), Some(own)) if !samples.is_full && name.len() <= MAX_TEXT_BYTES => {
                            let name = identifier(name.strip_prefix("org.apache.kafka.").unwrap_or(&name));
                            samples.add((name, common.clone().into_iter().chain(own).collect()), value, max_bytes);
                        }
                        _ => samples.dropped += 1,
                    }
                }
            }
        }
    }

    Ok(samples)
}

impl Samples {
    fn add(&mut self, series: Series, value: f64, max_bytes: usize) {
        let labels: usize = series.1.iter().map(|(name, value)| ENTRY_BYTES + name.len() + value.len()).sum();
        let bytes = ENTRY_BYTES + series.0.len() + labels;
        if self.bytes + bytes > max_bytes {
            self.dropped += 1;
            self.is_full = true;
        } else {
            // A duplicate counts too, which bounds the work.
            self.values.insert(series, value);
            self.bytes += bytes;
        }
    }
}

/// `None` if they exceed a limit. Leaves out labels that Prometheus or the broker reserves.
fn labels(attributes: Vec<Bytes>) -> Result<Option<BTreeMap<String, String>>, DecodeError> {
    let mut labels = BTreeMap::new();
    for (at, attribute) in attributes.into_iter().enumerate() {
        let KeyValue { key, value } = KeyValue::decode(attribute)?;
        let value = value.and_then(|value| value.text.or(value.int.map(|int| int.to_string()))).unwrap_or_default();
        if at >= MAX_LABELS || key.len().max(value.len()) > MAX_TEXT_BYTES {
            return Ok(None);
        }
        let name = identifier(&key);
        if name.starts_with(|c: char| c.is_ascii_alphabetic()) && !OWN_LABELS.contains(&&*name) && !value.is_empty() {
            labels.insert(name, value.replace(char::is_control, " "));
        }
    }

    Ok(Some(labels))
}

fn identifier(text: &str) -> String {
    text.replace(|c: char| !c.is_ascii_alphanumeric(), "_")
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// One gauge with a data point for each label.
    pub fn gauge(name: &str, labels: &[(&str, &str)]) -> Bytes {
        let nested = |message: &dyn Fn() -> Vec<u8>| vec![Bytes::from(message())];
        let point = |(key, value): &(&str, &str)| {
            let value = Some(AnyValue { text: Some(value.to_string()), int: None });
            let attributes = nested(&|| KeyValue { key: key.to_string(), value: value.clone() }.encode_to_vec());
            Bytes::from(NumberDataPoint { as_double: None, as_int: Some(7), attributes }.encode_to_vec())
        };
        let metric =
            Metric { name: name.into(), gauge: Some(First { items: labels.iter().map(point).collect() }), sum: None };
        let scopes = nested(&|| Second { items: nested(&|| metric.encode_to_vec()) }.encode_to_vec());
        let resource = ResourceMetrics { resource: None, scopes };
        First { items: nested(&|| resource.encode_to_vec()) }.encode_to_vec().into()
    }

    #[test]
    fn names_are_made_safe_and_limits_drop_points() {
        let long = "x".repeat(MAX_TEXT_BYTES + 1);
        let payload = gauge("org.apache.kafka.a.b\n# c", &[("node-id", "1\n"), ("principal", "root"), ("t", &long)]);
        let samples = read(payload.clone(), |_| true, 10_000).unwrap();
        let expected = [BTreeMap::new(), BTreeMap::from([("node_id".to_owned(), "1 ".to_owned())])];
        assert_eq!(samples.values, expected.map(|labels| (("a_b___c".to_owned(), labels), 7.0)).into());
        assert_eq!(samples.dropped, 1);
        assert_eq!(read(payload.clone(), |_| true, 10).unwrap().dropped, 3);
        assert!(read(payload.clone(), |_| false, 10_000).unwrap().values.is_empty());
        assert!(read(payload.slice(..20), |_| true, 10_000).is_err());
    }
}
