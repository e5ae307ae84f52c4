//! The invariants of transactions: compares what producers were told with the markers in the committed logs.

use std::collections::{BTreeMap, BTreeSet};

use millrace_transactions::ProducerEpoch;

use crate::invariants::Violation;
use crate::rpc::{IDEMPOTENT, Rec};

pub const DIRTY_READ: &str = "no dirty read";
pub const ABORTED_READ: &str = "no aborted read";
pub const SKIPPED: &str = "no committed record is skipped";
pub const LOST: &str = "no committed transaction is lost";
pub const TORN: &str = "no transaction is torn";
pub const ZOMBIE: &str = "no zombie writes";
pub const HANGING: &str = "no transaction hangs";
pub const REPLICAS: &str = "replicas have the same aborted index";

/// Marks the values of transactions. The rest of the upper half is the transaction's number.
const TRANSACTIONAL: u64 = IDEMPOTENT | 1 << 62;

pub fn value_of(txn: usize, lower_half: u64) -> u64 {
    TRANSACTIONAL | (txn as u64) << 32 | lower_half
}

pub fn txn_of(rec: &Rec) -> Option<usize> {
    (rec.value & TRANSACTIONAL == TRANSACTIONAL).then_some(((rec.value & !TRANSACTIONAL) >> 32) as usize)
}

/// What a producer knows about its transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// No commit was requested, or it was refused for good.
    Uncommitted,
    /// The commit was requested after a successor had received its epoch.
    Fenced,
    Unknown,
    Committed,
}

#[derive(Debug, Default)]
pub struct Outcomes {
    /// By transaction number.
    txns: Vec<(ProducerEpoch, Outcome)>,
    commits_sent: BTreeSet<usize>,
    /// The partition of `__transaction_state` that has each producer id.
    coordinators: BTreeMap<i64, i32>,
    /// The client that received each producer id and epoch.
    owners: BTreeMap<(i64, i16), usize>,
}

impl Outcomes {
    pub fn granted(&mut self, client: usize, producer: ProducerEpoch) -> Result<(), Violation> {
        match *self.owners.entry((producer.id, producer.epoch)).or_insert(client) {
            owner if owner == client => Ok(()),
            owner => Err(Violation::new(ZOMBIE, format!("clients {owner} and {client} both have {producer:?}"))),
        }
    }

    /// Returns the transaction's number.
    pub fn begin(&mut self, producer: ProducerEpoch, coordinator: i32) -> usize {
        self.coordinators.insert(producer.id, coordinator);
        self.txns.push((producer, Outcome::Uncommitted));
        self.txns.len() - 1
    }

    pub fn was_commit_sent(&self, txn: usize) -> bool {
        self.commits_sent.contains(&txn)
    }

    pub fn commit_sent(&mut self, txn: usize) {
        self.commits_sent.insert(txn);
        if let (ProducerEpoch { id, epoch }, outcome @ Outcome::Uncommitted) = &mut self.txns[txn] {
            let is_fenced = self.owners.range((*id, *epoch)..=(*id, i16::MAX)).count() > 1;
            *outcome = if is_fenced { Outcome::Fenced } else { Outcome::Unknown };
        }
    }

    pub fn commit_ended(&mut self, txn: usize, committed: bool) -> Result<(), Violation> {
        match &mut self.txns[txn] {
            (producer, Outcome::Fenced) if committed => {
                return Err(Violation::new(ZOMBIE, format!("{producer:?} committed transaction {txn}")));
            }
            (_, outcome) => *outcome = if committed { Outcome::Committed } else { Outcome::Uncommitted },
        }
        Ok(())
    }

    /// The transactions whose commit was acknowledged.
    pub fn committed(&self) -> impl Iterator<Item = usize> {
        (0..self.txns.len()).filter(|txn| self.txns[*txn].1 == Outcome::Committed)
    }

