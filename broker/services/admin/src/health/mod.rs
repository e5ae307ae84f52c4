//! The health of a cluster: its metadata, whether that is current, and which nodes respond.

mod state;

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use millrace_client::{Broker, Client, TopicPartition, name_of};
use millrace_wire::messages::BrokerId;
use millrace_wire::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};

use crate::brokers::{self, Cluster, Registered, cluster};
use crate::deadline::Deadline;
use crate::error::Error;
use crate::quorum::{Controller, MAJORITY, NO_LEADER, Quorum};
use crate::reassign::moving;
use crate::text::list;
pub use state::{Missing, State, is_under_replicated};

/// The share of the request timeout, in percent, after which a report stops waiting. The rest is for connecting.
const DEADLINE_PERCENT: u32 = 85;
/// A running voter catches up more often than this.
const SILENT_MS: i64 = 1_000;

#[derive(Debug)]
pub struct Health {
    pub cluster: Cluster,
    pub quorum: Result<Quorum, Error>,
    /// The unfenced brokers that did not respond.
    pub unresponsive: BTreeMap<i32, Error>,
    /// The replicas that each reassignment adds. `None` if the user may not list them.
    adding: Option<BTreeMap<TopicPartition, Vec<i32>>>,
    deadline: Deadline,
}

/// Of one topic, or of all.
#[derive(Debug, Clone, Copy, Default)]
pub struct PartitionCounts {
    pub all: usize,
    pub offline: usize,
    pub under_replicated: usize,
}

impl Health {
    /// Takes about half of the request timeout if a node hangs. Later requests to that node then fail at once.
    pub async fn fetch(client: &Client) -> Result<Health, Error> {
        let timeout = client.config().request_timeout;
        let deadline = Deadline::after(timeout * DEADLINE_PERCENT / 100);
        let (cluster, moving) = futures::join!(cluster(client), moving(client));
        let mut cluster = cluster?;
        let adding =
            moving.ok().map(|all| all.into_iter().map(|one| ((one.topic, one.partition), one.adding)).collect());

        let active = cluster.brokers.iter().filter(|broker| broker.state == brokers::State::Active);
        let probes = active.map(async |broker| {
            let result = client.broker(&address(broker)).probe(timeout / 2).await;
            result.err().map(|error| (broker.id, Error::from(error)))
        });
        let quorum = Deadline::after(timeout / 2).run(Quorum::fetch(client, timeout / 3));
        let (quorum, failures) = futures::join!(quorum, join_all(probes));

        let unresponsive: BTreeMap<i32, Error> = failures.into_iter().flatten().collect();
        for broker in cluster.brokers.iter_mut().filter(|broker| broker.state == brokers::State::Active) {
            broker.responsive = Some(!unresponsive.contains_key(&broker.id));
        }
        let mut health = Health { cluster, quorum, unresponsive, adding, deadline };
        let missing = health.missing_voters();
        let voters = health.quorum.as_ref().map_or(0, |quorum| quorum.voters().count());
        if missing.iter().filter(|id| health.unresponsive.contains_key(id)).count() * 2 >= voters.max(1) {
            let what = format!("voter {} does not respond, which leaves no majority", list(&missing));
            health.quorum = Err(Error::failed(what, MAJORITY));
        }
        Ok(health)
    }

    /// The described voters that lag. One whose broker does not respond counts as soon as it misses a heartbeat.
    pub fn missing_voters(&self) -> Vec<i32> {
        let Ok(quorum) = &self.quorum else { return Vec::new() };
        let leader_ms = quorum.leader().and_then(|leader| leader.last_caught_up_ms);
        let is_silent = |voter: &&Controller| {
            self.unresponsive.contains_key(&voter.id) && voter.behind_ms(leader_ms) > Some(SILENT_MS)
        };
        let ids: BTreeSet<i32> = quorum.lagging().chain(quorum.voters().filter(is_silent)).map(|it| it.id).collect();
        ids.into_iter().collect()
    }

    pub fn state(&self) -> State {
        let voters = match &self.quorum {
            Ok(Quorum::Lost) => return State::NoController,
            Ok(quorum) if !self.is_stale() => quorum.lagging_count(),
            _ => return State::Unknown,
        };

        let partitions = self.partitions();
        State::of(Missing {
            brokers: self.missing_brokers().len(),
            voters,
            offline_partitions: partitions.offline,
            under_replicated_partitions: partitions.under_replicated,
        })
    }

