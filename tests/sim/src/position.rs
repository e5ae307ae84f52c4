//! A reader that confirms its position under each leader, as Kinesis, Firehose and event source mappings do.

use std::collections::BTreeSet;

use millrace_replica::Partition;

use crate::invariants::Violation;
use crate::rpc::Rec;

pub const SKIPS_NOTHING: &str = "a confirmed position skips only records that an earlier leader had lost";
const STAYS: &str = "only a loss moves a confirmed position back";

#[derive(Debug, Clone, Default)]
pub struct Reader {
    offset: usize,
    epoch: i32,
    /// The leader epoch and the offset of each record that it has read.
    read: BTreeSet<(i32, usize)>,
    /// The log start offset of its last leader. A restore can bring back the records below it.
    log_start: usize,
}

pub struct Leader<'a> {
    pub partition: &'a Partition,
    pub records: &'a [Rec],
    pub is_loss_allowed: bool,
}

impl Leader<'_> {
    /// After a loss, what stands in for an evicted record may be from another history.
    fn epoch_at(&self, offset: usize) -> i32 {
        let evicted = self.partition.log_start_offset()..self.partition.local_start_offset();
        if self.is_loss_allowed && evicted.contains(&(offset as i64)) {
            return self.partition.log().epoch_of(offset as i64).unwrap();
        }
        self.records[offset].epoch
    }
}

impl Reader {
    /// Reads up to the high watermark. Without `confirms`, it notices a truncation only while the log is shorter.
    pub fn follow(&mut self, leader: &Leader<'_>, confirms: bool) -> Result<(), Violation> {
        let epoch = leader.partition.leader_epoch();
        let end = leader.partition.high_watermark() as usize;
        // It is slower than the producers, so that their records have replaced the lost ones.
        if epoch < self.epoch || end <= self.offset {
            return Ok(());
        }

        if epoch > self.epoch {
            if confirms {
                self.confirm(leader)?;
            }
            self.check_passed(leader)?;
            self.epoch = epoch;
        }

        self.read.extend((self.offset..end).map(|offset| (leader.epoch_at(offset), offset)));
        self.log_start = leader.partition.log_start_offset() as usize;
        self.offset = end;
        Ok(())
    }

    fn confirm(&mut self, leader: &Leader<'_>) -> Result<(), Violation> {
        // The epoch is unknown if no later one has a record.
        let end = leader.partition.log().end_offset_for_epoch(self.epoch).unwrap().end;
        let kept = usize::try_from(end).map_or(self.offset, |end| end.min(self.offset));

        if kept < self.offset && !leader.is_loss_allowed {
            return Err(Violation::new(STAYS, format!("from {} to {kept} after epoch {}", self.offset, self.epoch)));
        }
        self.offset = kept;
        Ok(())
    }

    /// A second unclean election can bring back records that the reader's last leader had lost.
    fn check_passed(&self, leader: &Leader<'_>) -> Result<(), Violation> {
        for offset in leader.partition.log_start_offset() as usize..self.offset {
            let record = leader.records[offset];
            let epoch = leader.epoch_at(offset);
            let was_lost = leader.is_loss_allowed && (epoch < self.epoch || offset < self.log_start);
            if record != Rec::ABSENT && !was_lost && !self.read.contains(&(epoch, offset)) {
                return Err(Violation::new(
                    SKIPS_NOTHING,
                    format!("{record:?} at {offset} after epoch {}", self.epoch),
                ));
            }
        }
        Ok(())
    }
}
