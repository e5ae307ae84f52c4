//! The invariants of a copy's states: why it fails, and what its promotion keeps.

pub mod acls;
pub mod history;

use std::collections::{BTreeMap, BTreeSet};

use millrace_metadata::link::CopyState;
use millrace_metadata::{Image, TopicId};
use millrace_replica::copy::CopyFailure;

use self::history::{Source, first_open_txn};
use crate::checker::Checker;
use crate::invariants::Violation;
use crate::link::RECREATED;
use crate::link::context::Copied;
use crate::link::stats::{LinkCount, LinkStats};
use crate::plan::is_compacted;
use crate::rpc::{Rec, Tp};

pub const REASON: &str = "a copy fails only for a true reason";
pub const READ_ONLY: &str = "a copy refuses writes until it is promoted";
pub const NONE_OPEN: &str = "no copied transaction is open after a promotion";
pub const COMPLETE: &str = "a planned promotion loses nothing";
pub const GROUP_MOVES: &str = "a group neither skips nor repeats records";
pub const RESULTS_FIRST: &str = "no offset is copied before the records that were written before it";
pub const REPORTED: &str = "a copy equals its source, or has failed";

type Checked = Result<(), Violation>;

#[derive(Default)]
pub struct LinkLedger {
    /// The highest log start offset that each source partition has reported.
    source_starts: BTreeMap<Tp, i64>,
    /// The first leader epoch in which each partition no longer copies.
    local_epochs: BTreeMap<Tp, i32>,
    /// How many committed offsets of each partition are verified.
    verified: BTreeMap<Tp, usize>,
    /// For each copy, the committed ends of its source when its planned promotion began.
    required_ends: BTreeMap<TopicId, Vec<usize>>,
    /// The partitions whose copier has reported that compaction left nothing to compare with the source.
    pub unproven: BTreeSet<Tp>,
    pub stats: LinkStats,
}

impl LinkLedger {
    /// The ledger of a cluster that was restored from a backup.
    pub fn restored(original: LinkLedger) -> LinkLedger {
        LinkLedger { source_starts: original.source_starts, unproven: original.unproven, ..LinkLedger::default() }
    }

    pub fn source_start(&self, source: Tp) -> i64 {
        self.source_starts.get(&source).copied().unwrap_or(0)
    }

    pub fn on_source_start(&mut self, source: Tp, start: i64) {
        self.source_starts.insert(source, start.max(self.source_start(source)));
    }

