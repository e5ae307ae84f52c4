//! What a `read_committed` consumer gets from a replica, and the table of latest values that it builds from that.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millrace_records::{BatchView, Marker};
use millrace_replica::{CompletedTxn, FetchSpec, Isolation, Partition, Reader};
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

const EVICTED_FETCH_BYTES: usize = 700;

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

        let until = replica.last_stable_offset();
        let mut received = node.inspect(|| Received::evicted(replica, until))?;
        let from = received.end;
        if from < replica.local_start_offset() {
            return Some(received);
        }

        let spec = ReadSpec { from, until, max_bytes: usize::MAX, at_least_one: true, copy: false };
        let chunk = node.inspect(|| log.read(spec)).ok()?;
        received.extend(Received::filter(from, &chunk.batches, log.aborted_txns(from, until)?));
        Some(received)
    }

    /// The records below `until` that are only in the bucket. Small fetches end near the first local batch.
    fn evicted(replica: &Partition, until: i64) -> Option<Received> {
        let mut received = Received::filter(replica.log_start_offset(), &[], Vec::new());
        while received.end < replica.local_start_offset().min(until) {
            let spec = FetchSpec {
                offset: received.end,
                max_bytes: EVICTED_FETCH_BYTES,
                at_least_one: true,
                isolation: Isolation::ReadCommitted,
                current_leader_epoch: -1,
                last_fetched_epoch: -1,
                reader: Reader::ConsumerAnywhere,
            };
            let data = replica.read_blocking(spec).ok().filter(|data| !data.batches.is_empty())?;
            received.extend(Received::filter(spec.offset, &data.batches, data.aborted));
        }
        Some(received)
    }

    fn extend(&mut self, later: Received) {
        self.end = later.end;
        self.records.extend(later.records);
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

    /// Compares the table with the committed log. It skips the keys whose latest record is beyond `end`, undecided, or
    /// deleted. The records below `deletable` may be.
    pub fn check_table(&self, log: &[Rec], deletable: i64) -> Result<(), Violation> {
        let decisions = decisions(log);
        if let Some(found) = self.records.iter().find(|(at, _)| decisions.get(**at as usize) == Some(&Some(false))) {
            return Err(Violation::new(ABORTED_READ, format!("the table has {found:?}")));
        }

        let committed = (0..).zip(log).filter(|(offset, _)| decisions[*offset as usize] != Some(false));
        let latest: BTreeMap<u64, (i64, &Rec)> = committed.map(|(offset, rec)| (rec.key, (offset, rec))).collect();
        let table = self.table();
        let offsets = self.start.min(deletable)..self.end;
        for (offset, rec) in
            latest.into_values().filter(|(offset, _)| offsets.contains(offset) && decisions[*offset as usize].is_some())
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
