//! Checks whether a node can stop without making a partition or the controller quorum unavailable.

mod decision;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures::future::join_all;
use millrace_client::{Broker, Client, name_of};
use millrace_wire::extensions::PeerCheck;
use millrace_wire::messages::MetadataResponse;
use serde::Serialize;

use crate::brokers::hidden_replicas;
use crate::deadline::Deadline;
use crate::error::{Error, Exit};
use crate::health::Health;
use crate::maintenance;
use crate::quorum::{NO_LEADER, Quorum};
pub use decision::{Cause, ClusterView, Partition, Risk, Unreachable};

const MIN_ISR: &str = "min.insync.replicas";
const TOPICS_PER_REQUEST: usize = 200;
/// A voter that has not caught up within this time counts as down.
pub const VOTER_TIMEOUT_MS: i64 = 2_000;
/// Longer than a broker waits for its peers.
const REPORT_TIMEOUT: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A node that must keep running until the cluster has recovered.
#[derive(Debug, Serialize)]
pub struct NeededNode {
    pub node: i32,
    pub reason: String,
}

/// What stopping `node` would break, or what could not be checked. Empty if it is safe. The brokers in `absent` count as
/// stopped too.
pub async fn risks(client: &Client, node: i32, absent: &BTreeSet<i32>) -> Result<Vec<String>, Error> {
    let risks = check(client, &[node], absent).await?;
    Ok(risks.into_iter().map(|risk| risk.what).collect())
}

/// As [`risks`], for nodes that stop together.
pub async fn check(client: &Client, nodes: &[i32], absent: &BTreeSet<i32>) -> Result<Vec<Risk>, Error> {
    let mut view = view_of_nodes(client, absent).await?;

    // Before the metadata, so that a new topic does not count as hidden.
    let mut hidden = BTreeSet::new();
    let mut stopped = nodes.to_vec();
    for broker in client.brokers().await? {
        if nodes.contains(&broker.id) && !view.absent.contains(&broker.id) {
            hidden.extend(hosted_topics(client, &broker).await?);
            stopped.retain(|id| *id != broker.id);
        }
    }

    let metadata = client.metadata(None).await?;
    for topic in &metadata.topics {
        hidden.remove(name_of(topic));
    }

    view.partitions = partitions(client, &metadata).await?;
    let in_maintenance = maintenance::described_brokers(client).await?;
    view.absent.extend(in_maintenance.iter().flatten());

    let mut risks = view.risks(nodes);
    if in_maintenance.is_none() {
        let what = "maintenance mode was not checked, which needs DescribeConfigs on the cluster".to_owned();
        risks.push(Risk { cause: Cause::Unchecked, what });
    }
    if !hidden.is_empty() {
        let what = format!("{} topic(s) were not checked, which needs Describe on them", hidden.len());
        risks.push(Risk { cause: Cause::Unchecked, what });
    }

    // A stopped broker lists no topics, but may have the only complete replica.
    for id in stopped {
        if let Some(count @ 1..) = hidden_replicas(client, id).await? {
            let what = format!("{count} replica(s) of broker {id} were not checked, which needs Describe on them");
            risks.push(Risk { cause: Cause::Unchecked, what });
        }
    }
    Ok(risks)
}

/// The nodes that may not stop now, although they could in a healthy cluster. `None` if that is unknown.
pub async fn needed_nodes(client: &Client, health: &Health) -> Option<Vec<NeededNode>> {
    if health.is_stale() {
        return None;
    }

    let absent = health.unresponsive.keys().copied().collect();
    let deadline = health.deadline();
    let mut view = deadline.run(view_of_nodes(client, &absent)).await.ok()?;
    view.partitions = deadline.run(partitions(client, &health.cluster.metadata)).await.ok()?;
    if view.unknown_quorum.is_some() || view.partitions.iter().any(|partition| partition.min_isr.is_none()) {
        return None;
    }

    let brokers = &health.cluster.brokers;
    view.absent.extend(brokers.iter().filter(|broker| broker.maintenance).map(|broker| broker.id));
    let nodes: BTreeSet<i32> = brokers.iter().map(|broker| broker.id).chain(view.voters.iter().copied()).collect();
    Some(nodes.into_iter().filter_map(|node| Some(NeededNode { node, reason: view.wait_reason(node)? })).collect())
}

