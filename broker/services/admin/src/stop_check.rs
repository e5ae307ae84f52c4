//! Checks whether a node can stop without making a partition or the controller quorum unavailable.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use millrace_client::{Broker, Client, name_of};
use millrace_wire::messages::{BrokerId, MetadataResponse};

use crate::error::{Error, Exit};
use crate::quorum::{Controller, NO_LEADER, Role, controllers};
use crate::text::{list, some};

const MIN_ISR: &str = "min.insync.replicas";
const TOPICS_PER_REQUEST: usize = 200;
/// A voter that has not caught up within this time counts as down.
const VOTER_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What stopping `node` would break, or what could not be checked. Empty if it is safe. The brokers in `absent` count as
/// stopped too.
pub async fn risks(client: &Client, node: i32, absent: &BTreeSet<i32>) -> Result<Vec<String>, Error> {
    let mut stopped = absent.clone();
    stopped.insert(node);

    let running = client.brokers().await?.into_iter().find(|broker| broker.id == node && !absent.contains(&node));
    let hosted = match &running {
        Some(broker) => hosted_topics(client, broker).await?,
        None => BTreeSet::new(),
    };
    let metadata = client.metadata(None).await?;

    let mut risks = partition_risks(&metadata, &min_isrs(client, &metadata).await?, node, &stopped);
    let visible: BTreeSet<&str> = metadata.topics.iter().map(name_of).collect();
    let hidden = hosted.iter().filter(|topic| !visible.contains(topic.as_str())).count();
    if hidden > 0 {
        risks.push(format!("{hidden} topic(s) were not checked, which needs Describe on them"));
    }
    risks.extend(quorum_risk(client, node, &stopped).await?);

    stopped.remove(&node);
    if !risks.is_empty() && !stopped.is_empty() {
        risks.push(format!("counted as stopped, being in maintenance mode or unreachable: broker {}", list(&stopped)));
    }
    Ok(risks)
}

/// Includes the topics that the user may not describe. Empty without Describe on the cluster, which [`quorum_risk`]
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

fn partition_risks(
    metadata: &MetadataResponse,
    min_isrs: &BTreeMap<String, usize>,
    node: i32,
    stopped: &BTreeSet<i32>,
) -> Vec<String> {
    let mut offline = Vec::new();
    let mut below_min_isr = Vec::new();
    let mut unchecked = Vec::new();

    for topic in &metadata.topics {
        for partition in topic.partitions.iter().filter(|partition| partition.isr_nodes.contains(&BrokerId(node))) {
            let name = format!("{}-{}", name_of(topic), partition.partition_index);
            let remaining = partition.isr_nodes.iter().filter(|id| !stopped.contains(&id.0)).count();
            match min_isrs.get(name_of(topic)) {
                _ if remaining == 0 => offline.push(name),
                Some(min) if remaining < partition.replica_nodes.len().min(*min) => below_min_isr.push(name),
                Some(_) => {}
                None => unchecked.push(name),
            }
        }
    }

    let risks = [
        (offline, "would be offline, because no other replica is in sync"),
        (below_min_isr, "would fall below min.insync.replicas, and reject writes with acks=all"),
        (unchecked, "were not checked against min.insync.replicas, which needs DescribeConfigs on the topic"),
    ];
    let found = risks.into_iter().filter(|(names, _)| !names.is_empty());
    found.map(|(names, what)| format!("{} partition(s) {what}: {}", names.len(), some(names.into_iter()))).collect()
}

/// Requires a majority of other voters to catch up after the check has begun, so that one that just died does not count.
async fn quorum_risk(client: &Client, node: i32, stopped: &BTreeSet<i32>) -> Result<Option<String>, Error> {
    let begun = Instant::now();
    let mut first_leader_time = None;

    loop {
        let Some(quorum) = controllers(client).await? else {
            return Ok(Some("the controller quorum was not checked, which needs Describe on the cluster".to_owned()));
        };
        let voters: Vec<&Controller> = quorum.iter().filter(|member| member.role != Role::Observer).collect();
        let Some(leader) = voters.iter().find(|voter| voter.role == Role::Leader) else {
            return Ok(Some(NO_LEADER.to_owned()));
        };
        if voters.iter().all(|voter| voter.id != node) {
            return Ok(None);
        }

        // The leader reports its current time as its last caught-up time.
        let since = *first_leader_time.get_or_insert(leader.last_caught_up_ms);
        let others = || voters.iter().filter(|voter| !stopped.contains(&voter.id));
        let remaining = others().filter(|voter| voter.last_caught_up_ms >= since).count();
        let majority = voters.len() / 2 + 1;
        if remaining >= majority {
            return Ok(None);
        }

        if others().count() < majority || begun.elapsed() > VOTER_TIMEOUT {
            let all = voters.len();
            return Ok(Some(format!(
                "the controller quorum would lose its majority: it needs {majority} of {all} voter(s)"
            )));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
