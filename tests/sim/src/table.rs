//! What a `read_committed` consumer gets from a replica, and the table of latest values that it builds from that.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millrace_records::{BatchView, Marker};
use millrace_replica::{CompletedTxn, Partition};
use millrace_store::ReadSpec;

use crate::invariants::Violation;
use crate::isolation::{ABORTED_READ, decisions};
use crate::node::Node;
use crate::payload::records;
use crate::rpc::Rec;

pub const REVIVED: &str = "no deleted key returns";
pub const LATEST: &str = "a key has its latest value";
pub const SAME_TABLE: &str = "all replicas yield the same table";
pub const EXPIRES: &str = "tombstones expire";

/// The records that a consumer receives.
#[derive(Debug)]
pub struct Received {
    pub start: i64,
    /// The consumer's next position.
    pub end: i64,
    pub records: BTreeMap<i64, Rec>,
}

impl Received {
    /// Drops markers and aborted records like Kafka's `CompletedFetch`.
    pub fn filter(start: i64, batches: &[Bytes], mut aborted: Vec<CompletedTxn>) -> Received {
        let mut received = Received { start, end: start, records: BTreeMap::new() };
        let mut aborting = BTreeSet::new();
        for bytes in batches {
            let batch = BatchView::new(bytes).unwrap();
            received.end = batch.last_offset() + 1;
            aborting.extend(aborted.extract_if(.., |txn| txn.first_offset < received.end).map(|txn| txn.producer_id));

            if Marker::read(batch).is_some_and(|marker| !marker.committed) {
                aborting.remove(&batch.producer_id());
            } else if !batch.is_control() && !aborting.contains(&batch.producer_id()) {
                received.records.extend(records(bytes).unwrap().into_iter().filter(|(offset, _)| *offset >= start));
            }
        }
        received
    }

    /// Everything up to the last stable offset. `None` if the replica's disk has failed.
    pub fn of(node: &Node, replica: &Partition) -> Option<Received> {
        let log = replica.log();
        log.load().ok()?;

        let from = replica.log_start_offset();
        let until = replica.last_stable_offset();
        let spec = ReadSpec { from, until, max_bytes: usize::MAX, at_least_one: true, copy: false };
        let chunk = node.inspect(|| log.read(spec)).ok()?;
        Some(Received::filter(from, &chunk.batches, log.aborted_txns(from, until)?))
    }

    /// The offset of each key's value.
    pub fn table(&self) -> BTreeMap<u64, i64> {
        let mut table = BTreeMap::new();
        for (offset, rec) in &self.records {
            if rec.is_tombstone {
                table.remove(&rec.key);
            } else {
                table.insert(rec.key, *offset);
            }
        }
        table
    }

    /// Compares the table with the committed log. It skips the keys whose latest record is beyond `end`, or undecided.
    pub fn check_table(&self, log: &[Rec]) -> Result<(), Violation> {
        let decisions = decisions(log);
        if let Some(found) = self.records.iter().find(|(at, _)| decisions.get(**at as usize) == Some(&Some(false))) {
            return Err(Violation::new(ABORTED_READ, format!("the table has {found:?}")));
        }

        let committed = (0..).zip(log).filter(|(offset, _)| decisions[*offset as usize] != Some(false));
        let latest: BTreeMap<u64, (i64, &Rec)> = committed.map(|(offset, rec)| (rec.key, (offset, rec))).collect();
        let table = self.table();
        for (offset, rec) in
            latest.into_values().filter(|(offset, _)| *offset < self.end && decisions[*offset as usize].is_some())
        {
            let found = table.get(&rec.key).copied();
            if found != (!rec.is_tombstone).then_some(offset) {
                let rule = if rec.is_tombstone { REVIVED } else { LATEST };
                return Err(Violation::new(
                    rule,
                    format!("the key of offset {offset} has the value of offset {found:?}"),
                ));
            }
        }
        Ok(())
    }
}
