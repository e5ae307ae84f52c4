//! The records of a streams group (KIP-1071). `millrace_schema::records` has their layouts.

use millrace_schema::records::streams_group_current_member_assignment_value::TaskIds as OwnedIds;
use millrace_schema::records::streams_group_target_assignment_member_value::TaskIds;
use millrace_schema::records::*;
use millrace_schema::{DecodeError, Reader, RecordKey};

use crate::streams::member::{Current, MemberState, Owned};
use crate::streams::{Role, Task, Tasks, by_subtopology, tasks_of};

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
    let active_tasks = target_ids(Role::Active, target);
    let standby_tasks = target_ids(Role::Standby, target);
    StreamsGroupTargetAssignmentMemberValue { active_tasks, standby_tasks, warmup_tasks: Vec::new() }
}

fn target_ids(role: Role, target: &Tasks) -> Vec<TaskIds> {
    by_subtopology(role, target).map(|(subtopology_id, partitions)| TaskIds { subtopology_id, partitions }).collect()
}

pub fn read_target(value: StreamsGroupTargetAssignmentMemberValue) -> Tasks {
    read_tasks(Role::Active, value.active_tasks).chain(read_tasks(Role::Standby, value.standby_tasks)).collect()
}

fn read_tasks(role: Role, ids: Vec<TaskIds>) -> impl Iterator<Item = Task> {
    ids.into_iter().flat_map(move |ids| tasks_of(role, &ids.subtopology_id, &ids.partitions))
}

impl From<&Current> for StreamsGroupCurrentMemberAssignmentValue {
    fn from(current: &Current) -> Self {
        Self {
            member_epoch: current.epoch,
            previous_member_epoch: current.previous_epoch,
            state: current.state as i8,
            active_tasks: owned_ids(Role::Active, &current.assigned),
            standby_tasks: owned_ids(Role::Standby, &current.assigned),
            active_tasks_pending_revocation: owned_ids(Role::Active, &current.revoking),
            standby_tasks_pending_revocation: owned_ids(Role::Standby, &current.revoking),
            ..Self::default()
        }
    }
}

fn owned_ids(role: Role, owned: &Owned) -> Vec<OwnedIds> {
    let mut epochs = owned.iter().filter(|(task, _)| task.role == role).map(|(_, epoch)| *epoch);
    by_subtopology(role, owned.keys())
        .map(|(subtopology_id, partitions)| {
            let assignment_epochs =
                if role == Role::Active { Some(epochs.by_ref().take(partitions.len()).collect()) } else { None };
            OwnedIds { subtopology_id, partitions, assignment_epochs }
        })
        .collect()
}

impl From<StreamsGroupCurrentMemberAssignmentValue> for Current {
    fn from(value: StreamsGroupCurrentMemberAssignmentValue) -> Self {
        let epoch = value.member_epoch;

        Current {
            epoch,
            previous_epoch: value.previous_member_epoch,
            state: match value.state {
                1 => MemberState::Stable,
                3 => MemberState::Waiting,
                _ => MemberState::Revoking,
            },
            assigned: read_owned(epoch, value.active_tasks, value.standby_tasks),
            revoking: read_owned(epoch, value.active_tasks_pending_revocation, value.standby_tasks_pending_revocation),
        }
    }
}

fn read_owned(epoch: i32, active: Vec<OwnedIds>, standby: Vec<OwnedIds>) -> Owned {
    let mut owned = Owned::new();
    for (role, default, all) in [(Role::Active, epoch, active), (Role::Standby, 0, standby)] {
        for ids in all {
            let epochs = ids.assignment_epochs.into_iter().flatten().chain(std::iter::repeat(default));
            owned.extend(tasks_of(role, &ids.subtopology_id, &ids.partitions).zip(epochs));
        }
    }
    owned
}