    /// Whether leaders, ISRs and broker states may be outdated.
    pub fn is_stale(&self) -> bool {
        match &self.quorum {
            Ok(Quorum::Described(_) | Quorum::Summarized { .. }) => false,
            // An active controller would fence them.
            Ok(Quorum::NotReported) => !self.unresponsive.is_empty(),
            Ok(Quorum::Lost) | Err(_) => true,
        }
    }

    /// The cause and remedy of [`Health::is_stale`].
    pub fn staleness(&self) -> Option<Error> {
        let (cause, remedy) = match &self.quorum {
            _ if !self.is_stale() => return None,
            Ok(Quorum::Lost) => (NO_LEADER.to_owned(), MAJORITY),
            Ok(_) => {
                let silent = list(self.unresponsive.keys());
                let cause = format!("broker {silent} does not respond, and the controllers cannot be described");
                (cause, "Repeat this as a user with Describe on the cluster.")
            }
            Err(error) => (format!("no active controller responded: {}", error.what()), MAJORITY),
        };
        Some(Error::failed(format!("the state of brokers and partitions is unknown: {cause}"), remedy))
    }

    /// The unfenced brokers that responded.
    pub fn responsive_brokers(&self) -> Vec<Broker> {
        self.cluster.brokers.iter().filter(|broker| is_up(broker)).map(address).collect()
    }

    /// The ids of the registered brokers that are fenced or did not respond.
    pub fn missing_brokers(&self) -> Vec<i32> {
        self.cluster.brokers.iter().filter(|broker| !is_up(broker)).map(|broker| broker.id).collect()
    }

    /// Voters first. `None` if they cannot be described, and empty without an active controller.
    pub fn controllers(&self) -> Option<&[Controller]> {
        self.quorum.as_ref().ok().and_then(Quorum::members)
    }

    /// Of all topics that the user may describe, including internal ones.
    pub fn partitions(&self) -> PartitionCounts {
        self.count(&self.cluster.metadata.topics)
    }

    pub fn partitions_of(&self, topic: &MetadataResponseTopic) -> PartitionCounts {
        self.count(std::slice::from_ref(topic))
    }

    fn count(&self, topics: &[MetadataResponseTopic]) -> PartitionCounts {
        let mut counts = PartitionCounts::default();
        for topic in topics {
            for partition in &topic.partitions {
                counts.all += 1;
                counts.offline += usize::from(partition.leader_id.0 < 0);
                counts.under_replicated += usize::from(self.is_under_replicated(name_of(topic), partition));
            }
        }
        counts
    }

    /// False for an offline partition.
    pub fn is_under_replicated(&self, topic: &str, partition: &MetadataResponsePartition) -> bool {
        let is_added = |id: &BrokerId| self.adding(topic, partition.partition_index).contains(&id.0);
        partition.leader_id.0 >= 0 && is_under_replicated(&partition.replica_nodes, &partition.isr_nodes, is_added)
    }

    /// The replicas that a reassignment adds to the partition.
    pub fn adding(&self, topic: &str, partition: i32) -> &[i32] {
        self.adding.as_ref().and_then(|all| all.get(&(topic.to_owned(), partition))).map_or(&[], Vec::as_slice)
    }

    /// `None` if the user may not list them.
    pub fn reassignments(&self) -> Option<usize> {
        self.adding.as_ref().map(BTreeMap::len)
    }

    /// The end of the request timeout, counted from the start of [`Health::fetch`].
    pub fn deadline(&self) -> Deadline {
        self.deadline
    }

    /// As [`Health::deadline`] while a node is missing. Otherwise a large report may take the time that it needs.
    pub fn incident_deadline(&self) -> Deadline {
        if self.is_stale() || !self.missing_brokers().is_empty() { self.deadline } else { Deadline::NONE }
    }
}

fn is_up(broker: &Registered) -> bool {
    broker.responsive == Some(true)
}

fn address(broker: &Registered) -> Broker {
    Broker { id: broker.id, host: broker.host.clone(), port: broker.port }
}
