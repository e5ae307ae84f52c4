//! KCL applications and event source mappings, with their lag in each shard.

use std::collections::BTreeSet;

use millrace_client::{Client, retry_while_loading};
use millrace_metadata::ErrorCode;
use millrace_metadata::names::LEASE_TABLES;
use millrace_wire::extensions::{
    AwsConsumer, ConsumerPosition, DescribeAwsConsumersRequest, DescribeAwsConsumersResponse, ShardPosition,
    UnreadRange,
};
use serde::Serialize;

use super::listing::Listing;
use crate::error::Error;
use crate::lag::Lag;

#[derive(Debug)]
pub struct Consumer {
    /// Its kind is kcl or lambda, and its state Stable, Empty, Disabled or Failing.
    pub listing: Listing,
    /// A broker ID; -1 if no broker runs the mapping.
    pub coordinator: i32,
    pub function: Option<String>,
    pub error: Option<String>,
    pub error_since_ms: Option<i64>,
    pub shards: Vec<ShardLag>,
}

#[derive(Debug, Serialize)]
pub struct ShardLag {
    /// Null until a checkpoint identifies the stream.
    pub topic: Option<String>,
    /// Null for a plain topic.
    pub shard: Option<String>,
    pub partition: Option<i32>,
    pub owner: Option<String>,
    /// The next offset to read; null before the first checkpoint.
    pub committed: Option<i64>,
    pub end: Option<i64>,
    pub lag: Option<i64>,
    /// The timestamp of the oldest unread record, if any.
    pub waits_since: Option<i64>,
    pub finished: bool,
}

impl ShardLag {
    pub fn measured(&self) -> Option<Lag> {
        self.lag.map(|records| Lag::new(records, self.waits_since))
    }
}

impl Consumer {
    /// `None` without shards, or if any lag is unknown.
    pub fn lag(&self) -> Option<i64> {
        self.total().map(|lag| lag.records)
    }

    /// As [`Consumer::lag`], with the time.
    pub fn total(&self) -> Option<Lag> {
        Lag::total(self.shards.iter().map(ShardLag::measured))
    }

    pub fn owners(&self) -> BTreeSet<&str> {
        self.shards.iter().filter_map(|shard| shard.owner.as_deref()).collect()
    }
}

#[derive(Default)]
pub struct Consumers {
    pub found: Vec<Consumer>,
    /// Why the KCL applications are missing.
    pub error: Option<Error>,
}

/// All, or those with this name. A cluster without the API has none.
pub async fn describe(client: &Client, name: Option<&str>) -> Result<Consumers, Error> {
    if client.any_broker().await?.version::<DescribeAwsConsumersRequest>().is_err() {
        return Ok(Consumers::default());
    }

    let request = DescribeAwsConsumersRequest { name: name.map(str::to_owned) };
    let mut response = client.send(&request).await?;
    let mut error = None;
    if response.error_code != 0 {
        match ask_coordinator(client, response.coordinator, &request).await {
            Ok(complete) => response = complete,
            Err(cause) => {
                let what = format!(
                    "the KCL applications are not listed, because {LEASE_TABLES} is unavailable: {}",
                    cause.what()
                );
                error = Some(Error::failed(what, "Run `millrace doctor` to find the cause."));
            }
        }
    }

    let wanted: Vec<_> = response.consumers.iter().flat_map(|it| &it.shards).filter_map(position).collect();
    let mut ranges = client.describe_lag(&wanted).await?.ranges.into_iter();
    let found = response.consumers.into_iter().map(|consumer| measure(consumer, &mut ranges)).collect();
    Ok(Consumers { found, error })
}

async fn ask_coordinator(
    client: &Client,
    id: i32,
    request: &DescribeAwsConsumersRequest,
) -> Result<DescribeAwsConsumersResponse, Error> {
    let coordinator = client.brokers().await?.into_iter().find(|broker| broker.id == id);
    let coordinator = coordinator.ok_or_else(|| Error::failed("it has no leader", ""))?;

    let ask = || async {
        let response = client.broker(&coordinator).send(request).await?;
        // The new leader may not have applied its election yet.
        let is_moving = response.error_code == ErrorCode::NotCoordinator.code() && response.coordinator == id;
        let code = if is_moving { ErrorCode::CoordinatorLoadInProgress.code() } else { response.error_code };
        millrace_client::check("lease tables", code, None).map(|()| response)
    };
    Ok(retry_while_loading(ask).await?)
}

/// `None` if the shard's partition is unknown. Without a checkpoint, only its end is of interest.
fn position(shard: &ShardPosition) -> Option<ConsumerPosition> {
    let offset = if shard.offset < 0 || shard.is_finished { i64::MAX } else { shard.offset };
    let topic = shard.topic.clone().filter(|_| shard.partition >= 0)?;
    Some(ConsumerPosition { topic, partition: shard.partition, offset })
}

/// Takes one of `ranges` for each shard that has a [`position`].
fn measure(consumer: AwsConsumer, ranges: &mut impl Iterator<Item = Option<UnreadRange>>) -> Consumer {
    let state = match &consumer {
        AwsConsumer { is_enabled: false, .. } => "Disabled",
        AwsConsumer { error: Some(_), .. } => "Failing",
        _ if consumer.shards.iter().any(|shard| shard.owner.is_some()) => "Stable",
        _ => "Empty",
    };

    let with_range = |shard: ShardPosition| {
        let range = position(&shard).and_then(|_| ranges.next().flatten());
        measure_shard(shard, range.as_ref())
    };

    Consumer {
        listing: Listing { name: consumer.name, kind: consumer.kind, protocol: String::new(), state: state.to_owned() },
        coordinator: consumer.coordinator,
        function: consumer.function,
        error_since_ms: consumer.error.is_some().then_some(consumer.error_since_ms),
        error: consumer.error,
        shards: consumer.shards.into_iter().map(with_range).collect(),
    }
}

/// The lag of a shard with a checkpoint. The later records of a closed shard's partition belong to its successors.
pub fn shard_lag(shard: &ShardPosition, range: &UnreadRange) -> Lag {
    let lag = Lag::of(shard.offset, range);
    if shard.end_offset < 0 { lag } else { lag.at_most(shard.end_offset - shard.offset.max(range.first_offset)) }
}

fn measure_shard(shard: ShardPosition, range: Option<&UnreadRange>) -> ShardLag {
    let known = |offset: i64| (offset >= 0).then_some(offset);
    let end = known(shard.end_offset).or(range.map(|range| range.high_watermark));
    let committed = known(shard.offset);
    let is_read = shard.is_finished || committed.zip(known(shard.end_offset)).is_some_and(|(next, end)| next >= end);
    let lag = if is_read { Some(Lag::default()) } else { committed.and(range).map(|range| shard_lag(&shard, range)) };

    ShardLag {
        topic: shard.topic,
        shard: shard.shard,
        partition: (shard.partition >= 0).then_some(shard.partition),
        owner: shard.owner,
        committed,
        end,
        lag: lag.map(|lag| lag.records),
        waits_since: lag.and_then(|lag| lag.since_ms),
        finished: shard.is_finished,
    }
}
