//! Metrics of Kinesis streams. A broker counts the calls that it has served, whichever broker leads the shard.

use millrace_kinesis::{Counters, Kinesis};

use crate::metrics::{Page, Series};

const OPEN_SHARDS: Series = Series::gauge("millrace_kinesis_open_shards", "Open shards of a stream.");
const STREAM_AGE: Series =
    Series::gauge("millrace_kinesis_iterator_age_seconds", "The highest iterator age among the shards of a stream.");
const SHARD_AGE: Series = Series::gauge(
    "millrace_kinesis_shard_iterator_age_seconds",
    "Age of the last record that the latest read of a shard returned; 0 if it reached the tip.",
);

/// The series of a stream and of a shard.
macro_rules! counter {
    ($name:literal, $field:ident, $help:literal) => {
        (
            Series::counter(concat!("millrace_kinesis_", $name, "_total"), concat!($help, ", by stream.")),
            Series::counter(concat!("millrace_kinesis_shard_", $name, "_total"), concat!($help, ", by shard.")),
            |counters| counters.$field,
        )
    };
}

type Counter = (Series, Series, fn(&Counters) -> u64);

const COUNTERS: [Counter; 6] = [
    counter!("incoming_bytes", incoming_bytes, "Bytes of keys and data stored by PutRecord and PutRecords"),
    counter!("incoming_records", incoming_records, "Records stored by PutRecord and PutRecords"),
    counter!("outgoing_bytes", outgoing_bytes, "Bytes of keys and data sent by GetRecords and subscriptions"),
    counter!("outgoing_records", outgoing_records, "Records sent by GetRecords and subscriptions"),
    counter!("throttled_records", throttled_records, "Records refused by a shard's rate limit"),
    counter!("throttled_reads", throttled_reads, "GetRecords calls refused by a shard's rate limit"),
];

pub fn collect(page: &mut Page<'_>, kinesis: &Kinesis) {
    let mut streams = kinesis.counters();
    streams.retain(|(name, ..)| page.shows_topic(name));
    let shards = || {
        streams.iter().flat_map(|(stream, _, shards)| shards.iter().map(move |(id, counters)| (stream, id, counters)))
    };
    let seconds = |counters: &Counters| counters.iterator_age_ms as f64 / 1000.0;
    page.many(&OPEN_SHARDS, |out| streams.iter().for_each(|(stream, open, _)| out.put(&[("stream", stream)], *open)));
    page.many(&STREAM_AGE, |out| {
        for (stream, _, shards) in &streams {
            out.put(&[("stream", stream)], shards.iter().map(|(_, counters)| seconds(counters)).fold(0.0, f64::max));
        }
    });
    page.many(&SHARD_AGE, |out| {
        for (stream, id, counters) in shards() {
            out.put(&[("stream", stream), ("shard", id)], seconds(counters));
        }
    });

    for (of_stream, of_shard, value) in &COUNTERS {
        page.many(of_stream, |out| {
            for (stream, _, shards) in &streams {
                out.put(&[("stream", stream)], shards.iter().map(|(_, counters)| value(counters)).sum::<u64>());
            }
        });
        page.many(of_shard, |out| {
            for (stream, id, counters) in shards() {
                out.put(&[("stream", stream), ("shard", id)], value(counters));
            }
        });
    }
}
