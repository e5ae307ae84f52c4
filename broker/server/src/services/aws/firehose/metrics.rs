//! Metrics of Firehose. Only the broker that runs a delivery reports its gauges.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use millrace_aws::Timestamp;
use millrace_firehose::{Firehose, Stats};

use crate::metrics::{Page, Series};

const LABEL: &str = "delivery_stream";

const MEMORY: Series = Series::gauge(
    "millrace_firehose_memory_bytes",
    "The part of aws.firehose.memory.bytes that deliveries have reserved.",
);
const INCOMING_RECORDS: Series =
    Series::counter("millrace_firehose_incoming_records_total", "Records stored by PutRecord and PutRecordBatch.");
const INCOMING_BYTES: Series =
    Series::counter("millrace_firehose_incoming_bytes_total", "Bytes of data stored by PutRecord and PutRecordBatch.");
const DELIVERED_RECORDS: Series =
    Series::counter("millrace_firehose_delivered_records_total", "Records that the destination accepted.");
const DELIVERED_BYTES: Series =
    Series::counter("millrace_firehose_delivered_bytes_total", "Bytes of the delivered records, before compression.");
const FAILED_RECORDS: Series =
    Series::counter("millrace_firehose_failed_records_total", "Records written under the error prefix.");
const ERRORS: Series = Series::counter("millrace_firehose_errors_total", "Delivery attempts that failed.");
const FAILING: Series = Series::gauge("millrace_firehose_failing", "1 from a failed delivery until a successful one.");
const LAG: Series = Series::gauge("millrace_firehose_lag_records", "Offsets of the source that are not delivered yet.");
const AGE: Series =
    Series::gauge("millrace_firehose_oldest_record_age_seconds", "Age of the oldest record that is not delivered yet.");

type Counter = (Series, fn(&Stats) -> &AtomicU64);
type Gauge = (Series, fn(&Stats) -> f64);

const COUNTERS: [Counter; 6] = [
    (INCOMING_RECORDS, |stats| &stats.incoming_records),
    (INCOMING_BYTES, |stats| &stats.incoming_bytes),
    (DELIVERED_RECORDS, |stats| &stats.delivered_records),
    (DELIVERED_BYTES, |stats| &stats.delivered_bytes),
    (FAILED_RECORDS, |stats| &stats.failed_records),
    (ERRORS, |stats| &stats.errors),
];

const GAUGES: [Gauge; 3] = [
    (FAILING, |stats| stats.is_failing.load(Relaxed).into()),
    (LAG, |stats| stats.lag.load(Relaxed) as f64),
    (AGE, |stats| match stats.oldest_arrival.load(Relaxed) {
        0 => 0.0,
        arrival => Timestamp::now().0.saturating_sub(arrival).max(0) as f64 / 1000.0,
    }),
];

pub fn collect(page: &mut Page<'_>, firehose: &Firehose) {
    let streams = firehose.stats();
    if streams.is_empty() {
        return;
    }

    page.one(&MEMORY, firehose.reserved_bytes());
    for (series, counter) in &COUNTERS {
        page.many(series, |out| {
            for (name, it) in streams.iter() {
                out.put(&[(LABEL, name)], counter(it).load(Relaxed));
            }
        });
    }

    for (series, gauge) in &GAUGES {
        let owned = streams.iter().filter(|(_, stats)| stats.is_owner.load(Relaxed));
        page.many(series, |out| owned.for_each(|(name, stats)| out.put(&[(LABEL, name)], gauge(stats))));
    }
}
