//! Invariants of every metadata image and of the transitions between images.

use std::collections::BTreeSet;

use millrace_log::PartitionKey;
use millrace_metadata::config::parse_bool;
use millrace_metadata::operation::ReplicaLocation;
use millrace_metadata::{DirId, Image, NO_NODE, NodeId, PartitionImage, TopicImage};
use millrace_replica::Partition;

/// A violated invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    pub rule: &'static str,
    pub text: String,
}

impl Violation {
    pub fn new(rule: &'static str, text: String) -> Violation {
        Violation { rule, text }
    }

    /// Names the replica.
    pub fn on(self, broker: NodeId, replica: &Partition) -> Violation {
        Violation::new(self.rule, format!("{} {:?} on {broker}: {}", replica.topic(), replica.key(), self.text))
    }
}

/// Whether the topic allows unclean leader election.
pub fn unclean_allowed(image: &Image, topic: &str) -> bool {
    let set = image.topic_config(topic).and_then(|c| c.get("unclean.leader.election.enable"));
    set.and_then(|v| parse_bool(v)).unwrap_or(false)
}

/// Checks that a partition's replica sets, leader and broker states are consistent.
pub fn partition(image: &Image, topic: &TopicImage, index: usize) -> Result<(), Violation> {
    let p = &topic.partitions[index];
    let fail = |rule: &'static str| Err(Violation::new(rule, format!("{}-{index}: {p:?}", topic.name)));
    let distinct = |nodes: &[NodeId]| nodes.iter().collect::<BTreeSet<_>>().len() == nodes.len();
    if !distinct(&p.replicas) || !distinct(&p.isr) || !distinct(&p.elr) {
        return fail("replica sets have no duplicates");
    }
    if p.replicas.is_empty() || p.dirs.len() != p.replicas.len() {
        return fail("every replica has a directory");
    }
    if !p.isr.iter().all(|r| p.replicas.contains(r)) {
        return fail("the ISR is a subset of the replicas");
    }
    if !p.elr.iter().all(|r| p.replicas.contains(r) && !p.isr.contains(r)) {
        return fail("ELR members are replicas outside the ISR");
    }
    if !p.adding.iter().chain(&p.removing).all(|r| p.replicas.contains(r)) {
        return fail("adding and removing replicas are in the assignment");
    }
    if p.leader != NO_NODE && !p.isr.contains(&p.leader) {
        return fail("the leader is in the ISR");
    }
    if p.leader != NO_NODE && !image.broker(p.leader).is_some_and(|b| b.is_active()) {
        return fail("the leader is active");
    }
    if !p.isr.iter().all(|r| image.broker(*r).is_some_and(|b| !b.fenced)) {
        return fail("no fenced broker is in the ISR");
    }
    // A broker with a new disk leads again once it has reported the replica's directory.
    let has_disk = |id: &NodeId| {
        let dir = p.dir_of(*id).unwrap_or(DirId::UNASSIGNED);
        image.broker(*id).is_some_and(|b| dir == DirId::UNASSIGNED || b.dirs.contains(&dir))
    };
    if p.isr.iter().any(has_disk) && p.leader == NO_NODE {
        return fail("a partition with a usable ISR member has a leader");
    }
    Ok(())
}

