//! Metrics of event source mappings. The broker that runs a mapping reports it.

use std::sync::atomic::Ordering::Relaxed;

use millrace_lambda::{Lambda, Stats};

use crate::metrics::{Page, Series};

const INVOCATIONS: Series =
    Series::counter("millrace_lambda_invocations_total", "Invocations by an event source mapping.");
const ERRORS: Series =
    Series::counter("millrace_lambda_errors_total", "Invocations and reads of a mapping that failed.");
const DELIVERED: Series =
    Series::counter("millrace_lambda_delivered_records_total", "Records that the function accepted.");
const DISCARDED: Series = Series::counter(
    "millrace_lambda_discarded_records_total",
    "Records that a mapping gave up on. They are at its failure destination, if it has one.",
);
const FAILING: Series = Series::gauge("millrace_lambda_failing", "1 from a mapping's failure until its next success.");

type Value = (Series, fn(&Stats) -> u64);

const VALUES: [Value; 5] = [
    (INVOCATIONS, |stats| stats.invocations.load(Relaxed)),
    (ERRORS, |stats| stats.errors.load(Relaxed)),
    (DELIVERED, |stats| stats.delivered_records.load(Relaxed)),
    (DISCARDED, |stats| stats.discarded_records.load(Relaxed)),
    (FAILING, |stats| stats.is_failing.load(Relaxed).into()),
];

pub fn collect(page: &mut Page<'_>, lambda: &Lambda) {
    let mappings = lambda.stats();
    for (series, value) in &VALUES {
        page.many(series, |out| {
            for (uuid, stats) in &mappings {
                out.put(&[("mapping", uuid), ("function", &stats.function.lock())], value(stats));
            }
        });
    }
}
