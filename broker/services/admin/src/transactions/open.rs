//! Matches the transactions that partitions report as open with those that coordinators know.
//!
//! A transaction hangs in a partition if no coordinator will write its marker there. Partitions are asked before and
//! after the coordinators, so one that begins or ends in between is not mistaken for that.

use std::collections::{BTreeMap, BTreeSet};

use futures::StreamExt;
use futures::future::join_all;
use millrace_client::admin::transactions::{Description, Listing, OpenTransaction};
use millrace_client::{Broker, Client};
use millrace_metadata::link::PRODUCER_ID_SHIFT;
use millrace_wire::extensions::ListingCoverage;

use super::partitions::{InPartitions, missing};
use crate::deadline::Deadline;
use crate::error::Error;
use crate::links::LinkReport;
use crate::text::{some, visible};
use crate::timestamp::now_ms;

/// Kafka's names of the states in which a transaction blocks `read_committed` consumers.
pub const OPEN_STATES: [&str; 3] = [ONGOING, "PrepareCommit", "PrepareAbort"];
pub(super) const ONGOING: &str = "Ongoing";
/// Kafka's default `transaction.max.timeout.ms`. A coordinator would have ended an older transaction.
const MAX_TIMEOUT_MS: i64 = 900_000;
const CONCURRENT_REQUESTS: usize = 16;

/// A partition in which a transaction is open.
pub type Blocked = OpenTransaction;

#[derive(Debug)]
pub struct Open {
    pub producer_id: i64,
    pub owner: Owner,
    /// Only those that the user may read.
    pub blocked: Vec<Blocked>,
}

#[derive(Debug)]
pub enum Owner {
    /// A coordinator will end it. The description is missing if that request failed.
    Coordinator(Listing, Option<Box<Description>>),
    /// It hangs until it is aborted.
    Nobody,
    /// The cluster cannot prove that its listing is complete, as with Apache Kafka, and the transaction is recent.
    Unconfirmed,
    /// A coordinator is unavailable, or has transactions that the user may not describe.
    Hidden,
}

#[derive(Debug, Default)]
pub struct Survey {
    /// Those with an id come first, sorted by it.
    pub open: Vec<Open>,
    /// Why transactions may be missing.
    pub errors: Vec<Error>,
    /// Set if the user may not read some partitions.
    pub denied: Option<Error>,
    /// Set if some partitions have no leader.
    pub offline: Option<Error>,
}

impl Survey {
    /// Why a transaction may hang unnoticed, although no request failed.
    pub fn unchecked(&self) -> impl Iterator<Item = &Error> {
        self.denied.iter().chain(&self.offline)
    }
}

impl Open {
    pub fn is_hanging(&self) -> bool {
        matches!(self.owner, Owner::Nobody)
    }

    /// The coordinator's state, `Hanging` or `Unknown`.
    pub fn state(&self) -> &str {
        match &self.owner {
            Owner::Coordinator(listing, _) => &listing.state,
            Owner::Nobody => "Hanging",
            Owner::Unconfirmed | Owner::Hidden => "Unknown",
        }
    }

    pub fn listing(&self) -> Option<&Listing> {
        if let Owner::Coordinator(listing, _) = &self.owner { Some(listing) } else { None }
    }

    pub fn description(&self) -> Option<&Description> {
        if let Owner::Coordinator(_, description) = &self.owner { description.as_deref() } else { None }
    }

    /// Since its start or, without a coordinator, since the timestamp of its last record.
    pub fn age_ms(&self) -> Option<i64> {
        let since = match &self.owner {
            Owner::Coordinator(..) => self.description().map(|txn| txn.transaction_start_time_ms),
            _ => last_write_ms(&self.blocked),
        };
        since.filter(|ms| *ms > 0).map(|ms| (now_ms() - ms).max(0))
    }

    /// Such as `orders-0 at offset 7`.
    pub fn blocked_offsets(&self) -> String {
        some(self.blocked.iter().map(|one| {
            format!("{}-{} at offset {}", one.partition.0, one.partition.1, one.producer.current_txn_start_offset)
        }))
    }

