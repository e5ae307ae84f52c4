//! The metrics that clients put with CloudWatch's PutMetricData. Each dimension is a label.

use std::time::Instant;

use millrace_cloudwatch::{CloudWatch, Statistics};

use crate::metrics::{Page, Series};

const SAMPLES: Series = Series::counter("millrace_cloudwatch_samples_total", "Samples of a metric that clients put.");
const SUM: Series = Series::counter("millrace_cloudwatch_sum_total", "The sum of those samples.");
const MINIMUM: Series =
    Series::gauge("millrace_cloudwatch_minimum", "The lowest sample of a metric's latest data point.");
const MAXIMUM: Series =
    Series::gauge("millrace_cloudwatch_maximum", "The highest sample of a metric's latest data point.");
const DROPPED: Series =
    Series::counter("millrace_cloudwatch_dropped_total", "Data points that exceeded the limit of series.");

type Value = (Series, fn(&Statistics) -> f64);

const VALUES: [Value; 4] = [
    (SAMPLES, |statistics| statistics.samples),
    (SUM, |statistics| statistics.sum),
    (MINIMUM, |statistics| statistics.minimum),
    (MAXIMUM, |statistics| statistics.maximum),
];

pub fn collect(page: &mut Page<'_>, cloudwatch: &CloudWatch) {
    let all = cloudwatch.series(Instant::now());
    if all.is_empty() {
        return;
    }

    page.one(&DROPPED, cloudwatch.dropped());
    for (series, value) in &VALUES {
        page.many(series, |out| {
            for (key, statistics) in &all {
                // Prometheus gives a Kubernetes target a label `namespace` of its own.
                let own = [("cloudwatch_namespace", &*key.namespace), ("metric", &*key.metric), ("unit", key.unit)];
                let dimensions = key.dimensions.iter().map(|(name, value)| (&**name, &**value));
                out.put(&own.into_iter().chain(dimensions).collect::<Vec<_>>(), value(statistics));
            }
        });
    }
}
