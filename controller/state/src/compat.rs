//! The paths and signatures of earlier releases. Their functions have no clock, so they skip a fixed range of identifiers.

use std::collections::BTreeSet;

use millrace_metadata::tiering::BucketClaim;
use millrace_metadata::{Image, NodeId, Record};

use crate::bucket_restore::{RestoredMetadata, place_restored_replicas};
use crate::quorum_recovery::new_quorum_records;
use crate::rollback::Rollback;

pub use crate::{
    QuorumMember as Member, bootstrap_users as first_users, current_operation as operation_in_turn,
    health_problem as unwell,
};

pub fn recovered_records(image: &Image, lost: &[NodeId]) -> impl Iterator<Item = Record> {
    let image = Rollback::WITHOUT_CLOCK.image(image);
    Vec::from_iter(new_quorum_records(&image, lost)).into_iter()
}

pub fn restored_metadata(image: &Image, brokers: &BTreeSet<NodeId>, claim: BucketClaim) -> RestoredMetadata {
    place_restored_replicas(&Rollback::WITHOUT_CLOCK.image(image), brokers, claim)
}
