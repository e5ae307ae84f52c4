//! Mappings as consumers, for `millrace group`, `doctor`, the console and the metrics.

use millrace_client::admin::status_text::MappingCode;
use millrace_frontend::cluster::{load, parse};
use millrace_kinesis::{Run, Shards};
use millrace_metadata::Image;
use millrace_wire::extensions::{AwsConsumer, ShardPosition, consumer_kind};

use crate::documents::{MAPPINGS, Mapping, PROGRESS, Progress};

/// Each with the group name in its ACLs. With a `uuid`, only that mapping.
pub fn mappings(image: &Image, uuid: Option<&str>) -> Vec<(String, AwsConsumer)> {
    let documents = image.documents().under(MAPPINGS);
    let wanted = documents.filter(|document| uuid.is_none_or(|uuid| document.key[MAPPINGS.len()..] == *uuid));
    let parsed = wanted.filter_map(|document| parse::<Mapping>(document).ok());
    parsed.map(|mapping| (mapping.acl_name(), describe(image, &mapping))).collect()
}

fn describe(image: &Image, mapping: &Mapping) -> AwsConsumer {
    let (progress, _) = load::<Progress>(image, PROGRESS, mapping.uuid()).ok().flatten().unwrap_or_default();
    let broker = progress.owner.filter(|owner| owner.is_live(image)).map(|owner| owner.broker);

    let mut shards = Vec::new();
    if let Some(topic) = mapping.source(image) {
        let whole = |partition| Run { shard: None, partition, first_offset: 0, end_offset: None };
        let runs: Vec<Run> = match Shards::of(image, topic) {
            Some(shards) => shards.runs().collect(),
            None => (0..topic.partitions.len() as i32).map(whole).collect(),
        };

        let unfinished =
            runs.into_iter().filter(|run| run.end_offset.is_none_or(|end| progress.offset(run.partition) < end));
        shards.extend(unfinished.map(|run| ShardPosition {
            topic: Some(topic.name.to_string()),
            shard: run.shard.map(|id| id.to_string()),
            partition: run.partition,
            owner: broker.filter(|_| mapping.is_enabled).map(|id| format!("broker-{id}")),
            offset: progress.offset(run.partition).max(run.first_offset),
            end_offset: run.end_offset.unwrap_or(-1),
            is_finished: false,
        }));
    }

    AwsConsumer {
        name: mapping.uuid().to_owned(),
        kind: consumer_kind::LAMBDA.to_owned(),
        coordinator: broker.unwrap_or(-1),
        function: mapping.function().map(|function| function.name),
        is_enabled: mapping.is_enabled,
        error: progress
            .error
            .as_ref()
            .map(|error| MappingCode::from_name(&error.code.to_string()).encode(&error.message)),
        error_since_ms: progress.error.map_or(0, |error| error.since),
        shards,
    }
}
