//! Admin requests: metadata, topic creation, reassignment and leader election.

use std::time::Duration;

use anyhow::Context;
use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, CreatePartitionsRequest, CreateTopicsRequest, DescribeQuorumRequest,
    ElectLeadersRequest, ListPartitionReassignmentsRequest, MetadataRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::Cluster;
use crate::raw::Conn;

const TIMEOUT_MS: i32 = 30_000;
const CREATION_TIMEOUT: Duration = Duration::from_secs(120);
/// The highest that Kafka 2.8 supports.
const METADATA_VERSION: i16 = 11;
const CREATE_VERSION: i16 = 7;
const QUORUM_TOPIC: &str = "__cluster_metadata";

#[derive(Clone, Debug)]
pub struct NewTopic<'a> {
    pub name: &'a str,
    pub partitions: i32,
    pub replicas: i16,
    /// Replicas by partition. If not empty, it overrides `partitions` and `replicas`.
    pub assignment: Vec<Vec<i32>>,
    pub configs: Vec<(&'a str, &'a str)>,
}

/// One broker's metadata for a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionView {
    pub index: i32,
    /// −1 if there is no leader.
    pub leader: i32,
    pub leader_epoch: i32,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
}

/// A DescribeQuorum response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quorum {
    /// The active controller, −1 if there is none.
    pub leader: i32,
    pub epoch: i32,
    /// Node id and log end offset, which is −1 if unknown.
    pub voters: Vec<(i32, i64)>,
    pub observers: Vec<(i32, i64)>,
}

fn name(text: &str) -> TopicName {
    TopicName(StrBytes::from_string(text.to_owned()))
}

fn ids(list: &[BrokerId]) -> Vec<i32> {
    list.iter().map(|id| id.0).collect()
}

fn broker_ids(list: &[i32]) -> Vec<BrokerId> {
    list.iter().copied().map(BrokerId).collect()
}

impl Conn {
    /// The broker ids in the Metadata response.
    pub fn brokers(&mut self) -> anyhow::Result<Vec<i32>> {
        let request = MetadataRequest::default().with_topics(Some(Vec::new())).with_allow_auto_topic_creation(false);
        let response = self.request(METADATA_VERSION, &request)?;
        Ok(response.brokers.iter().map(|b| b.node_id.0).collect())
    }

    /// A topic's partitions in order, or none if the topic is unknown.
    pub fn partitions(&mut self, topic: &str) -> anyhow::Result<Vec<PartitionView>> {
        let topics = vec![MetadataRequestTopic::default().with_name(Some(name(topic)))];
        let request = MetadataRequest::default().with_topics(Some(topics)).with_allow_auto_topic_creation(false);
        let response = self.request(METADATA_VERSION, &request)?;
        let topic = response.topics.first().context("no topic in the response")?;
        let mut views: Vec<PartitionView> = topic
            .partitions
            .iter()
            .map(|p| PartitionView {
                index: p.partition_index,
                leader: p.leader_id.0,
                leader_epoch: p.leader_epoch,
                replicas: ids(&p.replica_nodes),
                isr: ids(&p.isr_nodes),
            })
            .collect();
        views.sort_by_key(|p| p.index);
        Ok(views)
    }

    /// DescribeQuorum.
    pub fn quorum(&mut self) -> anyhow::Result<Quorum> {
        let partitions = vec![PartitionData::default().with_partition_index(0)];
        let topics = vec![TopicData::default().with_topic_name(name(QUORUM_TOPIC)).with_partitions(partitions)];
        let response = self.request(1, &DescribeQuorumRequest::default().with_topics(topics))?;
        anyhow::ensure!(response.error_code == 0, "DescribeQuorum: error {}", response.error_code);
        let part = response.topics.first().and_then(|t| t.partitions.first()).context("no quorum in the response")?;
        anyhow::ensure!(part.error_code == 0, "DescribeQuorum: error {}", part.error_code);
        let nodes = |list: &[kafka_protocol::messages::describe_quorum_response::ReplicaState]| {
            list.iter().map(|r| (r.replica_id.0, r.log_end_offset)).collect()
        };
        Ok(Quorum {
            leader: part.leader_id.0,
            epoch: part.leader_epoch,
            voters: nodes(&part.current_voters),
            observers: nodes(&part.observers),
        })
    }

