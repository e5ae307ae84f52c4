//! Compares the contents of every replica with the committed log and with the other replicas.

use std::collections::BTreeSet;

use millrace_metadata::NodeId;
use millrace_records::BatchView;
use millrace_replica::Partition;
use millrace_store::ReadSpec;
use millrace_tiering::load_state;

use crate::bucket::store::finish;
use crate::invariants::Violation;
use crate::payload::records;
use crate::plan::{COMPACTED, is_compacted, original};
use crate::rpc::Tp;
use crate::table::{EXPIRES, Received, SAME_TABLE};
use crate::world::World;

/// The most records that a client sends in one batch.
const BATCH_RECORDS_MAX: i64 = 3;

impl World {
    /// Checks the table of a compacted replica that could lead now.
    pub fn check_table(&self, id: NodeId, replica: &Partition) -> Result<(), Violation> {
        let tp = replica.key();
        let Some(history) = self.check.histories.get(&tp).filter(|history| !history.loss_allowed) else {
            return Ok(());
        };
        if !is_compacted(replica.topic()) || !self.is_in_sync(id, tp) {
            return Ok(());
        }

        let Some(received) = Received::of(&self.nodes[id as usize - 1], replica) else { return Ok(()) };
        let deletable = self.uploads.as_ref().map_or(0, |uploads| uploads.deletable(tp));
        received.check_table(&history.committed, deletable).map_err(|violation| violation.on(id, replica))
    }

    pub fn is_in_sync(&self, id: NodeId, tp: Tp) -> bool {
        self.controller.image().partition_by_id(tp).is_some_and(|partition| partition.isr.contains(&id))
    }

    /// The final check of all replicas. They must agree even after an unclean election.
    pub fn tables_agree(&self) -> Result<(), Violation> {
        for (leader, led) in self.leaders() {
            let history = &self.check.histories[&led.key()];
            if history.has_hidden_loss && is_compacted(led.topic())
                || self.check.has_two_histories(&self.nodes, led.key())
            {
                continue;
            }

            let expected = self.read_replica(leader, &led)?;
            for id in led.state().replicas.iter().copied() {
                let replica = self.nodes[id as usize - 1].replica(led.key()).unwrap();
                self.check_table(id, &replica)?;

                let found = self.read_replica(id, &replica)?;
                if found.start != expected.start {
                    let text = format!("it starts at {}, the leader at {}", found.start, expected.start);
                    return Err(Violation::new("replicas agree on the log start", text).on(id, &replica));
                }
                compare(&expected, &found, led.topic()).map_err(|violation| violation.on(id, &replica))?;
                let stopped_at = self.open_in_bucket(&replica);
                check_expiry(&replica, &found, stopped_at).map_err(|violation| violation.on(id, &replica))?;
            }
        }
        Ok(())
    }

    /// The first offset of a transaction whose marker the bucket lacks, and never gets because uploads are off.
    fn open_in_bucket(&self, replica: &Partition) -> Option<i64> {
        let head = replica.log().remote_head().filter(|_| replica.log().config().remote.is_copy_disabled)?;
        let objects = self.uploads.as_ref()?.bucket.objects();
        finish(load_state(&objects, head.root)).ok()?.producers.first_open_txn()
    }

    pub fn read_replica(&self, id: NodeId, replica: &Partition) -> Result<Received, Violation> {
        let node = &self.nodes[id as usize - 1];
        let received = Received::of(node, replica).filter(|_| !node.is_damaged(replica));
        received.ok_or_else(|| Violation::new("damage is repaired", "the log is unreadable".to_owned()).on(id, replica))
    }

