//! Converts Prometheus metric families to OTLP data points.

use std::time::SystemTime;

use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::metrics::v1::{
    AggregationTemporality, Gauge, Histogram, HistogramDataPoint, Metric, NumberDataPoint, Sum, metric::Data,
    number_data_point::Value,
};
use prometheus::proto::{self, MetricFamily, MetricType};

use super::{nanos, text};

/// Keeps a message under a collector's default limit of 4 MiB.
const MAX_POINTS: usize = 4_000;

/// Splits the series into messages of at most [`MAX_POINTS`] points. `started` is when the counters were 0.
pub fn messages(families: Vec<MetricFamily>, started: u64) -> Vec<Vec<Metric>> {
    let times = Times { started, now: nanos(SystemTime::now()) };
    let mut messages = Vec::new();
    let mut remaining = 0;
    for family in &families {
        let mut samples = family.get_metric();
        while !samples.is_empty() {
            if remaining == 0 {
                messages.push(Vec::new());
                remaining = MAX_POINTS;
            }
            let (now, later) = samples.split_at(remaining.min(samples.len()));
            if let Some(message) = messages.last_mut() {
                message.push(times.metric(family, now));
            }
            remaining -= now.len();
            samples = later;
        }
    }

    messages
}

struct Times {
    started: u64,
    now: u64,
}

impl Times {
    fn metric(&self, family: &MetricFamily, samples: &[proto::Metric]) -> Metric {
        let aggregation_temporality = AggregationTemporality::Cumulative.into();
        let numbers = |value: fn(&proto::Metric) -> f64| samples.iter().map(|s| self.number(s, value(s))).collect();
        let data = match family.get_field_type() {
            MetricType::COUNTER => Data::Sum(Sum {
                data_points: numbers(|sample| sample.get_counter().get_value()),
                aggregation_temporality,
                is_monotonic: true,
            }),
            MetricType::HISTOGRAM => Data::Histogram(Histogram {
                data_points: samples.iter().map(|sample| self.histogram(sample)).collect(),
                aggregation_temporality,
            }),
            // The broker produces no summaries or untyped metrics.
            MetricType::GAUGE | MetricType::SUMMARY | MetricType::UNTYPED => {
                Data::Gauge(Gauge { data_points: numbers(|sample| sample.get_gauge().get_value()) })
            }
        };

        Metric {
            name: family.name().to_owned(),
            description: family.help().to_owned(),
            data: Some(data),
            ..Metric::default()
        }
    }

    fn number(&self, sample: &proto::Metric, value: f64) -> NumberDataPoint {
        NumberDataPoint {
            attributes: attributes(sample),
            start_time_unix_nano: self.started,
            time_unix_nano: self.now,
            value: Some(Value::AsDouble(value)),
            ..NumberDataPoint::default()
        }
    }

    fn histogram(&self, sample: &proto::Metric) -> HistogramDataPoint {
        let histogram = sample.get_histogram();
        let up_to = histogram.get_bucket().iter().map(|bucket| bucket.cumulative_count());
        let mut before = 0;
        let counts =
            up_to.chain([histogram.get_sample_count()]).map(|count| count - std::mem::replace(&mut before, count));

        HistogramDataPoint {
            attributes: attributes(sample),
            start_time_unix_nano: self.started,
            time_unix_nano: self.now,
            count: histogram.get_sample_count(),
            sum: Some(histogram.get_sample_sum()),
            bucket_counts: counts.collect(),
            explicit_bounds: histogram.get_bucket().iter().map(|bucket| bucket.upper_bound()).collect(),
            ..HistogramDataPoint::default()
        }
    }
}

fn attributes(sample: &proto::Metric) -> Vec<KeyValue> {
    sample.get_label().iter().map(|label| text(label.name(), label.value())).collect()
}

#[cfg(test)]
mod tests {
    use prometheus::core::Collector;
    use prometheus::{CounterVec, Histogram, HistogramOpts, Opts};

    use super::*;

    fn families(topics: usize) -> Vec<MetricFamily> {
        let bytes = CounterVec::new(Opts::new("millrace_bytes_total", "Bytes."), &["topic"]).unwrap();
        (0..topics).for_each(|n| bytes.with_label_values(&[n.to_string()]).inc_by(2.0));
        let time = HistogramOpts::new("millrace_time_seconds", "Time.").buckets(vec![0.25, 0.5]);
        let time = Histogram::with_opts(time).unwrap();
        for seconds in [0.125, 0.375, 0.375, 1.0] {
            time.observe(seconds);
        }
        [bytes.collect(), time.collect()].concat()
    }

    #[test]
    fn series_keep_their_names_and_values() {
        let messages = messages(families(2), 7);
        let [bytes, time] = messages[0].as_slice() else { panic!("{messages:?}") };
        let Some(Data::Sum(sum)) = &bytes.data else { panic!("{bytes:?}") };
        assert_eq!((bytes.name.as_str(), sum.is_monotonic, sum.data_points.len()), ("millrace_bytes_total", true, 2));
        assert_eq!(sum.data_points[1].value, Some(Value::AsDouble(2.0)));
        assert!(sum.data_points.iter().any(|point| point.attributes == [text("topic", "1")]));
        let Some(Data::Histogram(histogram)) = &time.data else { panic!("{time:?}") };
        let point = &histogram.data_points[0];
        assert_eq!((point.count, point.sum, point.start_time_unix_nano), (4, Some(1.875), 7));
        assert_eq!((&point.bucket_counts[..], &point.explicit_bounds[..]), (&[1, 2, 1][..], &[0.25, 0.5][..]));
    }

    #[test]
    fn large_exports_are_split() {
        let messages = messages(families(2 * MAX_POINTS + 1), 0);
        let sizes: Vec<usize> = messages.iter().map(Vec::len).collect();
        assert_eq!(sizes, [1, 1, 2]);
    }
}
