//! KCL applications and event source mappings, as groups and by shard. Their coordinator reports them.

use std::collections::BTreeMap;

use millrace_admin::groups::aws::shard_lag;
use millrace_core::Broker;
use millrace_groups::types::{GroupReport, TopicReport};
use millrace_metadata::Image;
use millrace_wire::extensions::{AwsConsumer, ShardPosition};

use super::consumer_lag::{AwsRanges, AwsReport};
use super::exposition::Page;
use super::series::Series;

const SHARD_LAG: Series = Series::gauge(
    "millrace_group_shard_lag",
    "Records of a shard behind the checkpoint of a KCL application or an event source mapping, with the shard's owner.",
);

pub fn hosted(broker: &Broker, image: &Image) -> Vec<AwsConsumer> {
    let applications =
        broker.hooks.aws_consumers.applications(image, &broker.coordinators.leases, &|_| true).unwrap_or_default();
    let mappings = broker.hooks.aws_consumers.mappings(image, None).into_iter().map(|(_, mapping)| mapping);
    applications.into_iter().chain(mappings).filter(|consumer| consumer.coordinator == broker.node_id).collect()
}

/// Each with its topic.
fn measurable(consumer: &AwsConsumer) -> impl Iterator<Item = (&str, &ShardPosition)> {
    let shards = consumer.shards.iter().filter(|shard| !shard.is_finished && shard.offset >= 0);
    shards.filter_map(|shard| Some((shard.topic.as_deref()?, shard)))
}

/// The shards of a partition follow each other, so the lowest offset gives their total lag.
pub fn reports(image: &Image, consumers: &[AwsConsumer], groups: &[GroupReport]) -> Vec<AwsReport> {
    let mut reports = Vec::new();
    for consumer in consumers {
        let mut lowest: BTreeMap<&str, BTreeMap<i32, i64>> = BTreeMap::new();
        for (topic, shard) in measurable(consumer) {
            let offset = lowest.entry(topic).or_default().entry(shard.partition).or_insert(shard.offset);
            *offset = shard.offset.min(*offset);
        }

        let is_shadowed = groups.iter().any(|group| *group.group_id == consumer.name);
        for (topic, offsets) in lowest {
            let id = image.topic_id(topic).unwrap_or_default();
            let offsets = offsets.into_iter().map(|(partition, offset)| (partition, id, offset)).collect();
            let topic = TopicReport { topic: topic.into(), offsets };
            reports.push(AwsReport { group: consumer.name.as_str().into(), topic, is_shadowed });
        }
    }
    reports
}

pub fn collect(page: &mut Page<'_>, consumers: &[AwsConsumer], ranges: &AwsRanges<'_>) {
    let mut samples = BTreeMap::new();
    for consumer in consumers {
        for (topic, shard) in measurable(consumer).filter(|(topic, _)| page.shows_topic(topic)) {
            let range = ranges.get(&(consumer.name.as_str(), topic, shard.partition));
            if let Some((id, range)) = shard.shard.as_deref().zip(range) {
                let owner = shard.owner.as_deref().unwrap_or_default();
                let labels = [("group", &*consumer.name), ("topic", topic), ("shard", id), ("owner", owner)];
                samples.insert(labels, shard_lag(shard, range).records);
            }
        }
    }

    page.many(&SHARD_LAG, |out| {
        for (labels, lag) in samples {
            out.put(&labels, lag);
        }
    });
}
