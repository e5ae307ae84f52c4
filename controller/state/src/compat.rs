//! Functions of earlier releases. They have no clock, so they skip a fixed range of identifiers.

use std::collections::BTreeSet;

use millrace_metadata::tiering::BucketClaim;
use millrace_metadata::{Image, NodeId, Record};

use crate::bucket_restore::{RestoredMetadata, place_restored_replicas};
use crate::quorum_recovery::new_quorum_records;
use crate::rollback::Rollback;

pub fn recovered_records(image: &Image, lost: &[NodeId]) -> impl Iterator<Item = Record> {
    let image = Rollback::WITHOUT_CLOCK.image(image);
    Vec::from_iter(new_quorum_records(&image, lost)).into_iter()
}

pub fn restored_metadata(image: &Image, brokers: &BTreeSet<NodeId>, claim: BucketClaim) -> RestoredMetadata {
    place_restored_replicas(&Rollback::WITHOUT_CLOCK.image(image), brokers, claim)
}
