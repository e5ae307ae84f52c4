//! Metrics of share groups. A share coordinator reports the lag of the share partitions that it stores.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_core::Broker;
use millrace_groups::types::TopicReport;
use millrace_metadata::TopicId;

use super::exposition::Page;
use super::series::Series;

const SESSIONS: Series = Series::gauge("millrace_share_sessions", "Share sessions on this broker.");
const PARTITIONS: Series =
    Series::gauge("millrace_share_partitions", "Share partitions that this broker delivers from.");

/// The start offsets of one share group in one topic.
pub struct ShareReport {
    pub group: Arc<str>,
    pub topic: TopicReport,
    /// The number of finished records after the start offset, by partition.
    pub finished: BTreeMap<i32, i64>,
}

pub fn collect(page: &mut Page<'_>, broker: &Broker) -> Vec<ShareReport> {
    let (sessions, partitions) = broker.fetch.share_partitions.counts();
    page.one(&SESSIONS, sessions);
    page.one(&PARTITIONS, partitions);

    let image = broker.image();
    let mut reports = BTreeMap::<(Arc<str>, TopicId), ShareReport>::new();
    for (key, state) in broker.coordinators.share.summaries() {
        let Some(name) = image.topic_name(&key.topic).filter(|_| state.start_offset >= 0) else { continue };
        let report = reports.entry((key.group.clone(), key.topic)).or_insert_with(|| ShareReport {
            group: key.group,
            topic: TopicReport { topic: name.to_owned(), offsets: Vec::new() },
            finished: BTreeMap::new(),
        });
        report.topic.offsets.push((key.partition, key.topic, state.start_offset));
        report.finished.insert(key.partition, state.delivery_complete_count.max(0).into());
    }

    reports.into_values().collect()
}
