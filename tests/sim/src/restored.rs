//! The invariants of a cluster that was restored from a backup.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use millrace_metadata::Image;
use millrace_metadata::names::is_internal;
use millrace_replica::Partition;

use crate::checker::{Checker, History};
use crate::invariants::Violation;
use crate::isolation::{Outcomes, txn_of};
use crate::plan::{is_compacted, is_copy};
use crate::rpc::Tp;
use crate::table::Received;

pub const COMPLETE: &str = "a backup has every acknowledged record";
pub const WHOLE: &str = "a backup has only whole, committed transactions";
pub const ENDS: &str = "no restored transaction hangs";

/// What clients may have been told when a backup began.
pub struct Acknowledged {
    ends: BTreeMap<Tp, usize>,
    txns: BTreeSet<usize>,
}

impl Acknowledged {
    pub fn now(checker: &Checker, outcomes: &Outcomes) -> Acknowledged {
        let ends = checker.histories.iter().map(|(tp, history)| (*tp, history.committed.len())).collect();
        Acknowledged { ends, txns: outcomes.committed().collect() }
    }
}

/// The cluster that the backup was taken from.
pub struct Original {
    pub acknowledged: Acknowledged,
    /// At the end of its run.
    pub histories: BTreeMap<Tp, History>,
    pub image: Arc<Image>,
    pub lost_coordinators: Vec<i32>,
}

impl Original {
    /// Checks that a consumer of the abandoned history can tell it from the restored one.
    pub fn check_epochs(&self, restored: &Image) -> Result<(), Violation> {
        for tp in self.histories.keys() {
            if let Some((old, new)) = self.image.partition_by_id(*tp).zip(restored.partition_by_id(*tp))
                && new.leader_epoch <= old.leader_epoch
            {
                let text = format!("{tp:?} is at epoch {}, and had reached {}", new.leader_epoch, old.leader_epoch);
                return Err(Violation::new("a restore repeats no leader epoch", text));
            }
        }
        Ok(())
    }

    /// Checks what a consumer receives from each restored partition.
    pub fn check(&self, contents: &[(Arc<Partition>, Received)], outcomes: &Outcomes) -> Result<(), Violation> {
        let is_intact = |replica: &Partition| self.histories.get(&replica.key()).is_some_and(|of| !of.loss_allowed);
        let intact = Vec::from_iter(contents.iter().filter(|(replica, _)| is_intact(replica)));
        let originals = intact.iter().filter(|(replica, _)| !is_copy(replica.topic()));
        let records = originals.flat_map(|(_, received)| received.records.values());
        let records = records.filter(|rec| !outcomes.is_waived(rec, &self.lost_coordinators));
        let visible: BTreeSet<usize> = records.filter_map(txn_of).collect();
        if let Some(txn) = visible.iter().find(|txn| !outcomes.was_commit_sent(**txn)) {
            return Err(Violation::new(WHOLE, format!("the aborted transaction {txn} is visible")));
        }

        for (replica, received) in intact {
            self.check_partition(replica, received, &visible, outcomes)
                .map_err(|violation| violation.on(replica.state().leader, replica))?;
        }
        Ok(())
    }

    fn check_partition(
        &self,
        replica: &Partition,
        received: &Received,
        visible: &BTreeSet<usize>,
        outcomes: &Outcomes,
    ) -> Result<(), Violation> {
        let end = replica.high_watermark();
        // The link's final check covers the open transactions of a copy.
        if replica.last_stable_offset() < end && !replica.is_read_only() {
            // One transaction of a lost coordinator holds back the whole partition.
            if !self.lost_coordinators.is_empty() {
                return Ok(());
            }
            return Err(Violation::new(ENDS, format!("stable to {} of {end}", replica.last_stable_offset())));
        }

        let acknowledged_end = self.acknowledged.ends.get(&replica.key()).copied().unwrap_or(0);
        if (end as usize) < acknowledged_end {
            return Err(Violation::new(COMPLETE, format!("it has {end} of {acknowledged_end} offsets")));
        }
        // The restored coordinators have written to their topics since. A copy may lack a part of a transaction.
        if is_internal(replica.topic()) || is_copy(replica.topic()) {
            return Ok(());
        }

        let history = &self.histories[&replica.key()];
        for (offset, rec) in history.committed.iter().enumerate().skip(received.start as usize) {
            let rule = match txn_of(rec) {
                _ if outcomes.is_waived(rec, &self.lost_coordinators) => continue,
                Some(txn) if self.acknowledged.txns.contains(&txn) => COMPLETE,
                Some(txn) if visible.contains(&txn) => WHOLE,
                None if rec.producer.is_none() && offset < acknowledged_end => COMPLETE,
                _ => continue,
            };
            let is_present = received.records.get(&(offset as i64)) == Some(rec);
            if !(is_present || is_compacted(replica.topic()) && is_superseded(history, offset, received)) {
                return Err(Violation::new(rule, format!("{rec:x?} at {offset} of {end} is missing")));
            }
        }
        Ok(())
    }
}

/// Whether the restored log has a later value of the record's key, or may have had its tombstone.
fn is_superseded(history: &History, offset: usize, received: &Received) -> bool {
    // A backup can have uncommitted records that the original cluster truncated.
    let written = history.written.iter().filter(|((_, at), _)| (offset..received.end as usize).contains(at));
    let tombstones = written.map(|(_, rec)| rec).filter(|rec| rec.is_tombstone);
    let later = received.records.range(offset as i64 + 1..).map(|(_, rec)| rec);
    later.chain(tombstones).any(|rec| rec.key == history.committed[offset].key)
}
