//! The final check of the copies, also where records were lost on either side.

use std::sync::Arc;

use millrace_metadata::link::{CopyState, PRODUCER_ID_SHIFT, TopicCopy};
use millrace_metadata::{NodeId, TopicImage};
use millrace_replica::Partition;

use super::tables::compare;
use crate::invariants::Violation;
use crate::link::LINK;
use crate::link_ledger::{NONE_OPEN, READ_ONLY, REPORTED};
use crate::plan::{COPIES, is_compacted};
use crate::rpc::Tp;
use crate::table::Received;
use crate::world::World;

const SETTLES: &str = "a link recovers";

impl World {
    pub fn leader_of(&self, tp: Tp) -> Option<(NodeId, Arc<Partition>)> {
        let leader = self.controller.image().partition_by_id(tp).filter(|known| known.has_leader())?.leader;
        Some((leader, self.nodes[leader as usize - 1].replica(tp)?))
    }

    /// Checks that a write may have been acknowledged.
    pub fn check_writable(&self, tp: Tp) -> Result<(), Violation> {
        match self.controller.image().topic_by_id(&tp.0).filter(|topic| topic.is_read_only()) {
            Some(topic) => Err(Violation::new(READ_ONLY, format!("{} {tp:?}: {:?}", topic.name, topic.copy))),
            None => Ok(()),
        }
    }

    /// Returns the number of partitions that are still copying and equal their sources.
    pub fn link_converged(&self) -> Result<u64, Violation> {
        let image = self.controller.image();
        let Some(link) = image.link_by_id(LINK) else { return Ok(0) };
        let copies = Vec::from_iter(image.copies(LINK));
        // A recreation fails while no broker is live.
        let sources = COPIES.iter().filter(|(_, source)| image.topic(source).is_some()).count();
        if copies.len() < sources && copies.iter().all(|(_, copy)| copy.is_read_only()) {
            return Err(Violation::new(SETTLES, format!("a copy is missing: {link:?}")));
        }

        // The promotion of all topics waits for a partition that needs an unclean election.
        let is_offline = image.topics().flat_map(|topic| &topic.partitions).any(|known| !known.has_leader());
        let mut converged = 0;
        for (topic, copy) in copies {
            match copy.state {
                CopyState::Copying => converged += self.check_copying(topic, copy)?,
                CopyState::Promoted => self.check_promoted(topic)?,
                CopyState::Promoting | CopyState::Forcing if is_offline => {}
                _ => return Err(Violation::new(SETTLES, format!("{}: {copy:?}", topic.name))),
            }
        }
        Ok(converged)
    }

    fn check_promoted(&self, topic: &TopicImage) -> Result<(), Violation> {
        for (id, leader) in (0..topic.partitions.len() as i32).filter_map(|index| self.leader_of((topic.id, index))) {
            self.read_replica(id, &leader)?;

            let open = leader.log().open_txns().unwrap();
            if open.iter().any(|(_, marker)| marker.producer_id >= PRODUCER_ID_SHIFT) {
                return Err(Violation::new(NONE_OPEN, format!("{open:?}")).on(id, &leader));
            }
        }
        Ok(())
    }

    fn reports_missing_marker(&self, id: NodeId, leader: &Partition) -> bool {
        let tasks = self.nodes[id as usize - 1].process.as_ref().and_then(|process| process.link.as_ref());
        tasks.and_then(|tasks| *tasks.cx.missing_markers.borrow().get(&leader.key())?).is_some()
    }

    fn check_copying(&self, topic: &TopicImage, copy: &TopicCopy) -> Result<u64, Violation> {
        let count = self.controller.image().topic_by_id(&copy.source_id).map(|source| source.partitions.len());
        if count != Some(topic.partitions.len()) {
            return Err(Violation::new(REPORTED, format!("the source of {} has {count:?} partitions", topic.name)));
        }

        let mut converged = 0;
        for index in 0..topic.partitions.len() as i32 {
            let Some((id, leader)) = self.leader_of((topic.id, index)) else { continue };
            let Some((source_id, source)) = self.leader_of((copy.source_id, index)) else { continue };
            let fail = |text: String| Violation::new(REPORTED, text).on(id, &leader);

            let offsets = leader.log_start_offset()..leader.high_watermark();
            let wanted = source.log_start_offset()..source.last_stable_offset();
            // A transaction hangs at a source that has lost its marker.
            let hangs = wanted.end < source.high_watermark();
            if !hangs && (offsets.start < wanted.start || offsets.end != wanted.end) {
                return Err(fail(format!("it has {offsets:?}, and its source {wanted:?}")));
            }

            let has_lossy_source = self.check.is_loss_allowed(&source.key());
            let hangs = hangs || (has_lossy_source && self.reports_missing_marker(id, &leader));
            let reports_doubt = has_lossy_source && self.link.unproven.contains(&leader.key());
            let has_hidden_loss = [&leader, &source].iter().any(|of| self.check.histories[&of.key()].has_hidden_loss);
            if is_compacted(&topic.name) && (hangs || has_hidden_loss || reports_doubt) {
                continue;
            }

            let mut expected: Received = self.read_replica(source_id, &source)?;
            let mut found = self.read_replica(id, &leader)?;
            if hangs {
                let end = expected.end.min(found.end);
                expected.records.retain(|offset, _| *offset < end);
                found.records.retain(|offset, _| *offset < end);
            }
            compare(&expected, &found, &topic.name).map_err(|violation| fail(violation.text))?;
            converged += 1;
        }
        Ok(converged)
    }
}
