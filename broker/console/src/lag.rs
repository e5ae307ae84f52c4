//! All groups that the user may describe, with their lag.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use millrace_admin::error::Error;
use millrace_admin::groups::{Listing, aws, list, offsets_of_all};
use millrace_client::admin::offsets::LATEST;
use millrace_client::{Broker, Client};

pub struct GroupLag {
    pub listing: Listing,
    /// In records, by topic. `None` if the end of a partition is unknown.
    pub topics: BTreeMap<String, Option<i64>>,
}

impl GroupLag {
    /// `None` without offsets, or if any lag is unknown.
    pub fn total(&self) -> Option<i64> {
        self.topics.values().try_fold(0, |sum, lag| add(Some(sum), *lag)).filter(|_| !self.topics.is_empty())
    }
}

pub fn add(a: Option<i64>, b: Option<i64>) -> Option<i64> {
    Some(a?.saturating_add(b?))
}

#[derive(Default)]
pub struct Lags {
    /// Sorted by name.
    pub groups: Vec<GroupLag>,
    /// Of the brokers whose groups are missing.
    pub errors: Vec<Error>,
}

/// The number of requests grows with the brokers and share groups, and only slowly with the other groups.
pub async fn fetch(client: &Client) -> Result<Lags, Error> {
    let of_broker = async |broker: Broker| {
        let listings = list(client, &broker).await?;
        let mut offsets = offsets_of_all(client, &broker, &listings).await?;
        let with_offsets = |listing: Listing| (offsets.remove(&listing.name).unwrap_or_default(), listing);
        Ok::<_, Error>(listings.into_iter().map(with_offsets).collect::<Vec<_>>())
    };

    let mut found = Vec::new();
    let mut lags = Lags::default();
    for result in join_all(client.brokers().await?.into_iter().map(of_broker)).await {
        match result {
            Ok(groups) => found.extend(groups),
            Err(error) => lags.errors.push(error),
        }
    }

    let topics: BTreeSet<_> = found.iter().flat_map(|(read, _)| read.offsets.keys().map(|(topic, _)| topic)).collect();
    let names: Vec<_> = topics.into_iter().cloned().collect();
    let metadata = client.metadata(Some(&names)).await?;
    let ends = client.list_offsets(&metadata, |_, _| true, LATEST).await.unwrap_or_default();
    for (positions, listing) in found {
        let mut topics = BTreeMap::new();
        for (key, committed) in &positions.offsets {
            let behind = ends.get(key).map(|end| end.saturating_sub(*committed).max(0));
            let sum = topics.entry(key.0.clone()).or_insert(Some(0));
            *sum = add(*sum, positions.lags.get(key).copied().or(behind));
        }
        lags.groups.push(GroupLag { listing, topics });
    }

    let consumers = aws::describe(client, None).await?;
    lags.errors.extend(consumers.error);
    for consumer in consumers.found {
        let mut topics = BTreeMap::new();
        for (topic, lag) in consumer.shards.into_iter().filter_map(|shard| Some((shard.topic?, shard.lag))) {
            let sum = topics.entry(topic).or_insert(Some(0));
            *sum = add(*sum, lag);
        }
        lags.groups.push(GroupLag { listing: consumer.listing, topics });
    }

    lags.groups.sort_by(|a, b| a.listing.name.cmp(&b.listing.name));
    Ok(lags)
}