    /// Names the producer and the partitions.
    pub fn what(&self) -> String {
        let producer = self.producer_id;
        let blocked = self.blocked_offsets();
        match &self.owner {
            Owner::Coordinator(listing, _) => {
                let age = self.age_ms().map(|ms| format!(" for {} s", ms / 1000)).unwrap_or_default();
                visible(format!("producer {producer} (transactional id {}) has blocked {blocked}{age}", listing.id))
            }
            Owner::Nobody => {
                format!("producer {producer} blocks {blocked} with a hanging transaction, which no coordinator reports")
            }
            Owner::Unconfirmed | Owner::Hidden => {
                format!("producer {producer} blocks {blocked} with a transaction whose coordinator is unknown")
            }
        }
    }

    pub fn remedy(&self) -> String {
        let by_producer = format!("`millrace txn abort --producer {}`", self.producer_id);
        match &self.owner {
            Owner::Coordinator(listing, _) if listing.state == ONGOING => {
                "read_committed consumers wait until it ends or times out. `millrace txn abort` ends it now.".to_owned()
            }
            Owner::Coordinator(listing, _) => format!(
                "It has ended, but its markers are not written. The log of broker {} has the cause.",
                listing.coordinator
            ),
            Owner::Nobody => format!("read_committed consumers wait until you run {by_producer}."),
            Owner::Unconfirmed => format!("If it outlasts the producer's transaction timeout, run {by_producer}."),
            Owner::Hidden => "Its coordinator is unavailable, or this user lacks Describe on its id.".to_owned(),
        }
    }
}

/// All open transactions. With `topics`, only those that are open in one of their partitions.
pub async fn survey(client: &Client, topics: Option<&[String]>, deadline: Deadline) -> Result<Survey, Error> {
    let brokers = deadline.run(client.brokers()).await?;
    let first = InPartitions::fetch(client, topics, deadline.half()).await?;
    let mut survey = Survey { open: Vec::new(), errors: first.errors, denied: first.denied, offline: first.offline };
    let listed = Listed::fetch(client, &brokers, deadline.half(), &mut survey.errors).await;

    let mut by_producer: BTreeMap<i64, Vec<Blocked>> = BTreeMap::new();
    for one in first.open {
        by_producer.entry(one.producer.producer_id.0).or_default().push(one);
    }
    let wanted =
        listed.transactions.iter().filter(|txn| topics.is_none() || by_producer.contains_key(&txn.producer_id));
    let wanted: Vec<Listing> = wanted.cloned().collect();

    for (listing, description) in describe(client, &brokers, wanted, deadline.half()).await {
        let of_producer = by_producer.entry(listing.producer_id).or_default();
        let is_owned = |one: &mut Blocked| description.as_deref().is_none_or(|txn| will_end(txn, one));
        let blocked = of_producer.extract_if(.., is_owned).collect();
        survey.open.push(Open {
            producer_id: listing.producer_id,
            blocked,
            owner: Owner::Coordinator(listing, description),
        });
    }

    let suspects: BTreeSet<_> = by_producer.values().flatten().map(|one| one.partition.0.clone()).collect();
    if suspects.is_empty() {
        return Ok(survey);
    }

    let again = InPartitions::fetch(client, Some(&Vec::from_iter(suspects)), deadline).await?;
    if survey.errors.is_empty() {
        survey.errors = again.errors;
    }

    let has_copied_ids = by_producer.keys().any(|producer_id| *producer_id >= PRODUCER_ID_SHIFT);
    let copies = if has_copied_ids { copied_topics(client, &brokers, deadline).await } else { BTreeSet::new() };

    let start = |one: &Blocked| (one.partition.clone(), one.producer.current_txn_start_offset);
    let still_open: BTreeSet<_> = again.open.iter().map(start).collect();
    for (producer_id, mut blocked) in by_producer {
        let is_copied = |one: &Blocked| producer_id >= PRODUCER_ID_SHIFT && copies.contains(&one.partition.0);
        blocked.retain(|one| still_open.contains(&start(one)) && !is_copied(one));
        if !blocked.is_empty() {
            survey.open.push(Open { producer_id, owner: listed.owner_of_unlisted(&blocked), blocked });
        }
    }

    Ok(survey)
}

