//! Compares the committed log of a copy with that of its source.

use std::collections::BTreeMap;

use millrace_metadata::link::PRODUCER_ID_SHIFT;
use millrace_transactions::ProducerEpoch;

use crate::invariants::Violation;
use crate::isolation::{ABORTED_READ, SKIPPED, decisions};
use crate::link::stats::LinkCount;
use crate::rpc::Rec;
use crate::table::Received;

pub const EQUAL: &str = "a copied record equals the source's";
pub const GAPS: &str = "only compaction and deletion leave gaps in a copy";
pub const ORDER: &str = "no copied batch follows a local one";
pub const TABLE: &str = "a copy yields the source's table";

pub struct Source<'a> {
    pub log: &'a [Rec],
    /// The highest log start offset that it has reported.
    pub start: usize,
    pub is_compacted: bool,
}

fn is_shifted(rec: &Rec) -> bool {
    rec.producer.is_some_and(|producer| producer.id >= PRODUCER_ID_SHIFT)
}

fn is_copy_of(rec: &Rec, original: &Rec) -> bool {
    let shift = |producer: ProducerEpoch| ProducerEpoch { id: producer.id + PRODUCER_ID_SHIFT, ..producer };
    *rec == Rec { epoch: rec.epoch, producer: original.producer.map(shift), ..*original }
}

/// The first offset of a copied transaction that has no marker.
pub fn first_open_txn(log: &[Rec]) -> Option<usize> {
    log.iter().zip(decisions(log)).position(|(rec, decision)| decision.is_none() && is_shifted(rec))
}

impl Source<'_> {
    /// Checks what the link wrote at this offset, and classifies it.
    pub fn check_copied(&self, offset: usize, rec: &Rec) -> Result<LinkCount, Violation> {
        let original = self.log.get(offset);
        let is_deleted = offset < self.start;

        let rule = match original {
            Some(_) if rec.is_absent() && is_deleted => return Ok(LinkCount::DeletedOffsets),
            Some(_) if rec.is_absent() && self.is_compacted => return Ok(LinkCount::CompactedOffsets),
            _ if rec.is_absent() => GAPS,
            Some(original) if is_copy_of(rec, original) => return Ok(LinkCount::CopiedRecords),
            Some(_) if is_deleted && is_shifted(rec) && rec.commits == Some(false) => return Ok(LinkCount::GapAborts),
            _ => EQUAL,
        };
        let text = format!("{rec:?} at {offset}; the source starts at {} and has {original:?}", self.start);
        Err(Violation::new(rule, text))
    }

    /// Checks what was written after the copying had ended. Only a promotion's abort markers have a source's producer.
    pub fn check_local(&self, offset: usize, rec: &Rec) -> Result<(), Violation> {
        // Tombstones of different producers can be equal.
        let is_copied = self.log.get(offset).is_some_and(|original| !rec.is_tombstone && is_copy_of(rec, original));
        if rec.is_absent() || (is_shifted(rec) || is_copied) && rec.commits != Some(false) {
            return Err(Violation::new(ORDER, format!("{rec:?} at {offset}")));
        }
        Ok(())
    }

    /// Checks what a `read_committed` consumer gets from the copied part of a log, up to its first open transaction.
    pub fn check_consumed(&self, copied: &[Rec]) -> Result<(), Violation> {
        let expected = decisions(self.log);
        let found = decisions(copied);
        let end = found.iter().position(Option::is_none).unwrap_or(copied.len());

        let mut records = BTreeMap::new();
        for (offset, rec) in copied.iter().enumerate().take(end).filter(|(_, rec)| !rec.is_absent()) {
            let is_visible = found[offset] == Some(true);
            let is_deleted = offset < self.start;
            let rule = match (is_visible, expected[offset] == Some(true)) {
                (true, false) => ABORTED_READ,
                (false, true) if !is_deleted => SKIPPED,
                _ => {
                    records.extend((is_visible && !is_deleted).then_some((offset as i64, *rec)));
                    continue;
                }
            };
            return Err(Violation::new(rule, format!("{rec:?} at {offset} is {:?} at the source", expected[offset])));
        }

        if !self.is_compacted {
            return Ok(());
        }
        let received = Received { start: self.start as i64, end: end as i64, records };
        let checked = received.check_table(self.log, received.start);
        checked.map_err(|violation| Violation::new(TABLE, format!("{}: {}", violation.rule, violation.text)))
    }
}