    /// Ends the trace of a failed run with the batches of every replica.
    pub fn trace_replicas(&mut self) {
        for node in &self.nodes {
            for replica in node.manager().iter().flat_map(|manager| manager.partitions()) {
                let log = replica.log();
                let name = format!("broker {} has {} {:?}", node.id, replica.topic(), replica.key());
                let aborted = log.aborted_txns(0, i64::MAX);
                self.trace
                    .record(self.now, format_args!("{name}: {:?}, {aborted:?}, {:?}", log.bounds(), log.remote_head()));

                let spec = ReadSpec {
                    from: log.log_start(),
                    until: i64::MAX,
                    max_bytes: usize::MAX,
                    at_least_one: true,
                    copy: false,
                };
                for bytes in node.inspect(|| log.read(spec)).unwrap_or_default().batches {
                    let batch = BatchView::new(&bytes).unwrap();
                    let header = (batch.base_offset()..=batch.last_offset(), batch.leader_epoch(), batch.producer_id());
                    self.trace.record(self.now, format_args!("{name}: batch {header:?} {:?}", records(&bytes)));
                }
            }
        }
    }

    /// The committed tombstones and markers that the leaders' cleaners have removed.
    pub fn count_expired(&mut self) {
        for (_, led) in self.leaders().into_iter().filter(|(_, led)| &**led.topic() == COMPACTED) {
            let batches = led.log().location().plog.index(0, usize::MAX).unwrap();
            let kept: BTreeSet<i64> = batches.iter().flat_map(|batch| batch.base_offset..=batch.last_offset).collect();
            let committed = (0..).zip(&self.check.histories[&led.key()].committed);
            for (_, rec) in committed.filter(|(offset, _)| !kept.contains(offset)) {
                self.stats.removed_tombstones += u64::from(rec.is_tombstone);
                self.stats.removed_markers += u64::from(rec.commits.is_some());
            }
        }
    }
}

pub fn compare(leader: &Received, replica: &Received, topic: &str) -> Result<(), Violation> {
    // A transaction hangs if its marker is lost. Once retention has passed its records, a new replica cannot know that.
    if [leader, replica].iter().any(|received| received.start > 0 && received.end == received.start) {
        return Ok(());
    }

    let start = leader.start.max(replica.start);
    let contents = |received: &Received| -> BTreeSet<(i64, u64)> {
        if is_compacted(topic) {
            received
                .table()
                .into_values()
                .filter(|offset| *offset >= start)
                .map(|offset| (offset, received.records[&offset].value))
                .collect()
        } else {
            received.records.range(start..).map(|(offset, rec)| (*offset, rec.value)).collect()
        }
    };
    let expected = contents(leader);
    let found = contents(replica);
    if expected == found {
        return Ok(());
    }

    let missing = Vec::from_iter(expected.difference(&found).map(|(offset, _)| offset));
    let extra = Vec::from_iter(found.difference(&expected).map(|(offset, _)| offset));
    let text =
        format!("read to {}, the leader to {}; lacks offsets {missing:?}, adds {extra:?}", replica.end, leader.end);
    Err(Violation::new(SAME_TABLE, text))
}

/// The cleaner may keep the end of the log, and stops at an open transaction. The bucket's stops at `stopped_at`.
fn check_expiry(replica: &Partition, received: &Received, stopped_at: Option<i64>) -> Result<(), Violation> {
    if original(replica.topic()) != COMPACTED || received.end < replica.log_end_offset() {
        return Ok(());
    }

    let last = received.records.keys().next_back().copied().unwrap_or(0);
    let tail = if last < replica.local_start_offset() {
        last + 1 - BATCH_RECORDS_MAX
    } else {
        replica.log().location().plog.index(last, 1).unwrap().pop().map_or(0, |batch| batch.base_offset)
    };
    // Without uploads, the bucket keeps its last record, and the values that a later tombstone deletes.
    let head = replica.log().remote_head().filter(|_| replica.log().config().remote.is_copy_disabled);
    let last_uploaded = |end| received.records.range(..end).next_back().map_or(end, |(offset, _)| *offset);
    let tail = head.map_or(tail, |head| tail.min(last_uploaded(head.end)));
    let tail = stopped_at.map_or(tail, |offset| tail.min(offset));

    match received.records.range(..tail).find(|(_, rec)| rec.is_tombstone) {
        Some((offset, _)) => Err(Violation::new(EXPIRES, format!("offset {offset} of {} remains", received.end))),
        None => Ok(()),
    }
}
