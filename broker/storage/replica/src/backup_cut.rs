//! Proves that the snapshots of a backup are one consistent cut, and derives the metadata to restore them with.
//!
//! ```text
//! pause commits everywhere ─▶ image `before` ─▶ snapshot every directory ─▶ image `after` ─▶ resume
//! ```
//! While nothing commits, each replica in the ISR or ELR has all committed records, whenever its snapshot is taken. The
//! snapshots differ only in uncommitted records, on which no marker, committed offset or client depends. A crash of all
//! brokers leaves the same state, so the usual recovery completes or aborts each transaction.

use std::sync::Arc;

use millrace_metadata::partition::PartitionDelta;
use millrace_metadata::{Image, NodeId, Nodes, PartitionImage, Record};

use crate::error::CutError;

/// The metadata of a proven cut.
#[derive(Debug)]
pub struct BackupCut {
    /// Only replicas whose snapshots have all committed records can lead.
    pub image: Image,
    /// The partitions, as `topic-index`, of which no snapshot is known to have all committed records.
    pub incomplete: Vec<String>,
}

impl BackupCut {
    /// `brokers` were paused and took snapshots after they had applied `before`. Both images must come from one node, and
    /// have everything that the controller had committed at their step.
    pub fn prove(before: &Image, after: &Image, brokers: &[NodeId]) -> Result<BackupCut, CutError> {
        check_absent_brokers(before, after, brokers)?;

        let mut cut = BackupCut { image: after.clone(), incomplete: Vec::new() };
        for topic in after.topics() {
            for (index, now) in (0..).zip(&topic.partitions) {
                // A new partition has no committed records.
                let was = before.partition_by_id((topic.id, index)).unwrap_or(now);

                let complete: Nodes = eligible(was).filter(|node| brokers.contains(node)).collect();
                // Until the election has compared the logs, an eligible replica may be an older copy.
                let awaits_absent = !was.has_leader() && was.replicas.iter().any(|node| !brokers.contains(node));
                if (complete.is_empty() || awaits_absent) && !now.has_leader() {
                    cut.incomplete.push(format!("{}-{index}", topic.name));
                } else if !can_recover(was, now, &complete) {
                    return Err(CutError::ReplicasChanged { partition: format!("{}-{index}", topic.name) });
                } else if eligible(now).any(|node| !complete.contains(&node)) {
                    let delta = Box::new(restrict(now, &complete));
                    cut.image.apply(&Record::PartitionChange { topic: topic.id, index, delta });
                }
            }
        }
        Ok(cut)
    }
}

/// A broker that was not paused must have been fenced throughout, or it may have committed records.
fn check_absent_brokers(before: &Image, after: &Image, paused: &[NodeId]) -> Result<(), CutError> {
    for broker in before.brokers().chain(after.brokers()).filter(|broker| !paused.contains(&broker.id)) {
        // The pointer also changes if the broker was unfenced and fenced again.
        let is_unchanged =
            [before, after].iter().all(|image| image.broker(broker.id).is_some_and(|known| Arc::ptr_eq(known, broker)));
        if !(broker.fenced && is_unchanged) {
            return Err(CutError::BrokerChanged { broker: broker.id });
        }
    }
    Ok(())
}

fn eligible(partition: &PartitionImage) -> impl Iterator<Item = NodeId> {
    partition.isr.iter().chain(&partition.elr).copied()
}

/// Whether one of the `complete` snapshots will lead the restored partition.
fn can_recover(was: &PartitionImage, now: &PartitionImage, complete: &[NodeId]) -> bool {
    if now.unclean_epoch() > was.leader_epoch {
        return false;
    }
    if now.has_leader() { complete.contains(&now.leader) } else { eligible(now).any(|node| complete.contains(&node)) }
}

/// Removes the replicas that have no snapshot, or that may have caught up only after it.
fn restrict(partition: &PartitionImage, complete: &[NodeId]) -> PartitionDelta {
    let isr = partition.isr.iter().copied().filter(|node| complete.contains(node)).collect();
    let elr = partition.elr.iter().copied().filter(|node| complete.contains(node)).collect();
    PartitionDelta { isr: Some(isr), elr: Some(elr), ..PartitionDelta::default() }
}
