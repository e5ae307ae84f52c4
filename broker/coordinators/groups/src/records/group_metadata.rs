//! `GroupMetadataValue`: a generation of a classic group.

use bytes::Bytes;
use millrace_schema::records::GroupMetadataValue;
use millrace_schema::records::group_metadata_value::MemberMetadata as StoredMember;
use millrace_schema::{DecodeError, RecordValue};

const WRITTEN_VERSION: i16 = 3;

/// A stable or empty generation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMetadata {
    pub protocol_type: String,
    pub generation: i32,
    pub protocol: Option<String>,
    pub leader: Option<String>,
    /// When the group entered its state, in milliseconds since the epoch.
    pub state_time_ms: Option<i64>,
    pub members: Vec<MemberMetadata>,
}

/// A member with its subscription and assignment, both opaque to the broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberMetadata {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    /// `None` in version 0; the session timeout applies instead.
    pub rebalance_timeout_ms: Option<i32>,
    pub session_timeout_ms: i32,
    pub subscription: Bytes,
    pub assignment: Bytes,
}

impl GroupMetadata {
    pub fn encode(self, out: &mut Vec<u8>) {
        let value = GroupMetadataValue {
            protocol_type: self.protocol_type,
            generation: self.generation,
            protocol: self.protocol,
            leader: self.leader,
            current_state_timestamp: self.state_time_ms.unwrap_or(-1),
            members: self.members.into_iter().map(store_member).collect(),
        };
        value.encode_version(out, WRITTEN_VERSION);
    }

    pub fn decode(bytes: Bytes) -> Result<GroupMetadata, DecodeError> {
        let value = GroupMetadataValue::decode_named(bytes, "GroupMetadataValue")?;
        Ok(GroupMetadata {
            protocol_type: value.protocol_type,
            generation: value.generation,
            protocol: value.protocol,
            leader: value.leader,
            state_time_ms: Some(value.current_state_timestamp).filter(|at| *at >= 0),
            members: value.members.into_iter().map(restore_member).collect(),
        })
    }
}

fn store_member(member: MemberMetadata) -> StoredMember {
    StoredMember {
        member_id: member.member_id,
        group_instance_id: member.instance_id,
        client_id: member.client_id,
        client_host: member.client_host,
        rebalance_timeout: member.rebalance_timeout_ms.unwrap_or(-1),
        session_timeout: member.session_timeout_ms,
        subscription: member.subscription,
        assignment: member.assignment,
    }
}

/// Copies the bytes so that they do not keep the batch alive.
fn restore_member(member: StoredMember) -> MemberMetadata {
    MemberMetadata {
        member_id: member.member_id,
        instance_id: member.group_instance_id,
        client_id: member.client_id,
        client_host: member.client_host,
        rebalance_timeout_ms: Some(member.rebalance_timeout).filter(|timeout| *timeout >= 0),
        session_timeout_ms: member.session_timeout,
        subscription: Bytes::copy_from_slice(&member.subscription),
        assignment: Bytes::copy_from_slice(&member.assignment),
    }
}