/// Their transactions have their coordinators at the source, and end when the link copies the markers.
async fn copied_topics(client: &Client, brokers: &[Broker], deadline: Deadline) -> BTreeSet<String> {
    let report = LinkReport::fetch(client, brokers, None, deadline).await.unwrap_or_default();
    let topics = report.links.into_iter().flat_map(|link| link.topics);
    topics.filter(|topic| !topic.is_promoted()).map(|topic| topic.name).collect()
}

async fn describe(
    client: &Client,
    brokers: &[Broker],
    listings: Vec<Listing>,
    deadline: Deadline,
) -> Vec<(Listing, Option<Box<Description>>)> {
    let describe = async |listing: Listing| {
        let Some(coordinator) = brokers.iter().find(|broker| broker.id == listing.coordinator) else {
            return (listing, None);
        };
        let description = deadline.run(client.describe_transaction(coordinator, &listing.id)).await;
        (listing, description.ok().map(Box::new))
    };
    futures::stream::iter(listings).map(describe).buffered(CONCURRENT_REQUESTS).collect().await
}

/// Whether the coordinator's transaction includes the partition. In other states it does not list all of them.
fn will_end(txn: &Description, blocked: &Blocked) -> bool {
    let (topic, index) = &blocked.partition;
    &*txn.transaction_state != ONGOING
        || txn.topics.iter().any(|one| one.topic.as_str() == topic && one.partitions.contains(index))
}

fn last_write_ms(blocked: &[Blocked]) -> Option<i64> {
    blocked.iter().map(|one| one.producer.last_timestamp).max()
}

/// The open transactions of all coordinators.
#[derive(Default)]
struct Listed {
    transactions: Vec<Listing>,
    /// Of each broker that responded.
    coverage: Vec<Option<ListingCoverage>>,
    has_failure: bool,
}

impl Listed {
    async fn fetch(client: &Client, brokers: &[Broker], deadline: Deadline, errors: &mut Vec<Error>) -> Listed {
        let requests = brokers.iter().map(|broker| deadline.run(client.transactions_of(broker, &OPEN_STATES)));
        let mut listed = Listed::default();
        for (broker, result) in brokers.iter().zip(join_all(requests).await) {
            match result {
                Ok(listing) => {
                    listed.transactions.extend(listing.transactions);
                    listed.coverage.push(listing.coverage);
                }
                Err(error) => {
                    listed.has_failure = true;
                    errors.push(missing("coordinator", broker, &error));
                }
            }
        }

        if !listed.has_failure && listed.covers_all_partitions() == Some(false) {
            let what = "some partitions of __transaction_state have no coordinator, so their transactions are unknown";
            errors.push(Error::failed(what, "Run `millrace doctor` to find the cause."));
        }
        listed.transactions.sort_by(|a, b| a.id.cmp(&b.id));
        listed
    }

    /// `None` if a broker does not report its coverage.
    fn covers_all_partitions(&self) -> Option<bool> {
        let coverage: Vec<&ListingCoverage> = self.coverage.iter().map(Option::as_ref).collect::<Option<_>>()?;
        let count = coverage.iter().map(|one| one.partition_count).max().unwrap_or(0);
        let covered: BTreeSet<i32> = coverage.iter().flat_map(|one| one.partitions.iter().copied()).collect();
        Some((0..count).all(|partition| covered.contains(&partition)))
    }

    fn owner_of_unlisted(&self, blocked: &[Blocked]) -> Owner {
        if self.has_failure || self.coverage.iter().flatten().any(|coverage| coverage.has_hidden) {
            return Owner::Hidden;
        }

        match self.covers_all_partitions() {
            Some(true) => Owner::Nobody,
            Some(false) => Owner::Hidden,
            None if last_write_ms(blocked).is_some_and(|ms| now_ms().saturating_sub(ms) > MAX_TIMEOUT_MS) => {
                Owner::Nobody
            }
            None => Owner::Unconfirmed,
        }
    }
}
