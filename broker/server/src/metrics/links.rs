//! Metrics of links. Each broker reports the copied partitions that it leads.

use millrace_core::Broker;
use millrace_wire::extensions::{CopiedPartition, CopyDescription, LinkDescription, link_state};

use super::exposition::Page;
use super::series::Series;

const LAG: Series = Series::gauge(
    "millrace_link_lag_offsets",
    "Offsets of the source that the partitions led here have not copied, as of the last fetch.",
);
const BYTES: Series = Series::counter("millrace_link_copied_bytes_total", "Bytes that this broker has copied.");
const FAILING: Series = Series::gauge(
    "millrace_link_failing_partitions",
    "Partitions led here whose copy has failed, or whose last fetch did.",
);
const SILENCE: Series = Series::gauge(
    "millrace_link_fetch_age_seconds",
    "The longest time since a copying partition led here had a response from the source.",
);
const PROBLEMS: Series = Series::gauge(
    "millrace_link_problems",
    "Problems with the source's topics, groups, ACLs and quotas. Only the link's coordinator reports more than 0.",
);
const COMPARISON_AGE: Series = Series::gauge(
    "millrace_link_comparison_age_seconds",
    "The time since an active link last compared this cluster with its source. Only its coordinator reports it.",
);
const LAG_TIME: Series = Series::gauge(
    "millrace_link_lag_seconds",
    "The age of the newest state of the source whose records are all copied. Only the coordinator of an active link reports it.",
);
const PAUSED: Series = Series::gauge("millrace_link_paused", "1 while the link is paused.");

type Value = (Series, fn(&CopyDescription, &CopiedPartition) -> u64);

const BY_TOPIC: [Value; 2] = [
    (LAG, |_, it| (it.source_end_offset - it.high_watermark.max(it.source_start_offset)).max(0).unsigned_abs()),
    (FAILING, |topic, partition| (topic.state == link_state::FAILED || partition.error.is_some()).into()),
];

pub fn collect(page: &mut Page<'_>, broker: &Broker) {
    let links = broker.links().map(|links| links.describe(None).links).unwrap_or_default();
    if links.is_empty() {
        return;
    }

    let now_ms = broker.clock.now_ms();
    let mut by_link = |series, value: &dyn Fn(&LinkDescription) -> u64| {
        page.many(series, |out| {
            for link in &links {
                out.put(&[("link", &link.name)], value(link));
            }
        });
    };
    by_link(&PAUSED, &|link| (link.state == link_state::PAUSED).into());
    by_link(&PROBLEMS, &|link| {
        let is_coordinator = link.coordinator == broker.replicas.node_id();
        link.findings.iter().filter(|finding| finding.is_problem && is_coordinator).count() as u64
    });
    by_link(&SILENCE, &|link| silence_ms(link, now_ms).unsigned_abs() / 1000);
    by_link(&BYTES, &|link| link.copied_bytes.unsigned_abs());

    let times = broker.links().map(|links| links.times()).unwrap_or_default();
    page.many(&COMPARISON_AGE, |out| {
        for link in &times {
            out.put(&[("link", &link.name)], age_seconds(link.compared_ms, now_ms));
        }
    });
    page.many(&LAG_TIME, |out| {
        for link in &times {
            out.put(&[("link", &link.name)], age_seconds(link.copied_ms, now_ms));
        }
    });

    for (series, value) in &BY_TOPIC {
        page.many(series, |out| {
            for link in &links {
                for topic in
                    link.topics.iter().filter(|it| it.state != link_state::PROMOTED && !it.partitions.is_empty())
                {
                    let sum: u64 = topic.partitions.iter().map(|partition| value(topic, partition)).sum();
                    out.put(&[("link", &link.name), ("topic", &topic.name)], sum);
                }
            }
        });
    }
}

fn age_seconds(at_ms: i64, now_ms: i64) -> u64 {
    (now_ms - at_ms).max(0).unsigned_abs() / 1000
}

/// Leaves out a partition that has never had a response, which counts as failing.
fn silence_ms(link: &LinkDescription, now_ms: i64) -> i64 {
    let copying = link.topics.iter().filter(|topic| topic.state == link_state::COPYING);
    let seen = copying.flat_map(|topic| &topic.partitions).map(|partition| partition.source_seen_ms);
    seen.filter(|seen_ms| *seen_ms >= 0).min().map_or(0, |seen_ms| (now_ms - seen_ms).max(0))
}
