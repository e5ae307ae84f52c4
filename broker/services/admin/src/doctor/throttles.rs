//! Names the replication throttles that apply to a running replica outside the ISR.

use std::collections::{BTreeMap, BTreeSet};

use millrace_client::{Client, name_of};
use millrace_metadata::config::list_items;
use millrace_metadata::{ConfigResource, ResourceKind};

use crate::config_sources::{Source, settings};
use crate::error::{Error, Exit};
use crate::finding::{Finding, Severity};
use crate::health::Health;
use crate::text::some;

/// One side of the replication to a lagging replica.
struct Transfer {
    topic: String,
    partition: i32,
    broker: i32,
}

pub async fn check(client: &Client, health: &Health) -> Result<Vec<Finding>, Error> {
    let running: BTreeSet<i32> = health.responsive_brokers().iter().map(|broker| broker.id).collect();
    let mut leaders = Vec::new();
    let mut followers = Vec::new();

    for topic in &health.cluster.metadata.topics {
        let name = name_of(topic);
        for partition in topic.partitions.iter().filter(|partition| running.contains(&partition.leader_id.0)) {
            let index = partition.partition_index;
            let lagging = partition.replica_nodes.iter().filter(|id| !partition.isr_nodes.contains(id));
            for id in lagging.filter(|id| running.contains(&id.0) && !health.adding(name, index).contains(&id.0)) {
                leaders.push(Transfer { topic: name.to_owned(), partition: index, broker: partition.leader_id.0 });
                followers.push(Transfer { topic: name.to_owned(), partition: index, broker: id.0 });
            }
        }
    }

    let mut findings = Vec::new();
    for (role, transfers) in [("leader", leaders), ("follower", followers)] {
        for (broker, partitions) in throttled(client, role, &transfers).await? {
            findings.extend(finding(client, role, broker, partitions).await?);
        }
    }
    Ok(findings)
}

/// The partitions whose topic lists the transfer, by broker.
async fn throttled(
    client: &Client,
    role: &str,
    transfers: &[Transfer],
) -> Result<BTreeMap<i32, BTreeSet<String>>, Error> {
    let mut by_broker = BTreeMap::<i32, BTreeSet<String>>::new();
    let mut topics: Vec<String> = transfers.iter().map(|transfer| transfer.topic.clone()).collect();
    topics.dedup();
    if topics.is_empty() {
        return Ok(by_broker);
    }

    let lists = client.topic_config(&topics, &format!("{role}.replication.throttled.replicas")).await?;
    for Transfer { topic, partition, broker } in transfers {
        let Some(list) = lists.get(topic) else { continue };
        let entry = format!("{partition}:{broker}");
        if list_items(list).into_iter().any(|item| item == "*" || item == entry) {
            by_broker.entry(*broker).or_default().insert(format!("{topic}-{partition}"));
        }
    }
    Ok(by_broker)
}

async fn finding(
    client: &Client,
    role: &str,
    broker: i32,
    partitions: BTreeSet<String>,
) -> Result<Option<Finding>, Error> {
    let key = format!("{role}.replication.throttled.rate");
    let resource = ConfigResource::new(ResourceKind::Broker, broker.to_string());
    let mut found = match settings(client, &resource, std::slice::from_ref(&key)).await {
        Err(error) if error.exit() == Exit::NotPermitted => return Ok(None),
        found => found?,
    };

    let Some(setting) = found.pop() else { return Ok(None) };
    let scope = match setting.source {
        Source::DynamicBrokerConfig => format!("broker {broker}"),
        Source::DynamicDefaultBrokerConfig => "cluster".to_owned(),
        _ => return Ok(None),
    };

    let rate = setting.value.unwrap_or_default();
    let what = format!("{key}={rate} on broker {broker} throttles replicas that are out of sync: {}", some(partitions));
    let remedy = "They never catch up while producers write faster. Raise the rate, or remove it:";
    Ok(Some(Finding::new(Severity::Warning, what, remedy).command(format!("millrace config unset {scope} {key}"))))
}
