//! Membership in a consumer group, with the classic protocol (`ConsumerCoordinator.java`).

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use millrace_metadata::ErrorCode;
use millrace_wire::kp::protocol::StrBytes;
use millrace_wire::messages::join_group_request::JoinGroupRequestProtocol;
use millrace_wire::messages::leave_group_request::MemberIdentity;
use millrace_wire::messages::older::OffsetCommitRequest;
use millrace_wire::messages::older::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use millrace_wire::messages::{
    ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest,
};

use super::assignor;
use crate::broker::BrokerClient;
use crate::client::Client;
use crate::error::{Error, check};
use crate::position::{Position, Positions};
use crate::protocol::{
    CONSUMER_PROTOCOL, LAST_OFFSET_VERSION_WITH_TOPIC_NAMES, Offsets, TopicPartition, decode_assignment,
    encode_consumer_message, group_id, str_bytes, topic_name,
};

const SESSION_TIMEOUT_MS: i32 = 30_000;
const REBALANCE_TIMEOUT_MS: i32 = 60_000;
/// Request timeout of JoinGroup and SyncGroup. It covers Kafka's default rebalance timeout of 300 s, which other
/// members may have.
const JOIN_TIMEOUT: Duration = Duration::from_secs(330);
/// How long joins and commits are retried during a rebalance or a coordinator change.
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_BACKOFF: Duration = Duration::from_millis(200);
/// First version of LeaveGroup that takes a list of members (KIP-345).
const FIRST_BATCHED_LEAVE_VERSION: i16 = 3;

/// A member of a consumer group. The caller must call [`GroupMember::heartbeat`] well within the 30 s session timeout.
pub struct GroupMember {
    client: Client,
    group: String,
    topics: Vec<String>,
    coordinator: BrokerClient,
    member_id: StrBytes,
    generation: i32,
}

impl GroupMember {
    /// Joins the group. Also returns the assigned partitions.
    pub async fn join(
        client: &Client,
        group: &str,
        topics: &[String],
    ) -> Result<(GroupMember, BTreeSet<TopicPartition>), Error> {
        let mut member = GroupMember {
            client: client.clone(),
            group: group.to_owned(),
            topics: topics.to_vec(),
            coordinator: client.dedicated(&client.coordinator(group).await?),
            member_id: StrBytes::new(),
            generation: -1,
        };
        let assignment = member.rejoin().await?;
        Ok((member, assignment))
    }

    /// Rejoins after a rebalance or a coordinator change, and returns the new assignment.
    pub async fn rejoin(&mut self) -> Result<BTreeSet<TopicPartition>, Error> {
        let start = Instant::now();
        loop {
            match self.try_join().await {
                Ok(assignment) => return Ok(assignment),
                Err(error) => self.prepare_retry(error, start).await?,
            }
        }
    }

    /// Backs off and repairs the member's state, or returns the error if a retry cannot help.
    async fn prepare_retry(&mut self, error: Error, start: Instant) -> Result<(), Error> {
        match error.code() {
            _ if start.elapsed() > RETRY_TIMEOUT => return Err(error),
            Some(ErrorCode::MemberIdRequired) => return Ok(()),
            Some(ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration) => self.member_id = StrBytes::new(),
            Some(ErrorCode::RebalanceInProgress | ErrorCode::CoordinatorLoadInProgress) => {}
            _ if is_coordinator_lost(&error) => {
                // If the lookup fails, so does the retry.
                if let Ok(coordinator) = self.client.coordinator(&self.group).await {
                    self.coordinator = self.client.dedicated(&coordinator);
                }
            }
            _ => return Err(error),
        }

        tokio::time::sleep(RETRY_BACKOFF).await;
        Ok(())
    }

    async fn try_join(&mut self) -> Result<BTreeSet<TopicPartition>, Error> {
        let topics = self.topics.iter().map(|topic| str_bytes(topic)).collect();
        let subscription = ConsumerProtocolSubscription::default().with_topics(topics).with_user_data(None);
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(str_bytes(assignor::NAME))
            .with_metadata(encode_consumer_message(&subscription)?);

        let request = JoinGroupRequest::default()
            .with_group_id(group_id(&self.group))
            .with_session_timeout_ms(SESSION_TIMEOUT_MS)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT_MS)
            .with_member_id(self.member_id.clone())
            .with_protocol_type(str_bytes(CONSUMER_PROTOCOL))
            .with_protocols(vec![protocol]);

        // A separate connection, so that heartbeats keep the short timeout.
        let coordinator = self.client.dedicated_with_timeout(self.coordinator.broker(), JOIN_TIMEOUT);
        let joined = coordinator.send(&request).await?;
        if !joined.member_id.is_empty() {
            self.member_id = joined.member_id.clone();
        }
        if joined.error_code == ErrorCode::InconsistentGroupProtocol.code() {
            return Err(Error::InconsistentAssignor { group: self.group.clone(), assignor: assignor::NAME });
        }

        self.check(joined.error_code)?;
        self.generation = joined.generation_id;
        let assignments = if joined.leader == joined.member_id {
            assignor::assign(&self.client, joined.members).await?
        } else {
            Vec::new()
        };