    /// CreateTopics; returns the error code.
    pub fn create(&mut self, topic: &NewTopic<'_>) -> anyhow::Result<i16> {
        let configs = topic.configs.iter().map(|(key, value)| {
            CreatableTopicConfig::default()
                .with_name(StrBytes::from_string((*key).to_owned()))
                .with_value(Some(StrBytes::from_string((*value).to_owned())))
        });
        let assignment = topic.assignment.iter().zip(0..).map(|(replicas, index)| {
            CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(broker_ids(replicas))
        });
        let manual = !topic.assignment.is_empty();
        let wanted = CreatableTopic::default()
            .with_name(name(topic.name))
            .with_num_partitions(if manual { -1 } else { topic.partitions })
            .with_replication_factor(if manual { -1 } else { topic.replicas })
            .with_assignments(assignment.collect())
            .with_configs(configs.collect());
        let request = CreateTopicsRequest::default().with_topics(vec![wanted]).with_timeout_ms(TIMEOUT_MS);
        let response = self.request(CREATE_VERSION, &request)?;
        Ok(response.topics.first().context("no topic in the response")?.error_code)
    }

    /// Reassigns one partition; `None` cancels the ongoing reassignment. Returns the error code.
    pub fn reassign(&mut self, topic: &str, partition: i32, replicas: Option<&[i32]>) -> anyhow::Result<i16> {
        let part =
            ReassignablePartition::default().with_partition_index(partition).with_replicas(replicas.map(broker_ids));
        let topics = vec![ReassignableTopic::default().with_name(name(topic)).with_partitions(vec![part])];
        let request = AlterPartitionReassignmentsRequest::default().with_topics(topics).with_timeout_ms(TIMEOUT_MS);
        let response = self.request(0, &request)?;
        if response.error_code != 0 {
            return Ok(response.error_code);
        }
        let part = response.responses.first().and_then(|t| t.partitions.first());
        Ok(part.context("no partition in the response")?.error_code)
    }

    /// Partitions that are being reassigned: topic and index.
    pub fn reassigning(&mut self) -> anyhow::Result<Vec<(String, i32)>> {
        let request = ListPartitionReassignmentsRequest::default().with_topics(None).with_timeout_ms(TIMEOUT_MS);
        let response = self.request(0, &request)?;
        anyhow::ensure!(response.error_code == 0, "ListPartitionReassignments: error {}", response.error_code);
        let all = response.topics.iter();
        Ok(all.flat_map(|t| t.partitions.iter().map(|p| (t.name.to_string(), p.partition_index))).collect())
    }

    /// ElectLeaders for all partitions whose leader is not the preferred one; returns the error code.
    pub fn elect_preferred(&mut self) -> anyhow::Result<i16> {
        let request = ElectLeadersRequest::default()
            .with_election_type(0)
            .with_topic_partitions(None)
            .with_timeout_ms(TIMEOUT_MS);
        Ok(self.request(2, &request)?.error_code)
    }
}

impl Cluster {
    /// Creates a topic and waits until each partition has a leader and all its replicas in sync.
    pub fn create_topic(
        &mut self,
        name: &str,
        partitions: i32,
        replicas: i16,
        configs: &[(&str, &str)],
    ) -> anyhow::Result<()> {
        self.create(&NewTopic { name, partitions, replicas, assignment: Vec::new(), configs: configs.to_vec() })
    }

    /// Like [`Cluster::create_topic`], with an optional manual assignment.
    pub fn create(&mut self, topic: &NewTopic<'_>) -> anyhow::Result<()> {
        const EXISTS: i16 = 36;
        let error = self.on_any_broker(|conn| conn.create(topic))?;
        // An earlier attempt whose response was lost may have created it.
        anyhow::ensure!(error == 0 || error == EXISTS, "create {}: error {error}", topic.name);
        self.wait_new_partitions(topic.name, 0)
    }

