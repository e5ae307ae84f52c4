//! Replication throttles (KIP-73). They never apply to in-sync replicas.

use std::collections::BTreeSet;

use millrace_client::Client;
use millrace_metadata::ResourceKind;

use super::configs::{self, Changes};
use crate::error::Error;

/// The topic settings for throttled replicas, and the broker settings for the rate in bytes per second.
const REPLICAS: [&str; 2] = ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
const RATES: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
const EVERY: &str = "*";

/// Throttles the topics on every broker. Without a rate, the existing rates apply.
///
/// # Errors
/// The first broker or topic that rejects the change. The others stay throttled.
pub async fn set(client: &Client, topics: &BTreeSet<String>, rate: Option<u64>) -> Result<(), Error> {
    let all = |keys: [&str; 2], value: &str| Changes {
        set: keys.iter().map(|key| ((*key).to_owned(), value.to_owned())).collect(),
        unset: Vec::new(),
    };
    let rates = rate.map(|rate| all(RATES, &rate.to_string())).unwrap_or_default();
    change(client, topics, &rates, &all(REPLICAS, EVERY)).await
}

/// Removes the topics' throttles, and the rates if no other topic needs them.
///
/// # Errors
/// The first broker or topic that rejects the change.
pub async fn lift(client: &Client, topics: &BTreeSet<String>, with_rates: bool) -> Result<(), Error> {
    let none = |keys: [&str; 2]| Changes { set: Vec::new(), unset: keys.map(str::to_owned).to_vec() };
    let rates = if with_rates { none(RATES) } else { Changes::default() };
    change(client, topics, &rates, &none(REPLICAS)).await
}

async fn change(
    client: &Client,
    topics: &BTreeSet<String>,
    on_brokers: &Changes,
    on_topics: &Changes,
) -> Result<(), Error> {
    let mut outcome = Ok(());
    let brokers = if on_brokers.is_empty() { Vec::new() } else { client.brokers().await? };
    for broker in brokers {
        outcome =
            outcome.and(configs::alter(client, ResourceKind::Broker, &broker.id.to_string(), on_brokers, false).await);
    }
    for topic in topics {
        outcome = outcome.and(configs::alter(client, ResourceKind::Topic, topic, on_topics, false).await);
    }
    outcome
}

/// Lists throttled topics, whoever throttled them.
pub async fn limited(client: &Client) -> Result<BTreeSet<String>, Error> {
    let metadata = client.metadata(None).await?;
    let names: Vec<&str> = metadata.topics.iter().map(millrace_client::name_of).collect();
    if names.is_empty() {
        return Ok(BTreeSet::new());
    }
    let own = configs::of_topics(client, names.into_iter()).await?;
    let held = |values: &configs::Values| {
        REPLICAS.iter().any(|key| values.get(*key).is_some_and(|v| v.as_deref() == Some(EVERY)))
    };
    Ok(own.into_iter().filter(|(_, values)| held(values)).map(|(topic, _)| topic).collect())
}
