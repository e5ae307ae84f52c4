//! What responses have promised beyond the committed log: `acks=1`, writes after a loss, and deletions.

use std::collections::BTreeMap;
use std::ops::Range;

use millrace_metadata::{DirId, NodeId};
use millrace_replica::Partition;
use millrace_store::PlogId;

use crate::invariants::Violation;
use crate::rpc::Rec;

pub const KEEPS_WRITTEN: &str = "an election keeps the acks=1 records of a running leader";
pub const KEEPS_LATER: &str = "a loss does not affect later records";
pub const STAYS_DELETED: &str = "an acknowledged deletion survives a restart";
pub const LEADS_DELETED: &str = "no later leader has the records of an acknowledged deletion";

/// A batch that a leader has accepted.
pub struct Write {
    pub acks: i16,
    pub leader_epoch: i32,
    pub records: Vec<Rec>,
}

/// The promises about one partition.
#[derive(Debug, Default)]
pub struct Promises {
    /// The last record that the most recent leader has acknowledged with `acks=1`.
    written: Option<(NodeId, usize, Rec)>,
    /// No fault so far can explain the loss of a record from this leader epoch on.
    safe_epoch: i32,
    /// The values that were acknowledged with `acks=all` since then, by offset.
    later: BTreeMap<usize, u64>,
    /// The start that each log had confirmed when a deletion was acknowledged.
    starts: BTreeMap<(DirId, PlogId), i64>,
    /// The leader epoch and offset of the last acknowledged deletion.
    deletion: (i32, i64),
}

impl Promises {
    /// Records a fault that may lose what was written before `epoch`.
    pub fn waive_before(&mut self, epoch: i32) {
        *self = Promises { safe_epoch: epoch.max(self.safe_epoch), deletion: self.deletion, ..Promises::default() };
    }

    pub fn acknowledged(&mut self, leader: NodeId, base: usize, write: &Write, is_current: bool) {
        for (offset, rec) in (base..).zip(&write.records).filter(|_| write.leader_epoch >= self.safe_epoch) {
            if write.acks == -1 {
                self.later.insert(offset, rec.value);
            } else if is_current {
                self.written = Some((leader, offset, Rec { epoch: write.leader_epoch, ..*rec }));
            }
        }
    }

    /// The former leader with `acks=1` records that `log` of the new leader lacks. Ends that leader's promise.
    pub fn elected(&mut self, leader: NodeId, log: &[Rec]) -> Option<NodeId> {
        let (former, offset, rec) = self.written.take_if(|(former, ..)| *former != leader)?;
        (log.get(offset) != Some(&rec)).then_some(former)
    }

    /// Checks the final log. `removed` gives what stands in for a deleted or compacted record.
    pub fn check_later(&self, log: &[Rec], removed: impl Fn(usize) -> Rec) -> Result<(), Violation> {
        for (offset, value) in &self.later {
            let found = log.get(*offset);
            if found.is_none_or(|rec| rec.value != *value && *rec != removed(*offset)) {
                return Err(Violation::new(KEEPS_LATER, format!("{value:x} at {offset} became {found:x?}")));
            }
        }
        Ok(())
    }

    pub fn acknowledged_deletion(&mut self, leader_epoch: i32, start: i64) {
        self.deletion = self.deletion.max((leader_epoch, start));
    }

    /// An older copy may end before the deletion's offset.
    pub fn check_leader(&self, leader: &Partition) -> Result<(), Violation> {
        let (epoch, start) = self.deletion;
        let found = leader.log_start_offset();
        if leader.leader_epoch() > epoch && found < start.min(leader.high_watermark()) {
            return Err(Violation::new(LEADS_DELETED, format!("it starts at {found}, below {start}")));
        }
        Ok(())
    }

    pub fn deleted(&mut self, replica: &Partition, start: i64) {
        let confirmed = self.starts.entry(log_id(replica)).or_default();
        *confirmed = start.min(replica.local_start_offset()).max(*confirmed);
    }

    pub fn check_start(&self, replica: &Partition) -> Result<(), Violation> {
        self.check_offsets(log_id(replica), replica.local_start_offset()..replica.log_end_offset())
    }

    /// A crash during a log's deletion can leave it empty, with its id.
    fn check_offsets(&self, log: (DirId, PlogId), offsets: Range<i64>) -> Result<(), Violation> {
        let found = offsets.start;
        match self.starts.get(&log).filter(|start| found < **start && offsets != (0..0)) {
            Some(start) => Err(Violation::new(STAYS_DELETED, format!("it started at {start}, and now at {found}"))),
            None => Ok(()),
        }
    }
}

fn log_id(replica: &Partition) -> (DirId, PlogId) {
    (replica.dir().0, replica.log().location().plog.id())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_log_may_start_before_a_deletion() {
        let log = (DirId::default(), 1);
        let promises = Promises { starts: [(log, 3)].into(), ..Promises::default() };

        for (offsets, is_accepted) in [(3..9, true), (0..0, true), (0..1, false), (2..2, false), (2..9, false)] {
            assert_eq!(promises.check_offsets(log, offsets.clone()).is_ok(), is_accepted, "{offsets:?}");
        }
    }

    #[test]
    fn a_waiver_covers_only_earlier_epochs() {
        let rec = |value| Rec { value, ..Rec::ABSENT };
        let mut promises = Promises::default();
        promises.waive_before(5);
        promises.acknowledged(1, 0, &Write { acks: -1, leader_epoch: 4, records: vec![rec(40)] }, false);
        promises.acknowledged(2, 1, &Write { acks: -1, leader_epoch: 5, records: vec![rec(50)] }, true);

        for (log, is_accepted) in [(&[rec(9), rec(50)][..], true), (&[rec(40), rec(9)], false), (&[rec(40)], false)] {
            assert_eq!(promises.check_later(log, |_| Rec::ABSENT).is_ok(), is_accepted, "{log:?}");
        }
    }
}