    /// Whether one of the `lost` partitions of `__transaction_state` coordinates the record's transaction.
    pub fn is_waived(&self, rec: &Rec, lost: &[i32]) -> bool {
        let coordinator = rec.producer.and_then(|producer| self.coordinators.get(&producer.id));
        coordinator.is_some_and(|index| lost.contains(index))
    }

    /// Checks the committed logs of all partitions, once every transaction has ended.
    /// It skips the producers of the `lost` partitions of `__transaction_state`.
    pub fn check_logs(&self, logs: &[&[Rec]], lost: &[i32]) -> Result<(), Violation> {
        let mut found: BTreeMap<usize, BTreeSet<Option<bool>>> = BTreeMap::new();
        for log in logs {
            let mut epochs = BTreeMap::new();
            for (offset, (rec, committed)) in log.iter().zip(decisions(log)).enumerate() {
                if self.is_waived(rec, lost) {
                    continue;
                }
                if rec.producer.is_some_and(|p| epochs.insert(p.id, p.epoch) > Some(p.epoch)) {
                    return Err(Violation::new(ZOMBIE, format!("{rec:?} at {offset} follows a newer epoch")));
                }
                if let Some(txn) = txn_of(rec) {
                    found.entry(txn).or_default().insert(committed);
                }
            }
        }
        for (txn, decisions) in found {
            let rule = match (self.txns[txn].1, decisions.contains(&Some(true))) {
                _ if decisions.contains(&None) => HANGING,
                _ if decisions.len() > 1 => TORN,
                (Outcome::Committed, false) => LOST,
                (Outcome::Uncommitted, true) => ABORTED_READ,
                (Outcome::Fenced, true) => ZOMBIE,
                _ => continue,
            };
            return Err(Violation::new(rule, format!("transaction {txn}, {:?}: {decisions:?}", self.txns[txn])));
        }
        Ok(())
    }
}

/// For each offset, whether a `read_committed` consumer must see it; `None` while its transaction is open.
pub fn decisions(log: &[Rec]) -> Vec<Option<bool>> {
    let mut next_marker = BTreeMap::new();
    let decide = |rec: &Rec| match (rec.producer, rec.commits) {
        (None, _) => Some(!rec.is_absent()),
        (Some(producer), None) => next_marker.get(&producer.id).copied(),
        (Some(producer), Some(commits)) => {
            next_marker.insert(producer.id, commits);
            Some(false)
        }
    };
    let mut all: Vec<_> = log.iter().rev().map(decide).collect();
    all.reverse();
    all
}

/// Checks the offsets that a `read_committed` consumer received from `range` of a committed log.
pub fn check_read(
    log: &[Rec],
    range: std::ops::Range<i64>,
    received: &BTreeMap<i64, Rec>,
    is_compacted: bool,
) -> Result<(), Violation> {
    let decisions = decisions(log);
    let is_replaced = |at: usize| (at + 1..log.len()).any(|i| decisions[i] == Some(true) && log[i].key == log[at].key);
    for offset in range.clone() {
        let at = offset as usize;
        let rule = match (decisions.get(at).copied().flatten(), received.contains_key(&offset)) {
            (None, _) => DIRTY_READ,
            (Some(false), true) => ABORTED_READ,
            (Some(true), false) if !(is_compacted && (log[at].is_tombstone || is_replaced(at))) => SKIPPED,
            _ => continue,
        };
        return Err(Violation::new(rule, format!("{:?} at {offset}, in a read of {range:?}", log.get(at))));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_coordinator_excuses_only_its_own_transactions() {
        let producer = ProducerEpoch { id: 7, epoch: 0 };
        let mut outcomes = Outcomes::default();
        outcomes.begin(producer, 1);
        let hanging = [Rec { value: TRANSACTIONAL, producer: Some(producer), ..Rec::ABSENT }];

        assert_eq!(outcomes.check_logs(&[&hanging], &[0]).unwrap_err().rule, HANGING);
        assert_eq!(outcomes.check_logs(&[&hanging], &[1]), Ok(()));
    }
}