    /// Splits a committed log into what the link wrote and what followed.
    pub fn split<'a>(&self, tp: Tp, log: &'a [Rec]) -> (&'a [Rec], &'a [Rec]) {
        let local_epoch = self.local_epochs.get(&tp).copied().unwrap_or(i32::MAX);
        log.split_at(log.iter().position(|rec| rec.epoch >= local_epoch).unwrap_or(log.len()))
    }

    /// Checks the changes of the copies' states in one entry.
    pub fn on_commit(&mut self, was: &Image, is: &Image, check: &Checker) -> Checked {
        acls::check(was, is, &mut self.stats)?;

        for copied in Copied::all(is) {
            let Some(before) = was.topic_by_id(&copied.topic.id) else { continue };
            self.stats.add(LinkCount::AddedPartitions, before.partitions.len() < copied.topic.partitions.len());

            let Some(old) = before.copy.as_ref().map(|copy| copy.state).filter(|old| *old != copied.copy.state) else {
                continue;
            };
            let locate = |v: Violation| Violation::new(v.rule, format!("{}: {}", copied.topic.name, v.text));
            self.on_transition(old, &copied, is, check).map_err(locate)?;
        }
        Ok(())
    }

    fn on_transition(&mut self, old: CopyState, copied: &Copied, image: &Image, check: &Checker) -> Checked {
        let source_id = copied.copy.source_id;
        let source = image.topic_by_id(&source_id);

        if matches!(copied.copy.state, CopyState::Forcing | CopyState::Promoted) {
            for (index, known) in (0..).zip(&copied.topic.partitions) {
                self.local_epochs.entry((copied.topic.id, index)).or_insert(known.leader_epoch);
            }
        }

        match (old, copied.copy.state) {
            (_, CopyState::Failed) if copied.copy.reason.as_deref() == Some(RECREATED) => {
                self.stats.add(LinkCount::Recreations, true);
                if source.is_some() {
                    return Err(Violation::new(REASON, "its source still exists".to_owned()));
                }
            }
            (_, CopyState::Promoting) => {
                let count = source.map_or(0, |source| source.partitions.len() as i32);
                let ends = (0..count).map(|index| check.histories[&(source_id, index)].committed.len());
                self.required_ends.insert(copied.topic.id, ends.collect());
            }
            (CopyState::Promoting, CopyState::Copying) => self.stats.add(LinkCount::CancelledPromotions, true),
            (CopyState::Promoting, CopyState::Promoted) => return self.check_planned(copied, check),
            (CopyState::Forcing, CopyState::Promoted) => self.stats.add(LinkCount::ForcedPromotions, true),
            _ => {}
        }
        Ok(())
    }

    fn check_planned(&mut self, copied: &Copied, check: &Checker) -> Checked {
        self.stats.add(LinkCount::PlannedPromotions, true);

        for (index, required) in (0..).zip(self.required_ends.remove(&copied.topic.id).unwrap_or_default()) {
            let tp = (copied.topic.id, index);
            if check.is_loss_allowed(&tp) || check.is_loss_allowed(&(copied.copy.source_id, index)) {
                continue;
            }

            let log = check.histories.get(&tp).map_or(&[][..], |history| &history.committed);
            let promoted_end = copied.copy.promoted_ends.get(index as usize).copied();
            if log.len() < required || promoted_end != Some(log.len() as i64) {
                let text = format!("partition {index} has {} of {required} offsets, to {promoted_end:?}", log.len());
                return Err(Violation::new(COMPLETE, text));
            }
            if let Some(offset) = first_open_txn(log) {
                return Err(Violation::new(NONE_OPEN, format!("partition {index} has one from offset {offset}")));
            }
        }
        Ok(())
    }

    /// Checks a failure that a copier reports for this partition of the source.
    pub fn check_failure(&mut self, source: Tp, failure: &CopyFailure, image: &Image, check: &Checker) -> Checked {
        let has_lost_records = check.is_loss_allowed(&source);
        let is_true = match failure {
            CopyFailure::Truncated { .. } | CopyFailure::Diverged { .. } => {
                self.stats.add(LinkCount::Truncations, true);
                has_lost_records
            }
            CopyFailure::MissedTombstones { .. } => {
                self.stats.add(LinkCount::MissedTombstones, true);
                has_lost_records || image.topic_by_id(&source.0).is_none_or(|topic| is_compacted(&topic.name))
            }
            CopyFailure::MissedMarkers { offset } => *offset < self.source_start(source),
        };
        if is_true { Ok(()) } else { Err(Violation::new(REASON, format!("{source:?}: {failure}"))) }
    }

    /// Checks the records that the copies have committed since the last call.
    pub fn check_logs(&mut self, image: &Image, check: &Checker) -> Checked {
        for copied in Copied::all(image) {
            for index in copied.indexes() {
                let tp = (copied.topic.id, index);
                let locate = |v: Violation| Violation::new(v.rule, format!("{} {tp:?}: {}", copied.topic.name, v.text));
                self.check_log(&copied, index, check).map_err(locate)?;
            }
        }
        Ok(())
    }

    fn check_log(&mut self, copied: &Copied, index: i32, check: &Checker) -> Checked {
        let tp = (copied.topic.id, index);
        let source_tp = (copied.copy.source_id, index);
        let log = &check.histories[&tp].committed;
        let verified = self.verified.insert(tp, log.len()).unwrap_or(0);
        if verified == log.len() || check.is_loss_allowed(&source_tp) {
            return Ok(());
        }

        let source = Source {
            log: &check.histories[&source_tp].committed,
            start: self.source_start(source_tp) as usize,
            is_compacted: is_compacted(&copied.topic.name),
        };
        let (written, _) = self.split(tp, log);
        for (offset, rec) in log.iter().enumerate().skip(verified) {
            if offset < written.len() {
                self.stats.add(source.check_copied(offset, rec)?, true);
            } else {
                source.check_local(offset, rec)?;
                self.stats.add(LinkCount::LocalRecords, rec.commits.is_none());
            }
        }

        if verified < written.len() { source.check_consumed(written) } else { Ok(()) }
    }
}