    /// Adds partitions up to `count`, and waits until each has a leader and all its replicas in sync.
    pub fn grow_topic(&mut self, topic: &str, count: i32) -> anyhow::Result<()> {
        let first_new = self.leaders(topic)?.len();
        let wanted = CreatePartitionsTopic::default().with_name(name(topic)).with_count(count).with_assignments(None);
        let request = CreatePartitionsRequest::default().with_topics(vec![wanted]).with_timeout_ms(TIMEOUT_MS);

        let response = self.connect_long_timeout(self.brokers()[0])?.request(2, &request)?;
        let error = response.results.first().context("no topic in the response")?.error_code;
        anyhow::ensure!(error == 0, "add partitions to {topic}: error {error}");

        let is_listed = |cluster: &mut Cluster| Ok((cluster.leaders(topic)?.len() == count as usize).then_some(()));
        self.wait("the new partitions", CREATION_TIMEOUT, is_listed)?;
        self.wait_new_partitions(topic, first_new)
    }

    /// Metadata lists a leader before it accepts requests.
    fn wait_new_partitions(&mut self, topic: &str, first: usize) -> anyhow::Result<()> {
        self.wait_in_sync(topic, CREATION_TIMEOUT)?;

        for part in self.leaders(topic)?.into_iter().skip(first) {
            self.wait("a new partition", CREATION_TIMEOUT, |cluster| {
                let response = cluster.connect(part.leader).and_then(|mut c| c.list_offset(topic, part.index, -1));
                Ok(matches!(response, Ok((0, _))).then_some(()))
            })?;
        }
        Ok(())
    }

    /// The partitions of a topic in order.
    pub fn leaders(&self, topic: &str) -> anyhow::Result<Vec<PartitionView>> {
        self.on_any_broker(|conn| conn.partitions(topic))
    }

    /// The broker that leads a partition; fails if none does.
    pub fn leader(&self, topic: &str, partition: i32) -> anyhow::Result<i32> {
        let leaders = self.leaders(topic)?;
        let found = leaders.iter().find(|p| p.index == partition).context("no such partition")?;
        anyhow::ensure!(found.leader >= 0, "{topic}-{partition} has no leader");
        Ok(found.leader)
    }

    /// Waits until every replica of a topic is in sync and every partition has a leader.
    pub fn wait_in_sync(&mut self, topic: &str, timeout: Duration) -> anyhow::Result<()> {
        let waited = self.wait(&format!("all replicas of {topic} in sync"), timeout, |cluster| {
            let partitions = cluster.leaders(topic)?;
            let in_sync = |p: &PartitionView| p.leader >= 0 && p.isr.len() == p.replicas.len();
            Ok((!partitions.is_empty() && partitions.iter().all(in_sync)).then_some(()))
        });
        waited.map_err(|error| error.context(self.views(topic)))
    }

    /// Each broker's view of a topic, for failure diagnosis.
    fn views(&self, topic: &str) -> String {
        let view = |id: i32| match self.connect(id).and_then(|mut conn| conn.partitions(topic)) {
            Ok(partitions) => partitions.iter().map(|p| format!("\n  {p:?}")).collect(),
            Err(error) => format!(" {error:#}"),
        };
        self.brokers().into_iter().map(|id| format!("\nbroker {id}:{}", view(id))).collect()
    }

    /// Waits until every healthy broker reaches the active controller.
    pub fn wait_controller_reachable(&mut self, timeout: Duration) -> anyhow::Result<()> {
        self.wait("an active controller for every broker", timeout, |cluster| {
            let quorum = |id| cluster.connect(id)?.quorum();
            let mut brokers = cluster.brokers().into_iter().filter(|id| cluster.is_healthy(*id));
            Ok(brokers.all(|id| quorum(id).is_ok_and(|quorum| cluster.is_healthy(quorum.leader))).then_some(()))
        })
    }

    /// Waits until a healthy broker reports an active controller.
    pub fn active_controller(&self) -> anyhow::Result<i32> {
        self.on_any_broker(|conn| {
            let leader = conn.quorum()?.leader;
            anyhow::ensure!(leader >= 0, "there is no active controller");
            Ok(leader)
        })
    }
}