        let request = SyncGroupRequest::default()
            .with_group_id(group_id(&self.group))
            .with_generation_id(self.generation)
            .with_member_id(self.member_id.clone())
            .with_protocol_type(Some(str_bytes(CONSUMER_PROTOCOL)))
            .with_protocol_name(Some(str_bytes(assignor::NAME)))
            .with_assignments(assignments);

        let synced = coordinator.send(&request).await?;
        self.check(synced.error_code)?;
        let topics = decode_assignment(synced.assignment).unwrap_or_default().into_iter();
        Ok(topics.flat_map(|(topic, indexes)| indexes.into_iter().map(move |index| (topic.clone(), index))).collect())
    }

    fn check(&self, code: i16) -> Result<(), Error> {
        check(&format!("group {}", self.group), code, None)
    }

    /// The group's committed offsets.
    pub async fn committed(&self) -> Result<Offsets, Error> {
        let positions = self.committed_positions().await?;
        Ok(positions.into_iter().map(|(partition, position)| (partition, position.offset)).collect())
    }

    /// As [`GroupMember::committed`], with leader epochs.
    pub async fn committed_positions(&self) -> Result<Positions, Error> {
        let coordinator = self.client.coordinator(&self.group).await?;
        let mut positions = self.client.committed_positions(&coordinator, &self.group).await?;
        positions.retain(|_, position| position.offset >= 0);
        Ok(positions)
    }

    /// Returns false if the member must rejoin.
    pub async fn heartbeat(&self) -> Result<bool, Error> {
        let request = HeartbeatRequest::default()
            .with_group_id(group_id(&self.group))
            .with_generation_id(self.generation)
            .with_member_id(self.member_id.clone());
        match self.coordinator.send(&request).await.and_then(|response| self.check(response.error_code)) {
            Err(error) if must_rejoin(&error) => Ok(false),
            result => result.map(|()| true),
        }
    }

    /// Commits the next offsets to read, following a coordinator change. Returns false if a rebalance prevented it.
    pub async fn commit(&mut self, offsets: &Offsets) -> Result<bool, Error> {
        let positions = offsets.iter().map(|(key, offset)| (key.clone(), Position { offset: *offset, epoch: None }));
        self.commit_positions(&positions.collect()).await
    }

    /// As [`GroupMember::commit`], with leader epochs.
    pub async fn commit_positions(&mut self, positions: &Positions) -> Result<bool, Error> {
        let start = Instant::now();
        loop {
            match self.try_commit(positions).await {
                Ok(()) => return Ok(true),
                Err(error) if is_rebalance(&error) => return Ok(false),
                Err(error) => self.prepare_retry(error, start).await?,
            }
        }
    }

    async fn try_commit(&self, positions: &Positions) -> Result<(), Error> {
        let mut topics: Vec<OffsetCommitRequestTopic> = Vec::new();
        for ((topic, partition), position) in positions {
            let partition = OffsetCommitRequestPartition::default()
                .with_partition_index(*partition)
                .with_committed_offset(position.offset)
                .with_committed_leader_epoch(position.epoch.unwrap_or(-1));
            match topics.last_mut().filter(|last| last.name.as_str() == topic) {
                Some(last) => last.partitions.push(partition),
                None => topics.push(
                    OffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(vec![partition]),
                ),
            }
        }

        let request = OffsetCommitRequest::default()
            .with_group_id(group_id(&self.group))
            .with_generation_id_or_member_epoch(self.generation)
            .with_member_id(self.member_id.clone())
            .with_topics(topics);
        let response = self.coordinator.send_up_to(LAST_OFFSET_VERSION_WITH_TOPIC_NAMES, &request).await?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|partition| self.check(partition.error_code))
    }

    /// Leaves, so that the group rebalances without waiting for the session timeout.
    pub async fn leave(&self) -> Result<(), Error> {
        match self.try_leave().await {
            // The session timeout removes the member instead.
            Err(error) if must_rejoin(&error) => Ok(()),
            result => result,
        }
    }

    async fn try_leave(&self) -> Result<(), Error> {
        let connection = self.coordinator.connection().await?;
        let request = LeaveGroupRequest::default().with_group_id(group_id(&self.group));
        let request = if connection.version::<LeaveGroupRequest>()? >= FIRST_BATCHED_LEAVE_VERSION {
            request.with_members(vec![MemberIdentity::default().with_member_id(self.member_id.clone())])
        } else {
            request.with_member_id(self.member_id.clone())
        };
        let response = connection.send(&request).await?;
        self.check(response.error_code)
    }
}

fn is_rebalance(error: &Error) -> bool {
    use ErrorCode::{IllegalGeneration, RebalanceInProgress, UnknownMemberId};
    matches!(error.code(), Some(RebalanceInProgress | UnknownMemberId | IllegalGeneration))
}

fn is_coordinator_lost(error: &Error) -> bool {
    matches!(error, Error::Request(_) | Error::Unreachable { .. })
        || matches!(error.code(), Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable))
}

fn must_rejoin(error: &Error) -> bool {
    is_rebalance(error) || is_coordinator_lost(error) || error.code() == Some(ErrorCode::CoordinatorLoadInProgress)
}
