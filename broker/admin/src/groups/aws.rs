//! KCL applications and event source mappings, with their lag in each shard.

use std::collections::BTreeSet;

use millrace_client::admin::offsets::LATEST;
use millrace_client::{Client, Offsets, retry_while_loading};
use millrace_metadata::ErrorCode;
use millrace_metadata::names::LEASE_TABLES;
use millrace_wire::extensions::{
    AwsConsumer, DescribeAwsConsumersRequest, DescribeAwsConsumersResponse, ShardPosition,
};
use serde::Serialize;

use super::listing::Listing;
use crate::error::Error;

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
    pub finished: bool,
}

impl Consumer {
    /// `None` without shards, or if any lag is unknown.
    pub fn lag(&self) -> Option<i64> {
        self.shards.iter().map(|shard| shard.lag).sum::<Option<i64>>().filter(|_| !self.shards.is_empty())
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

    let ends = end_offsets(client, &response.consumers).await?;
    Ok(Consumers { found: response.consumers.into_iter().map(|consumer| measure(consumer, &ends)).collect(), error })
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

async fn end_offsets(client: &Client, consumers: &[AwsConsumer]) -> Result<Offsets, Error> {
    let topics: BTreeSet<_> =
        consumers.iter().flat_map(|it| &it.shards).filter_map(|shard| shard.topic.clone()).collect();
    if topics.is_empty() {
        return Ok(Offsets::new());
    }

    let metadata = client.metadata(Some(&topics.into_iter().collect::<Vec<_>>())).await?;
    Ok(client.list_offsets(&metadata, |_, _| true, LATEST).await.unwrap_or_default())
}

fn measure(consumer: AwsConsumer, ends: &Offsets) -> Consumer {
    let state = match &consumer {
        AwsConsumer { is_enabled: false, .. } => "Disabled",
        AwsConsumer { error: Some(_), .. } => "Failing",
        _ if consumer.shards.iter().any(|shard| shard.owner.is_some()) => "Stable",
        _ => "Empty",
    };

    Consumer {
        listing: Listing { name: consumer.name, kind: consumer.kind, protocol: String::new(), state: state.to_owned() },
        coordinator: consumer.coordinator,
        function: consumer.function,
        error_since_ms: consumer.error.is_some().then_some(consumer.error_since_ms),
        error: consumer.error,
        shards: consumer.shards.into_iter().map(|shard| measure_shard(shard, ends)).collect(),
    }
}

fn measure_shard(shard: ShardPosition, ends: &Offsets) -> ShardLag {
    let known = |offset: i64| (offset >= 0).then_some(offset);
    let end = known(shard.end_offset).or_else(|| ends.get(&(shard.topic.clone()?, shard.partition)).copied());
    let committed = known(shard.offset);
    let behind = committed.zip(end).map(|(committed, end)| (end - committed).max(0));

    ShardLag {
        topic: shard.topic,
        shard: shard.shard,
        partition: (shard.partition >= 0).then_some(shard.partition),
        owner: shard.owner,
        committed,
        end,
        lag: if shard.is_finished { Some(0) } else { behind },
        finished: shard.is_finished,
    }
}
