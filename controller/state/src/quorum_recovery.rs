//! The metadata with which one surviving controller starts a new quorum. Its image may lack the last commits of the
//! lost majority, so it passes through [`crate::Rollback`] first.

use millrace_metadata::features::{LOG_REPORTS, MILLRACE_VERSION};
use millrace_metadata::record::Nodes;
use millrace_metadata::{DirId, Image, NO_NODE, NodeId, PartitionImage, Record};

use crate::draft::elr_enabled;
use crate::snapshot;

/// The snapshot records of the new quorum. The `lost` voters are registered with [`DirId::LOST`], which lets their
/// replacements become voters.
pub fn new_quorum_records(image: &Image, lost: &[NodeId]) -> impl Iterator<Item = Record> {
    snapshot::records(image).map(move |mut record| {
        match &mut record {
            Record::RegisterController(controller) if lost.contains(&controller.id) => controller.dir = DirId::LOST,
            Record::RegisterBroker { registration, fenced, .. } if lost.contains(&registration.id) => *fenced = true,
            // The lost majority may have ended the comparison and let records commit.
            Record::ReplicaLogs { logs, .. } => logs.comparison = None,
            Record::BucketClaim(claim) => claim.is_rolled_back = true,
            Record::Partition { partition, .. } => prefer_survivors(partition, lost, image),
            _ => {}
        }

        record
    })
}

/// The partitions, as `topic-index`, of which only `lost` nodes are known to have every committed record.
pub fn partitions_at_risk(image: &Image, lost: &[NodeId]) -> Vec<String> {
    let mut names = Vec::new();
    for topic in image.topics() {
        for (index, partition) in topic.partitions.iter().enumerate() {
            let is_affected = partition.replicas.iter().any(|node| lost.contains(node));
            if is_affected && partition.isr.iter().chain(&partition.elr).all(|node| lost.contains(node)) {
                names.push(format!("{}-{index}", topic.name));
            }
        }
    }
    names
}

/// Removes the brokers of lost nodes from the ISR. Otherwise a survivor would leave a full ISR when it restarts, and
/// only empty replicas would stay eligible.
fn prefer_survivors(partition: &mut PartitionImage, lost: &[NodeId], image: &Image) {
    let replicas = surviving(&partition.replicas, lost);
    if replicas == partition.replicas {
        return;
    }

    let has_elr = elr_enabled(image);
    let isr = surviving(&partition.isr, lost);
    let elr = surviving(&partition.elr, lost);

    // The ISR may be outdated, so several survivors compare their logs, as after any outage.
    let can_compare = has_elr && image.level(MILLRACE_VERSION) >= LOG_REPORTS && replicas.len() > 1;
    if can_compare && let Some(eligible) = isr.first().or(elr.first()) {
        partition.leader = NO_NODE;
        partition.last_known_elr = Nodes::from_slice(&[*eligible]);
        partition.elr = isr.iter().chain(&elr).copied().collect();
        partition.isr.clear();
        return;
    }

    // A lost node that returns must follow the new history, even if it has more committed records.
    if !replicas.is_empty() {
        partition.set_unclean_epoch(partition.leader_epoch);
    }

    if let Some(first) = isr.first() {
        if lost.contains(&partition.leader) {
            partition.leader = *first;
        }
        partition.isr = isr;
        partition.elr = elr;
        return;
    }

    partition.leader = NO_NODE;
    if has_elr {
        // Without a complete survivor, a lost node leads if it still has its records. Once all have returned empty,
        // a survivor is the last known leader.
        let candidates =
            [&surviving(&partition.last_known_elr, lost), &elr, &replicas, &partition.last_known_elr, &partition.isr];
        partition.last_known_elr = candidates.into_iter().flatten().take(1).copied().collect();
        partition.elr =
            if elr.is_empty() { partition.isr.iter().chain(&partition.elr).copied().collect() } else { elr };
        partition.isr.clear();
    }
}

fn surviving(nodes: &Nodes, lost: &[NodeId]) -> Nodes {
    nodes.iter().copied().filter(|node| !lost.contains(node)).collect()
}
