//! A member of a classic, share or streams group. Each protocol has one group, which reads [`SHARED`].

use std::collections::BTreeSet;

use bytes::Bytes;
use millrace_groups::GroupCoordinator;
use millrace_groups::share_types::ShareHeartbeat;
use millrace_groups::streams::{Role, StreamsHeartbeat, Subtopology, Topology, tasks_of};
use millrace_groups::types::{Assignment, Heartbeat, JoinRequest, Protocol, SyncRequest};
use millrace_metadata::ErrorCode;

use crate::ownership::SESSION_TIMEOUT_MS;
use crate::plan::SHARED;

const REBALANCE_TIMEOUT_MS: i32 = 800;
const SUBTOPOLOGY: &str = "0";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupType {
    Classic,
    Share,
    Streams,
}

impl GroupType {
    pub const ALL: [GroupType; 3] = [GroupType::Classic, GroupType::Share, GroupType::Streams];

    pub fn group_id(self) -> String {
        format!("{self:?}")
    }
}

#[derive(Debug, Clone)]
pub struct Participant {
    pub group_type: GroupType,
    pub name: String,
    /// The member epoch or generation; 0 while it joins.
    pub epoch: i32,
    pub partitions: BTreeSet<i32>,
    /// The id that a classic group gave it.
    member_id: String,
    /// The SyncGroup that follows its JoinGroup.
    sync: Option<SyncRequest>,
}

impl Participant {
    pub fn new(group_type: GroupType, name: String) -> Participant {
        Participant { group_type, name, epoch: 0, partitions: BTreeSet::new(), member_id: String::new(), sync: None }
    }

    /// Serves the member's next request, and returns its state once it has the response.
    pub async fn step(mut self, groups: GroupCoordinator, partitions: i32) -> Result<Participant, ErrorCode> {
        let result = match self.group_type {
            GroupType::Classic => self.classic_step(&groups, partitions).await,
            GroupType::Share => self.share_heartbeat(&groups).await,
            GroupType::Streams => self.streams_heartbeat(&groups).await,
        };
        match result {
            Ok(()) | Err(ErrorCode::MemberIdRequired) => Ok(self),
            Err(ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound | ErrorCode::FencedMemberEpoch) => {
                Ok(Participant::new(self.group_type, self.name))
            }
            Err(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => {
                Ok(Participant { member_id: self.member_id, ..Participant::new(self.group_type, self.name) })
            }
            Err(error) => Err(error),
        }
    }

    async fn classic_step(&mut self, groups: &GroupCoordinator, partitions: i32) -> Result<(), ErrorCode> {
        if let Some(sync) = self.sync.take() {
            self.epoch = sync.generation;
            let response = groups.sync(sync).await;
            self.partitions = response.assignment.iter().map(|index| i32::from(*index)).collect();
            return to_result(response.error);
        }
        if self.epoch == 0 {
            return self.join(groups, partitions).await;
        }

        to_result(groups.heartbeat(&Heartbeat {
            group_id: self.group_type.group_id(),
            generation: self.epoch,
            member_id: self.member_id.clone(),
            instance_id: None,
        }))
    }

    async fn join(&mut self, groups: &GroupCoordinator, partitions: i32) -> Result<(), ErrorCode> {
        let request = JoinRequest {
            group_id: self.group_type.group_id(),
            member_id: self.member_id.clone(),
            instance_id: None,
            client_id: self.name.clone(),
            client_host: String::new(),
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            protocol_type: "simulated".to_owned(),
            protocols: vec![Protocol { name: "roundrobin".to_owned(), metadata: Bytes::new() }],
            reason: None,
            require_known_member_id: true,
            supports_skipping_assignment: false,
        };
        let response = groups.join(request).await;
        self.member_id = response.member_id;
        to_result(response.error)?;

        let share_of = |first: u8| Bytes::from_iter((first..partitions as u8).step_by(response.members.len()));
        let members = (0..).zip(&response.members);
        self.sync = Some(SyncRequest {
            group_id: self.group_type.group_id(),
            generation: response.generation,
            member_id: self.member_id.clone(),
            instance_id: None,
            protocol_type: None,
            protocol: None,
            assignments: members.map(|(index, member)| (member.member_id.clone(), share_of(index))).collect(),
        });
        Ok(())
    }

    async fn share_heartbeat(&mut self, groups: &GroupCoordinator) -> Result<(), ErrorCode> {
        let request = ShareHeartbeat {
            group_id: self.group_type.group_id(),
            member_id: self.name.clone(),
            member_epoch: self.epoch,
            topics: Some([SHARED.to_owned()].into()),
            ..ShareHeartbeat::default()
        };
        let response = groups.share_heartbeat(request).await.map_err(|error| error.code)?;
        if let Some(change) = &response.initialize {
            groups.finish_share_change(change, &Assignment::new()).await.map_err(|error| error.code)?;
        }

        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            self.partitions = assignment.into_iter().map(|(_, index)| index).collect();
        }
        Ok(())
    }

    async fn streams_heartbeat(&mut self, groups: &GroupCoordinator) -> Result<(), ErrorCode> {
        let subtopology = Subtopology {
            subtopology_id: SUBTOPOLOGY.into(),
            source_topics: vec![SHARED.into()],
            ..Subtopology::default()
        };
        let request = StreamsHeartbeat {
            group_id: self.group_type.group_id(),
            member_id: self.name.clone(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: Some(REBALANCE_TIMEOUT_MS),
            topology: (self.epoch == 0).then(|| Topology { epoch: 0, subtopologies: vec![subtopology] }),
            process_id: Some(self.name.clone()),
            owned: Some(tasks_of(Role::Active, SUBTOPOLOGY, &Vec::from_iter(self.partitions.clone())).collect()),
            ..StreamsHeartbeat::default()
        };
        let response = groups.streams_heartbeat(request).await.map_err(|error| error.code)?;

        self.epoch = response.member_epoch;
        if let Some(tasks) = response.assignment {
            self.partitions = tasks.into_iter().map(|task| task.partition).collect();
        }
        Ok(())
    }
}

fn to_result(code: ErrorCode) -> Result<(), ErrorCode> {
    if code == ErrorCode::None { Ok(()) } else { Err(code) }
}