/// Checks that epochs never decrease and that a new leader has a new epoch.
pub fn epochs(was: &PartitionImage, is: &PartitionImage) -> Result<(), Violation> {
    let grown = is.leader_epoch >= was.leader_epoch && is.partition_epoch >= was.partition_epoch;
    let changed = was == is || is.partition_epoch > was.partition_epoch;
    if !grown || !changed || (is.leader != was.leader && is.leader_epoch == was.leader_epoch) {
        return Err(Violation::new("epochs grow", format!("{was:?} → {is:?}")));
    }
    Ok(())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Election {
    /// The leader has all committed records.
    Clean,
    /// The leader may lack committed records, which was allowed.
    Unclean,
}

/// Classifies a partition change, and fails on an unclean election that is not allowed.
pub fn election(
    images: (&Image, &Image),
    name: &str,
    tp: PartitionKey,
    change: (&PartitionImage, &PartitionImage),
    was_provisional: bool,
) -> Result<Election, Violation> {
    let (was, is) = change;
    let allowed = unclean_allowed(images.0, name) || unclean_allowed(images.1, name);
    let reverted = was.is_reassigning() && !is.is_reassigning() && !is.isr.iter().all(|r| was.isr.contains(r));
    if allowed && reverted {
        return Ok(Election::Unclean);
    }
    // A replica that joins and thereby completes a reassignment may lead at once.
    let completed = was.is_reassigning() && !is.is_reassigning();
    let next = is.leader;
    let holds = |set: &[NodeId]| set.contains(&next);
    if completed || next == was.leader || next == NO_NODE || holds(&was.isr) || holds(&was.elr) {
        return Ok(Election::Clean);
    }
    // So may one that takes over as its leader adds it to the ISR. The checker verifies that it has all committed records.
    if is_handover(images.0, tp, was, is) {
        return Ok(Election::Clean);
    }
    // The logs were compared. The checker verifies that the new leader has all committed records.
    let could_compare = was.isr.is_empty() || !was.elr.is_empty() || was_provisional;
    if could_compare && is.unclean_epoch() < is.leader_epoch {
        return Ok(Election::Clean);
    }
    // The same change may take the last ELR member's disk.
    let has_no_elr = was.elr.iter().all(|node| is.dir_of(*node) != was.dir_of(*node) && !is.elr.contains(node));
    if allowed || (has_no_elr && !was.last_known_elr.is_empty()) {
        return Ok(Election::Unclean);
    }
    Err(Violation::new("no unclean election unless it is allowed", format!("{name}: {was:?} → {is:?}")))
}

/// Whether a leader stays in the ISR, and another member leads. The former leader is drained, or must copy that member's
/// older records before tiering ends.
pub fn is_handover(before: &Image, tp: PartitionKey, was: &PartitionImage, is: &PartitionImage) -> bool {
    let is_drained = before.drained().contains(&ReplicaLocation { broker: was.leader, dir: None });
    let lacks_records = before.tiering().lacks_records_of(tp, was.leader, is.leader);

    (is_drained || lacks_records) && is.isr.contains(&was.leader) && is.isr.contains(&is.leader)
}

/// Whether the election between these images could have chosen the eligible replica on `node`.
pub fn takes_part((was, is): (&Image, &Image), tp: PartitionKey, node: NodeId) -> bool {
    let Some((then, now)) = was.partition_by_id(tp).zip(is.partition_by_id(tp)) else { return false };
    let Some(broker) = is.broker(node).filter(|broker| broker.is_active()) else { return false };
    let candidate = was.replica_logs(tp).comparison.as_ref().and_then(|comparison| comparison.candidate(node));

    let has_reported = then.elr.contains(&node) && candidate.is_some_and(|report| report.broker_epoch == broker.epoch);
    let is_online = now.dir_of(node).is_some_and(|dir| broker.dirs.contains(&dir));
    is_online && (then.isr.contains(&node) || has_reported)
}

#[cfg(test)]
mod tests {
    use millrace_metadata::local_starts::{LocalStart, LocalStarts};
    use millrace_metadata::record::Nodes;
    use millrace_metadata::tiering::RemoteHead;
    use millrace_metadata::{Record, TopicId};

    use super::*;

    const TP: PartitionKey = (TopicId([1; 16]), 0);

    #[test]
    fn a_new_isr_member_may_lead_at_once_beside_a_drained_leader() {
        let dirs = [1, 2].map(|number| DirId([number; 16]));
        let was = PartitionImage { isr: Nodes::from_slice(&[1]), leader: 1, ..PartitionImage::new(&[1, 2], &dirs) };

        for (isr, drained, is_accepted) in
            [(&[1, 2][..], true, true), (&[1, 2], false, false), (&[2], true, false), (&[1], true, false)]
        {
            let is = PartitionImage { isr: Nodes::from_slice(isr), leader: 2, leader_epoch: 1, ..was.clone() };
            let mut image = Image::default();
            image.apply(&Record::Drained { location: ReplicaLocation { broker: 1, dir: None }, drained });

            let outcome = election((&image, &image), "t", TP, (&was, &is), false);
            assert_eq!(outcome.ok(), is_accepted.then_some(Election::Clean), "ISR {isr:?}");
        }
    }

    #[test]
    fn a_new_isr_member_may_lead_at_once_if_the_leader_must_copy_its_older_records() {
        let (topic, index) = TP;
        let dirs = [1, 2].map(|number| DirId([number; 16]));
        let was = PartitionImage { isr: Nodes::from_slice(&[1]), leader: 1, ..PartitionImage::new(&[1, 2], &dirs) };
        let start = |node, offset| LocalStart { node, partition_epoch: 0, offset, retained_offset: offset };

        // The leader's local log starts at 20.
        for (isr, is_pending, follower_start, is_accepted) in [
            (&[1, 2][..], true, 10, true),
            (&[1, 2], true, 20, false),
            (&[1, 2], true, 30, false),
            (&[1, 2], false, 10, false),
            (&[2], true, 10, false),
        ] {
            let starts = LocalStarts { replicas: vec![start(1, 20), start(2, follower_start)], final_start: None };
            let mut image = Image::default();
            for record in [
                Record::Topic { name: "t".into(), id: topic },
                Record::Partition { topic, index, partition: Box::new(was.clone()) },
                Record::DisableTiering { topic, is_pending },
                Record::RemoteHead { topic, index, head: Some(Box::new(RemoteHead::empty(1, 0, 0))) },
                Record::LocalStarts { topic, index, starts: Box::new(starts) },
            ] {
                image.apply(&record);
            }

            let is = PartitionImage { isr: Nodes::from_slice(isr), leader: 2, leader_epoch: 1, ..was.clone() };
            let outcome = election((&image, &image), "t", TP, (&was, &is), false);
            assert_eq!(outcome.ok(), is_accepted.then_some(Election::Clean), "{isr:?} {is_pending} {follower_start}");
        }
    }

    #[test]
    fn an_unclean_election_needs_the_loss_of_every_disk_of_the_elr() {
        let dirs = [1, 2, 3].map(|number| DirId([number; 16]));
        let was = PartitionImage {
            isr: Nodes::new(),
            elr: Nodes::from_slice(&[1, 2]),
            last_known_elr: Nodes::from_slice(&[3]),
            leader: NO_NODE,
            ..PartitionImage::new(&[1, 2, 3], &dirs)
        };

        for (lost_disks, elr, is_accepted) in
            [(2, &[][..], true), (2, &[1], false), (1, &[], false), (1, &[2], false), (0, &[], false)]
        {
            let mut is = PartitionImage {
                isr: Nodes::from_slice(&[3]),
                elr: Nodes::from_slice(elr),
                leader: 3,
                leader_epoch: 1,
                ..was.clone()
            };
            is.dirs[..lost_disks].fill(DirId([9; 16]));

            let image = Image::default();
            let outcome = election((&image, &image), "t", TP, (&was, &is), false);
            assert_eq!(outcome.ok(), is_accepted.then_some(Election::Unclean), "{lost_disks} lost disks, ELR {elr:?}");
        }
    }
}