/// The voters, and which nodes each broker reaches. Kafka and release 0.3.0 do not report the latter.
async fn view_of_nodes(client: &Client, absent: &BTreeSet<i32>) -> Result<ClusterView, Error> {
    let mut view = ClusterView { absent: absent.clone(), ..view_of_voters(client, absent).await? };
    let mut brokers = client.brokers().await?;
    brokers.retain(|broker| !absent.contains(&broker.id));

    let running_voters = view.voters.difference(&view.missing_voters).copied();
    let check = PeerCheck { nodes: brokers.iter().map(|broker| broker.id).chain(running_voters).collect() };
    let responses = join_all(brokers.iter().map(|broker| unreachable_from(client, broker, &check))).await;

    for (broker, response) in brokers.iter().zip(responses) {
        let Ok(nodes) = response else {
            view.absent.insert(broker.id);
            continue;
        };
        view.unreachable.extend(nodes.into_iter().map(|node| Unreachable { node, from: broker.id }));
    }
    Ok(view)
}

async fn unreachable_from(client: &Client, broker: &Broker, check: &PeerCheck) -> Result<Vec<i32>, Error> {
    let deadline = Deadline::after(REPORT_TIMEOUT);
    let connection = deadline.run(client.broker(broker).connection()).await?;
    let report = deadline.run(connection.check_peers(check)).await?;
    Ok(report.map(|report| report.unreachable).unwrap_or_default())
}

/// Includes the topics that the user may not describe. Empty without Describe on the cluster, which [`view_of_voters`]
/// reports.
async fn hosted_topics(client: &Client, broker: &Broker) -> Result<BTreeSet<String>, Error> {
    match client.describe_log_dirs(broker).await.map_err(Error::from) {
        Ok(dirs) => Ok(dirs.into_iter().flat_map(|dir| dir.replicas).map(|replica| replica.partition.0).collect()),
        Err(error) if error.exit() == Exit::NotPermitted => Ok(BTreeSet::new()),
        Err(error) => Err(error),
    }
}

/// The effective `min.insync.replicas` of the topics whose settings the user may describe.
async fn min_isrs(client: &Client, metadata: &MetadataResponse) -> Result<BTreeMap<String, usize>, Error> {
    let mut found = BTreeMap::new();
    for topics in metadata.topics.chunks(TOPICS_PER_REQUEST) {
        let names: Vec<String> = topics.iter().map(|topic| name_of(topic).to_owned()).collect();
        let values = client.topic_config(&names, MIN_ISR).await?;
        found.extend(values.into_iter().filter_map(|(topic, value)| Some((topic, value.parse().ok()?))));
    }
    Ok(found)
}

async fn partitions(client: &Client, metadata: &MetadataResponse) -> Result<Vec<Partition>, Error> {
    let min_isrs = min_isrs(client, metadata).await?;

    let mut partitions = Vec::new();
    for topic in &metadata.topics {
        partitions.extend(topic.partitions.iter().map(|partition| Partition {
            name: format!("{}-{}", name_of(topic), partition.partition_index),
            replicas: partition.replica_nodes.iter().map(|id| id.0).collect(),
            isr: partition.isr_nodes.iter().map(|id| id.0).collect(),
            min_isr: min_isrs.get(name_of(topic)).copied(),
        }));
    }
    Ok(partitions)
}

/// A voter must catch up after the check has begun, so that one that just died does not count.
async fn view_of_voters(client: &Client, absent: &BTreeSet<i32>) -> Result<ClusterView, Error> {
    let begun = Instant::now();
    let mut first_leader_ms = None;

    loop {
        let quorum = Quorum::fetch(client, client.config().request_timeout / 2).await?;
        let Some(leader) = quorum.leader() else {
            let (cause, what) = match quorum {
                Quorum::Lost => (Cause::MissingNode, NO_LEADER),
                _ => (Cause::Unchecked, "the controller quorum was not checked, which needs Describe on the cluster"),
            };
            let unknown_quorum = Some(Risk { cause, what: what.to_owned() });
            return Ok(ClusterView { unknown_quorum, ..ClusterView::default() });
        };

        // The leader reports its current time as its last caught-up time.
        let now_ms = leader.last_caught_up_ms;
        let since_ms = *first_leader_ms.get_or_insert(now_ms);
        let waited_ms = i64::try_from(begun.elapsed().as_millis()).unwrap_or(i64::MAX);
        let mut view = ClusterView::default();
        let mut is_decided = true;

        for voter in quorum.voters() {
            view.voters.insert(voter.id);
            if voter.last_caught_up_ms < since_ms {
                let silent_ms = voter.behind_ms(now_ms).unwrap_or(0).max(waited_ms);
                is_decided &= absent.contains(&voter.id) || silent_ms > VOTER_TIMEOUT_MS;
                view.missing_voters.insert(voter.id);
            }
        }

        if is_decided {
            return Ok(view);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
