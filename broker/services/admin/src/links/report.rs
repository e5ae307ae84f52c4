//! Asks every broker about the links, and merges the responses.

use std::collections::BTreeMap;

use futures::future::join_all;
use millrace_client::{Broker, Client};
use millrace_wire::extensions::{
    CopiedPartition, CopyDescription, DescribeLinksRequest, DescribeLinksResponse, LinkDescription, link_state,
};

use super::status::{Link, LinkedPartition, LinkedTopic, known, percent};
use crate::deadline::Deadline;
use crate::error::{Error, check};

#[derive(Debug, Default)]
pub struct LinkReport {
    /// Sorted by name.
    pub links: Vec<Link>,
    /// Of the brokers that did not respond.
    pub errors: Vec<Error>,
}

/// By topic and index, each with its leader.
type Partitions = BTreeMap<String, BTreeMap<i32, (i32, CopiedPartition)>>;

impl LinkReport {
    /// One link, or all.
    ///
    /// # Errors
    /// No broker has responded. Apache Kafka and older releases do not support the request.
    pub async fn fetch(
        client: &Client,
        brokers: &[Broker],
        name: Option<&str>,
        deadline: Deadline,
    ) -> Result<LinkReport, Error> {
        let request = DescribeLinksRequest { name: name.map(str::to_owned) };
        let describe = async |broker: &Broker| {
            let response = client.broker(broker).send(&request).await?;
            check("links", response.error_code, None)?;
            Ok::<_, Error>((broker.id, response))
        };

        let mut responses: Vec<(i32, DescribeLinksResponse)> = Vec::new();
        let mut errors = Vec::new();
        for result in join_all(brokers.iter().map(|broker| deadline.run(describe(broker)))).await {
            match result {
                Ok(response) => responses.push(response),
                Err(error) => errors.push(error),
            }
        }

        let Some((_, newest)) = responses.iter().max_by_key(|(_, response)| response.metadata_index) else {
            return errors.pop().map_or(Ok(LinkReport::default()), Err);
        };
        Ok(LinkReport { links: newest.links.iter().map(|link| merge(link, &responses)).collect(), errors })
    }
}

fn merge(newest: &LinkDescription, responses: &[(i32, DescribeLinksResponse)]) -> Link {
    let states = |link: &LinkDescription| -> Vec<(String, i64)> {
        link.topics.iter().map(|topic| (topic.state.clone(), topic.since_ms)).collect()
    };
    let newest_states = states(newest);

    let mut partitions = Partitions::new();
    let mut coordinator = newest;
    let mut is_applied = true;
    let mut copied_bytes = 0;
    for (broker, response) in responses {
        let Some(link) = response.links.iter().find(|link| link.name == newest.name) else {
            is_applied = false;
            continue;
        };

        is_applied &= states(link) == newest_states;
        copied_bytes += link.copied_bytes;
        if *broker == newest.coordinator {
            coordinator = link;
        }
        add_partitions(&mut partitions, *broker, link);
    }

    let topics: Vec<LinkedTopic> =
        newest.topics.iter().map(|it| topic(it, partitions.remove(&it.name).unwrap_or_default())).collect();
    let remaining = || topics.iter().filter(|topic| !topic.is_promoted());
    let has_topics = coordinator.refreshed_ms >= 0 || !topics.is_empty();
    let lag = remaining().map(|topic| topic.lag).sum::<Option<i64>>().filter(|_| has_topics);

    Link {
        name: newest.name.clone(),
        state: newest.state.clone(),
        source: newest.bootstrap_servers.clone(),
        source_cluster_id: newest.source_cluster_id.clone(),
        created_ms: newest.created_ms,
        settings: newest.settings.iter().filter_map(|it| Some((it.key.clone(), it.value.clone()?))).collect(),
        coordinator: (newest.coordinator >= 0).then_some(newest.coordinator),
        refreshed_ms: known(coordinator.refreshed_ms),
        groups: coordinator.groups,
        active_groups: coordinator.active_groups.clone(),
        lag,
        percent: lag.map(|lag| percent(lag, remaining().map(LinkedTopic::source_length).sum())),
        copied_bytes,
        findings: coordinator.findings.iter().map(Into::into).collect(),
        topics,
        is_applied,
    }
}

/// Of two brokers that claim a partition, the one with the later epoch counts.
fn add_partitions(partitions: &mut Partitions, broker: i32, link: &LinkDescription) {
    for topic in &link.topics {
        let known = partitions.entry(topic.name.clone()).or_default();
        for partition in &topic.partitions {
            if known.get(&partition.index).is_none_or(|(_, other)| other.leader_epoch < partition.leader_epoch) {
                known.insert(partition.index, (broker, partition.clone()));
            }
        }
    }
}

fn topic(described: &CopyDescription, partitions: BTreeMap<i32, (i32, CopiedPartition)>) -> LinkedTopic {
    let is_failed = described.state == link_state::FAILED;
    let mut topic = LinkedTopic {
        name: described.name.clone(),
        state: described.state.clone(),
        since_ms: described.since_ms,
        partition_count: described.partition_count,
        lag: None,
        percent: None,
        error: described.reason.clone().filter(|_| is_failed),
        cancelled: described.reason.clone().filter(|_| !is_failed),
        partitions: partitions.into_values().map(|(leader, reported)| LinkedPartition::new(leader, reported)).collect(),
    };

    if topic.has_all_partitions() && !is_failed {
        topic.lag = topic.partitions.iter().map(|partition| partition.lag).sum();
        topic.percent = topic.lag.map(|lag| percent(lag, topic.source_length()));
    }
    if topic.error.is_none() {
        topic.error = topic.partitions.iter().find_map(|partition| partition.error.clone());
    }
    topic
}
