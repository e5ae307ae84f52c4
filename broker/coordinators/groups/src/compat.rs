//! The paths and signatures of earlier releases.

pub use crate::coordinator::{Dependencies as Parts, OFFSETS_TOPIC as TOPIC};
pub use millrace_coordinator::{Bounds, Clock, CoordinatorLog as OffsetsLog, LogError, Now, java_string_hash, memory};

pub(crate) mod in_types {
    pub use crate::types::{
        GroupDescription as Described, GroupListing as Listed, JoinRequest as Join, JoinResponse as JoinAnswer,
        LeavingMember as Leaver, MemberDescription as DescribedMember, OffsetCommit as Commit, OffsetFetch as Fetch,
        SyncRequest as Sync, SyncResponse as SyncAnswer,
    };
}
