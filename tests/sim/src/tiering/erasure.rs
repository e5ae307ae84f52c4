//! What must leave the bucket within `remote.log.erasure.deadline.ms`.

use std::collections::{BTreeMap, BTreeSet};

use millrace_metadata::Image;
use millrace_tiering::format::Block;

use super::uploads::Uploads;
use crate::bucket::stats::Count;
use crate::checker::{Checker, History};
use crate::invariants::Violation;
use crate::isolation::decisions;
use crate::payload::records;
use crate::plan::{COMPACTED, SHARED, original};
use crate::rpc::{Rec, Tp};

pub const SWEPT: &str = "unreachable objects are deleted";
pub const ERASED: &str = "deleted records leave the bucket";

#[derive(Default)]
pub struct Garbage {
    objects: Vec<String>,
    /// The offset, value and timestamp of each overwritten record.
    records: BTreeSet<(i64, u64, i64)>,
    /// The same of the records below a log start offset. They stay as long as their batch has a retained record.
    trimmed: BTreeSet<(i64, u64, i64)>,
}

fn identify((offset, rec): (i64, &Rec)) -> (i64, u64, i64) {
    (offset, rec.value, rec.timestamp)
}

/// Markers and tombstones of different partitions can be equal.
fn has_value((_, rec): &(i64, &Rec)) -> bool {
    rec.commits.is_none() && !rec.is_tombstone && !rec.is_absent()
}

/// The records that the bucket's compaction must remove. It cannot use a marker that lies behind a hanging transaction,
/// because uploads stop there, and a restore would abort the marker's transaction.
fn overwritten(log: &[Rec]) -> Vec<(i64, u64, i64)> {
    let stable = |log: &[Rec]| decisions(log).into_iter().map_while(|decision| decision);
    let uploaded = &log[..stable(log).count()];
    let decided = || (0..).zip(uploaded).zip(stable(uploaded));

    let committed = decided().filter(|(_, is_committed)| *is_committed);
    let latest: BTreeMap<u64, i64> = committed.map(|((offset, rec), _)| (rec.key, offset)).collect();
    let is_overwritten = |(offset, rec): &(i64, &Rec)| latest.get(&rec.key).is_some_and(|last| last > offset);

    decided().map(|(record, _)| record).filter(is_overwritten).filter(has_value).map(identify).collect()
}

impl Garbage {
    pub fn now(uploads: &Uploads, image: &Image, check: &Checker) -> Garbage {
        let reachable = uploads.reachable(image);
        let objects =
            uploads.bucket.state().versions.keys().filter(|name| !reachable.contains(name)).cloned().collect();
        let mut garbage = Garbage { objects, ..Garbage::default() };

        // A copy has the same records as its source, and may keep them for longer or shorter.
        let mut kept = BTreeSet::new();
        let is_local = |tp: &Tp| image.topic_by_id(&tp.0).is_some_and(|topic| !image.is_uploaded(&topic.name));
        for (tp, history) in check.histories.iter().filter(|(tp, _)| !is_local(tp)) {
            let own = Garbage::of_partition(*tp, history, image);
            let written = history.written.iter().map(|((_, offset), rec)| identify((*offset as i64, rec)));
            kept.extend(written.filter(|id| !own.records.contains(id) && !own.trimmed.contains(id)));

            garbage.trimmed.extend(own.trimmed.difference(&own.records));
            garbage.records.extend(own.records);
        }
        garbage.records.retain(|id| !kept.contains(id) && !garbage.trimmed.contains(id));
        garbage.trimmed.retain(|id| !kept.contains(id));

        uploads.bucket.count(Count::ErasedRecords, (garbage.records.len() + garbage.trimmed.len()) as u64);
        garbage
    }

    fn of_partition(tp: Tp, history: &History, image: &Image) -> Garbage {
        let mut garbage = Garbage::default();
        let topic = image.topic_by_id(&tp.0).map(|topic| original(&topic.name));
        let start = match (topic, image.tiering().head(tp)) {
            _ if history.loss_allowed => return garbage,
            (None, _) => i64::MAX,
            (Some(SHARED | COMPACTED), Some(head)) => head.start,
            _ => return garbage,
        };

        let log = (0..).zip(&history.committed);
        garbage.trimmed.extend(log.filter(has_value).take_while(|(offset, _)| *offset < start).map(identify));
        // Only a leader compacts.
        if topic == Some(COMPACTED) && image.partition_by_id(tp).is_some_and(|known| known.has_leader()) {
            garbage.records.extend(overwritten(&history.committed));
        }
        garbage
    }

    /// Forgets the objects of an upload or a compaction that has been committed since.
    pub fn forget_reachable(&mut self, uploads: &Uploads, image: &Image) {
        let reachable = uploads.reachable(image);
        self.objects.retain(|name| !reachable.contains(name));
    }

    pub fn check_gone(&self, uploads: &Uploads) -> Result<(), Violation> {
        let bucket = &uploads.bucket;
        let stored = bucket.stored.objects.lock().clone();
        if let Some(name) = self.objects.iter().find(|name| stored.contains_key(*name)) {
            return Err(Violation::new(SWEPT, format!("{name} remains")));
        }

        for (name, parts) in bucket.state().versions.iter().filter(|(name, _)| stored.contains_key(*name)) {
            for block in parts.iter().cloned().filter_map(Block::decode) {
                for batch in block.batches() {
                    let found = records(batch.bytes()).unwrap();
                    let ids: Vec<_> = found.iter().map(|(offset, rec)| identify((*offset, rec))).collect();
                    let is_trimmed = ids.last().is_some_and(|last| self.trimmed.contains(last));
                    if is_trimmed || ids.iter().any(|id| self.records.contains(id)) {
                        return Err(Violation::new(ERASED, format!("{name} has {found:?}")));
                    }
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use millrace_transactions::ProducerEpoch;

    use super::*;

    #[test]
    fn only_a_marker_behind_a_hanging_transaction_excuses_an_overwritten_record() {
        let plain = Rec { epoch: 0, key: 1, ..Rec::ABSENT };
        let of = |id| Rec { producer: Some(ProducerEpoch { id, epoch: 0 }), ..plain };
        let commit = |id| Rec { commits: Some(true), key: 0, ..of(id) };
        let offsets = |log: &[Rec]| Vec::from_iter(overwritten(log).iter().map(|(offset, ..)| *offset));

        assert_eq!(offsets(&[plain, plain, of(1), of(2), commit(1)]), [0]);
        assert_eq!(offsets(&[plain, plain, of(1), commit(1), of(2)]), [0, 1]);
        assert_eq!(offsets(&[plain, plain, of(1), of(2), commit(1), commit(2)]), [0, 1, 2]);
    }
}
