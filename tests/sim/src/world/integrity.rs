//! Finds and repairs damage, and withdraws stale leaders, as `broker/core/src/integrity` does.

use millrace_metadata::NodeId;
use millrace_records::{BatchHeader, BatchView};
use millrace_replica::{Reader, Side};

use super::replication::spec;
use crate::world::World;

impl World {
    pub fn monitor_storage(&mut self, id: NodeId) {
        let Some(manager) = self.node(id).manager() else { return };
        let now_ms = self.now_ms();
        let scrubs = !self.befalls(0.8);
        let resigned = manager.conflicts().into_iter().filter(|conflict| conflict.side == Side::Leader);
        let mut withdrawn: std::collections::BTreeSet<_> = resigned.map(|conflict| conflict.partition).collect();
        for replica in manager.partitions() {
            let location = replica.log().location();
            let files = location.dir.files().unwrap();
            if scrubs {
                files.scrub((0, 0), u64::MAX).unwrap();
            }
            for damage in files.damage().into_iter().filter(|damage| damage.log == location.plog.id()) {
                let batch = damage.batches[0];
                let config = replica.log().config();
                let is_recent = now_ms - batch.max_timestamp < config.delete_retention_ms;
                let is_clean = replica.log().clean_end().is_ok_and(|end| batch.last_offset < end);
                let may_be_marker = batch.base_offset == batch.last_offset && (78..=87).contains(&batch.size);
                let may_be_emptied = config.cleanup_policy.compact && (is_recent || (is_clean && !may_be_marker));
                let mut copies = Vec::new();
                for source in self.nodes.iter().filter(|node| node.id != id).filter_map(|n| n.replica(replica.key())) {
                    let Ok(data) = source.read_blocking(spec(batch.last_offset, Reader::ConsumerAnywhere)) else {
                        continue;
                    };
                    let Some(first) = data.batches.first() else { continue };
                    if may_be_emptied && BatchView::new(first).unwrap().base_offset() > batch.last_offset {
                        let header = BatchHeader {
                            base_offset: batch.base_offset,
                            leader_epoch: batch.leader_epoch,
                            last_offset_delta: (batch.last_offset - batch.base_offset) as i32,
                            ..BatchHeader::new(0, -1)
                        };
                        copies.push(header.encode(&[]).freeze());
                    }
                    copies.push(first.clone());
                }
                if files.repair(&damage, &copies).is_ok() && replica.state().isr.len() > 1 {
                    withdrawn.insert(replica.key());
                }
            }
        }
        self.node(id).process.as_mut().unwrap().withdrawn = withdrawn;
    }
}
