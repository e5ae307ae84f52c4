//! All groups that the user may describe, with their lag.

use std::collections::BTreeMap;

use futures::future::join_all;
use millrace_client::admin::share_groups::Positions;
use millrace_client::{Broker, Client};

use super::aws::{self, Consumer};
use super::listing::{Listing, OFFSETS_TOPIC, list, offsets_of_all, unavailable_partitions};
use super::positions::{measure, position};
use crate::deadline::Deadline;
use crate::error::Error;
use crate::lag::Lag;

const REMEDY: &str = "Run `millrace doctor` to find the cause.";

/// A group, a KCL application or an event source mapping.
#[derive(Debug)]
pub struct GroupLag {
    pub listing: Listing,
    /// A broker ID; -1 if no broker runs the mapping.
    pub coordinator: i32,
    /// The workers of an AWS consumer. The members of a group take another request.
    pub owners: Option<usize>,
    /// `None` if the lag in one of the topic's partitions is unknown.
    pub topics: BTreeMap<String, Option<Lag>>,
    /// `None` without offsets, or if any lag is unknown.
    pub total: Option<Lag>,
}

#[derive(Debug, Default)]
pub struct Lags {
    /// Sorted by name.
    pub groups: Vec<GroupLag>,
    /// Why groups are missing.
    pub errors: Vec<Error>,
    /// Why listed groups lack their topics and lag.
    pub unmeasured: Vec<Error>,
}

impl Lags {
    /// Why the groups of a topic, or their lag, may be incomplete.
    pub fn problems(&self) -> impl Iterator<Item = &Error> {
        self.errors.iter().chain(&self.unmeasured)
    }
}

/// A group and its offsets.
struct Committed {
    listing: Listing,
    coordinator: i32,
    positions: Positions,
}

/// The number of requests grows with the brokers and share groups, and only slowly with the other groups.
pub async fn lags(client: &Client, deadline: Deadline) -> Result<Lags, Error> {
    let mut lags = Lags::default();
    let brokers = deadline.run(client.brokers()).await?;
    if let count @ 1.. = deadline.run(unavailable_partitions(client)).await? {
        let what = format!("{count} partition(s) of {OFFSETS_TOPIC} are unavailable, so their groups are not listed");
        lags.errors.push(Error::failed(what, REMEDY));
    }

    let listing = deadline.half();
    let of_brokers = join_all(brokers.iter().map(|broker| of_coordinator(client, broker, listing)));
    let (of_brokers, consumers) = futures::join!(of_brokers, listing.run(aws::describe(client, None)));
    let mut groups = Vec::new();
    for (broker, result) in brokers.iter().zip(of_brokers) {
        match result {
            Ok((found, failure)) => {
                groups.extend(found);
                lags.unmeasured.extend(failure.map(|error| {
                    let what = format!("the offsets of groups on broker {} are unknown: {}", broker.id, error.what());
                    Error::failed(what, REMEDY)
                }));
            }
            Err(error) => {
                let what = format!("the groups that broker {} coordinates are not listed: {}", broker.id, error.what());
                lags.errors.push(Error::failed(what, REMEDY));
            }
        }
    }

    let consumers = consumers.unwrap_or_else(|error| aws::Consumers { found: Vec::new(), error: Some(error) });
    lags.errors.extend(consumers.error);
    lags.groups = measure_all(client, groups, deadline, &mut lags.unmeasured).await;
    lags.groups.extend(consumers.found.into_iter().map(of_consumer));
    lags.groups.sort_by(|a, b| a.listing.name.cmp(&b.listing.name));
    Ok(lags)
}

/// Also returns why offsets are missing. A coordinator reports them only while it can write to the offsets topic.
async fn of_coordinator(
    client: &Client,
    broker: &Broker,
    deadline: Deadline,
) -> Result<(Vec<Committed>, Option<Error>), Error> {
    let listings = deadline.run(list(client, broker)).await?;
    let mut failure = None;
    let offsets = deadline.run(offsets_of_all(client, broker, &listings, &mut failure)).await;
    let mut offsets = offsets.unwrap_or_else(|error| {
        failure = Some(error);
        BTreeMap::new()
    });

    let with_offsets = |listing: Listing| {
        let positions = offsets.remove(&listing.name).unwrap_or_default();
        Committed { listing, coordinator: broker.id, positions }
    };
    Ok((listings.into_iter().map(with_offsets).collect(), failure))
}

/// A leader that does not respond leaves the lag of its partitions unknown.
async fn measure_all(
    client: &Client,
    groups: Vec<Committed>,
    deadline: Deadline,
    errors: &mut Vec<Error>,
) -> Vec<GroupLag> {
    let offsets = groups.iter().flat_map(|group| &group.positions.offsets);
    let wanted: Vec<_> = offsets.map(|(key, offset)| position(key, *offset)).collect();
    // The rest of the time is for the metadata, so that a slow leader does not hide the results of the others.
    let of_leaders = deadline.remaining() / 4 * 3;
    let (ranges, failures) = match deadline.run(client.describe_lag_within(&wanted, of_leaders)).await {
        Ok(response) => (response.ranges, response.errors.into_iter().map(Error::from).collect()),
        Err(error) => (Vec::new(), vec![error]),
    };
    let unknown =
        |error: &Error| Error::failed(format!("the lag in some partitions is unknown: {}", error.what()), REMEDY);
    errors.extend(failures.iter().map(unknown));

    let mut ranges = ranges.into_iter();
    let mut measured = Vec::new();
    for Committed { listing, coordinator, positions } in groups {
        let mut partitions = Vec::new();
        for key in positions.offsets.keys() {
            let lag = ranges.next().flatten().and_then(|range| measure(&positions, key, &range));
            partitions.push((key.0.as_str(), lag));
        }
        let total = Lag::total(partitions.iter().map(|(_, lag)| *lag));
        measured.push(GroupLag { listing, coordinator, owners: None, topics: by_topic(partitions), total });
    }
    measured
}

fn of_consumer(consumer: Consumer) -> GroupLag {
    let shards = consumer.shards.iter().filter_map(|shard| Some((shard.topic.as_deref()?, shard.measured())));
    GroupLag {
        topics: by_topic(shards.collect()),
        total: consumer.total(),
        owners: Some(consumer.owners().len()),
        coordinator: consumer.coordinator,
        listing: consumer.listing,
    }
}

fn by_topic(partitions: Vec<(&str, Option<Lag>)>) -> BTreeMap<String, Option<Lag>> {
    let mut topics: BTreeMap<&str, Vec<Option<Lag>>> = BTreeMap::new();
    for (topic, lag) in partitions {
        topics.entry(topic).or_default().push(lag);
    }
    topics.into_iter().map(|(topic, lags)| (topic.to_owned(), Lag::total(lags))).collect()
}
