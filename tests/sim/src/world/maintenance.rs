//! A broker's background work on its logs: compaction, retention and checkpoints. Each broker has its own pace.

use millrace_metadata::NodeId;
use millrace_replica::Partition;
use rand::Rng;

use crate::invariants::Violation;
use crate::mutation::Mutation;
use crate::plan::pick;
use crate::world::{Tick, World};

const INTERVAL_US: u64 = 200_000;
/// The smallest map makes a pass partial.
const KEY_MAP_BYTES: [usize; 3] = [200, 4 << 10, 4 << 10];
/// The chance that a pass is stopped after each of its reads and writes.
const INTERRUPTED: f64 = 0.02;

impl World {
    pub fn maintain(&mut self, id: NodeId) -> Result<(), Violation> {
        let pause_us = self.rng.random_range(INTERVAL_US / 2..INTERVAL_US * 3 / 2);
        self.tick(id, pause_us, Tick::Maintenance);
        let Some(manager) = self.node(id).manager() else { return Ok(()) };

        if self.rng.random_bool(0.1) {
            manager.checkpoint_high_watermarks();
        }
        if self.befalls(0.3) {
            manager.apply_retention(self.now_ms());
        }

        let idleness = self.node(id).cleaner_idleness;
        for replica in manager.partitions().iter().filter(|replica| replica.failure().is_none()) {
            if !self.befalls(idleness) {
                self.clean(id, replica);
            }
            if self.befalls(0.3) {
                self.check.observe(&self.nodes[id as usize - 1])?;
                self.check_table(id, replica)?;
                self.check_lookups(id, replica)?;
            }
        }

        self.report_logs(id, manager.cleaner_reports(self.now_ms()));
        self.schedule_sync(id);
        self.touch(id);
        Ok(())
    }

    /// Runs one pass if it is due, as `broker/core/src/log_cleaner.rs` does.
    fn clean(&mut self, id: NodeId, replica: &Partition) {
        let now_ms = self.now_ms();
        let manager = self.node(id).manager().unwrap();
        let mut limits = manager.cleaning_bounds(replica);
        match self.mutation {
            Some(Mutation::ExpiresAlone) => limits.expiry_offset = i64::MAX,
            Some(Mutation::KeepsTombstones) => limits.expiry_offset = 0,
            Some(Mutation::ExpiresBeforeBucket) => {
                limits.expiry_offset = manager.replica_cleaning_bounds(replica).expiry_offset
            }
            _ => {}
        }
        let Ok(Some(plan)) = replica.log().plan_cleaning(limits, 1, now_ms) else { return };

        let map_bytes = *pick(&KEY_MAP_BYTES, &mut self.rng);
        let result = replica.log().clean_pass(plan, map_bytes, now_ms, &mut |_| !self.befalls(INTERRUPTED));
        self.trace.record(self.now, format_args!("broker {id} cleans {:?}: {plan:?}: {result:?}", replica.key()));
    }
}
