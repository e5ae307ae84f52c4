//! The records of a streams group (KIP-1071). `millrace_schema::records` has their layouts.

use millrace_schema::records::streams_group_current_member_assignment_value::TaskIds as OwnedIds;
use millrace_schema::records::streams_group_target_assignment_member_value::TaskIds;
use millrace_schema::records::*;
use millrace_schema::{DecodeError, Reader, RecordKey};

use crate::streams::member::{Current, MemberState, Owned};
use crate::streams::{Role, Tasks, by_subtopology, tasks_of};

/// Which record of a group a key names. `S` is a member id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StreamsKey<S> {
    Metadata,
    Topology,
    Member(S),
    AssignmentEpoch,
    Target(S),
    Current(S),
}

impl StreamsKey<String> {
    pub(super) const TYPES: [i16; 6] = [17, 19, 20, 21, 22, 23];

    /// Reads what follows the group id.
    pub(super) fn decode(record_type: i16, reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(match record_type {
            StreamsGroupMetadataKey::TYPE => StreamsKey::Metadata,
            StreamsGroupTopologyKey::TYPE => StreamsKey::Topology,
            StreamsGroupTargetAssignmentMetadataKey::TYPE => StreamsKey::AssignmentEpoch,
            StreamsGroupMemberMetadataKey::TYPE => StreamsKey::Member(reader.string(false)?),
            StreamsGroupTargetAssignmentMemberKey::TYPE => StreamsKey::Target(reader.string(false)?),
            _ => StreamsKey::Current(reader.string(false)?),
        })
    }
}

impl StreamsKey<&str> {
    pub fn encode(self, out: &mut Vec<u8>, group: &str) {
        let group_id = group.to_owned();
        match self {
            StreamsKey::Metadata => StreamsGroupMetadataKey { group_id }.encode(out),
            StreamsKey::Topology => StreamsGroupTopologyKey { group_id }.encode(out),
            StreamsKey::AssignmentEpoch => StreamsGroupTargetAssignmentMetadataKey { group_id }.encode(out),
            StreamsKey::Member(id) => StreamsGroupMemberMetadataKey { group_id, member_id: id.into() }.encode(out),
            StreamsKey::Target(id) => {
                StreamsGroupTargetAssignmentMemberKey { group_id, member_id: id.into() }.encode(out)
            }
            StreamsKey::Current(id) => {
                StreamsGroupCurrentMemberAssignmentKey { group_id, member_id: id.into() }.encode(out)
            }
        }
    }
}

pub fn target_value(target: &Tasks) -> StreamsGroupTargetAssignmentMemberValue {
    let ids =
        |role| by_subtopology(role, target).map(|(subtopology_id, partitions)| TaskIds { subtopology_id, partitions });
    let active_tasks = ids(Role::Active).collect();
    let standby_tasks = ids(Role::Standby).collect();
    StreamsGroupTargetAssignmentMemberValue { active_tasks, standby_tasks, warmup_tasks: Vec::new() }
}

pub fn read_target(value: StreamsGroupTargetAssignmentMemberValue) -> Tasks {
    let tasks = |role, ids: Vec<TaskIds>| {
        ids.into_iter().flat_map(move |ids| tasks_of(role, &ids.subtopology_id, &ids.partitions))
    };
    tasks(Role::Active, value.active_tasks).chain(tasks(Role::Standby, value.standby_tasks)).collect()
}

impl From<&Current> for StreamsGroupCurrentMemberAssignmentValue {
    fn from(current: &Current) -> Self {
        let ids = |role, owned: &Owned| {
            let mut epochs = owned.iter().filter(|(task, _)| task.role == role).map(|(_, epoch)| *epoch);
            by_subtopology(role, owned.keys())
                .map(|(subtopology_id, partitions)| {
                    let assignment_epochs =
                        (role == Role::Active).then(|| epochs.by_ref().take(partitions.len()).collect());
                    OwnedIds { subtopology_id, partitions, assignment_epochs }
                })
                .collect::<Vec<_>>()
        };

        Self {
            member_epoch: current.epoch,
            previous_member_epoch: current.previous_epoch,
            state: current.state as i8,
            active_tasks: ids(Role::Active, &current.assigned),
            standby_tasks: ids(Role::Standby, &current.assigned),
            active_tasks_pending_revocation: ids(Role::Active, &current.revoking),
            standby_tasks_pending_revocation: ids(Role::Standby, &current.revoking),
            ..Self::default()
        }
    }
}

impl From<StreamsGroupCurrentMemberAssignmentValue> for Current {
    fn from(value: StreamsGroupCurrentMemberAssignmentValue) -> Self {
        let epoch = value.member_epoch;
        let owned = |active: Vec<OwnedIds>, standby: Vec<OwnedIds>| {
            let mut owned = Owned::new();
            for (role, default, all) in [(Role::Active, epoch, active), (Role::Standby, 0, standby)] {
                for ids in all {
                    let epochs = ids.assignment_epochs.into_iter().flatten().chain(std::iter::repeat(default));
                    owned.extend(tasks_of(role, &ids.subtopology_id, &ids.partitions).zip(epochs));
                }
            }
            owned
        };

        Current {
            epoch,
            previous_epoch: value.previous_member_epoch,
            state: match value.state {
                1 => MemberState::Stable,
                3 => MemberState::Waiting,
                _ => MemberState::Revoking,
            },
            assigned: owned(value.active_tasks, value.standby_tasks),
            revoking: owned(value.active_tasks_pending_revocation, value.standby_tasks_pending_revocation),
        }
    }
}
