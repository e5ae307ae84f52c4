//! Reads as a `read_committed` consumer does, and checks the replicas once all transactions have ended.

use millrace_log::rows;
use millrace_metadata::NodeId;
use millrace_metadata::names::TRANSACTION_STATE;
use millrace_replica::{FetchSpec, Isolation, Partition, ReadError, Reader};
use millrace_store::KvBatch;

use super::replication::spec;
use crate::invariants::Violation;
use crate::isolation::{HANGING, REPLICAS, check_read};
use crate::mutation::Mutation;
use crate::plan::{COMPACTED, COPIES, SHARED, original};
use crate::table::Received;
use crate::world::World;

impl World {
    /// Fetches, drops aborted records, and checks the rest. Returns the next offset.
    pub fn read_committed(&self, partition: &Partition, spec: FetchSpec) -> Result<Result<i64, ReadError>, Violation> {
        let is_dirty = self.mutation == Some(Mutation::IgnoresStableOffset);
        let isolation = if is_dirty { Isolation::ReadUncommitted } else { Isolation::ReadCommitted };
        let mut data = match partition.read_blocking(FetchSpec { isolation, ..spec }) {
            Ok(data) => data,
            Err(error) => return Ok(Err(error)),
        };
        match self.mutation {
            Some(Mutation::OmitsAborted) => data.aborted.clear(),
            Some(Mutation::ListsOldAborted) => data.aborted = partition.log().aborted_txns(0, i64::MAX).unwrap(),
            _ => {}
        }
        let Received { end: next, records: received, .. } = Received::filter(spec.offset, &data.batches, data.aborted);
        let tp = (partition.topic_id(), partition.index());
        if !self.check.is_loss_allowed(&tp) {
            let locate = |v: Violation| Violation::new(v.rule, format!("{}-{}: {}", partition.topic(), tp.1, v.text));
            let is_compacted = original(partition.topic()) == COMPACTED;
            check_read(&self.check.decided_log(tp), spec.offset..next, &received, is_compacted).map_err(locate)?;
        }
        Ok(Ok(next))
    }

    pub fn is_state_lost(&self) -> bool {
        !self.lost_coordinators().is_empty()
    }

    /// The partitions of `__transaction_state` that may have lost records.
    pub fn lost_coordinators(&self) -> Vec<i32> {
        let Some(topic) = self.controller.image().topic(TRANSACTION_STATE) else { return Vec::new() };
        (0..topic.partitions.len() as i32).filter(|index| self.check.is_loss_allowed(&(topic.id, *index))).collect()
    }

    /// The final check of transactions, after the cluster has recovered.
    pub fn transactions_ended(&self) -> Result<(), Violation> {
        let image = self.controller.image();
        let is_led = image.topic(TRANSACTION_STATE).is_some_and(|t| t.partitions.iter().all(|p| p.has_leader()));
        if !is_led {
            return Ok(());
        }
        let mut logs = Vec::new();
        let names = [SHARED, COMPACTED].into_iter().chain(COPIES.map(|(copy, _)| copy));
        for topic in names.filter_map(|name| image.topic(name)).filter(|topic| !topic.is_read_only()) {
            for (index, partition) in (0..).zip(&topic.partitions).filter(|(_, p)| p.has_leader()) {
                if let Some(history) = self.check.histories.get(&(topic.id, index)).filter(|h| !h.loss_allowed) {
                    // One hanging transaction holds back the whole partition.
                    if !self.is_state_lost() {
                        self.check_replicas(&topic.name, index, &partition.replicas)?;
                    }
                    let (_, local) = self.link.split((topic.id, index), &history.committed);
                    logs.push(if topic.copy.is_some() { local } else { &history.committed });
                }
            }
        }
        self.outcomes.check_logs(&logs, &self.lost_coordinators())
    }

    fn check_replicas(&self, topic: &str, index: i32, ids: &[NodeId]) -> Result<(), Violation> {
        let replica = |id: &NodeId| self.nodes[*id as usize - 1].process.as_ref()?.manager.partition(topic, index).ok();
        let replicas: Vec<_> = ids.iter().map(|id| replica(id).unwrap()).collect();
        let mut indexes = Vec::new();
        for (id, replica) in ids.iter().zip(&replicas) {
            self.read_replica(*id, replica)?;
            let (stable, end) = (replica.last_stable_offset(), replica.high_watermark());
            if stable != end {
                return Err(Violation::new(HANGING, format!("{topic}-{index} on {id} is stable to {stable} of {end}")));
            }
            // A replica that was copied after a deletion or compaction never saw some first offsets.
            if original(topic) != COMPACTED && replica.local_start_offset() == 0 {
                indexes.push(replica.log().aborted_txns(0, end));
            }
        }
        if !indexes.is_sorted_by(|a, b| a == b) {
            return Err(Violation::new(REPLICAS, format!("{topic}-{index}: {indexes:?}")));
        }
        for replica in &replicas {
            self.read_committed(replica, spec(replica.log_start_offset(), Reader::ConsumerAnywhere))?.unwrap();
        }
        Ok(())
    }

    /// Implements [`Mutation::ForgetsAborted`].
    pub fn forget_aborted(&mut self, id: NodeId) {
        for partition in self.node(id).process.iter().flat_map(|process| process.manager.partitions()) {
            let (location, mut out) = (partition.log().location(), KvBatch::default());
            rows::delete_aborted_below(&mut out, location.plog.id(), i64::MAX);
            drop(location.dir.rows().and_then(|rows| rows.write(out, true)));
        }
    }
}
