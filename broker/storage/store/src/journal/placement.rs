//! Decides which batches of a group can stay in a write-once segment. Ingestion copies the others into key order.

use super::queue::Op;
use crate::options::LARGE_BATCH;

/// Small batches stay only if those of their log have this many bytes in the group. A read from the disk loads whole pages,
/// so shorter runs would multiply its bytes.
const MIN_RUN_BYTES: usize = 4 << 10;
/// The block and index row of a smaller batch would add more than a tenth to it.
const MIN_BLOCK_BYTES: usize = 1 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Placement {
    LargeBatches,
    /// Also runs of small batches of one log. They save bandwidth now, but are slower to read than sorted copies.
    Runs,
}

impl Placement {
    /// For each operation, whether it is a batch that stays.
    pub(crate) fn staying(self, group: &[Op]) -> impl Iterator<Item = bool> {
        group.chunk_by(|a, b| a.log() == b.log()).flat_map(move |run| {
            let sizes = run.iter().map(|op| op.body().len());
            let in_blocks = sizes.clone().filter(|bytes| *bytes >= MIN_BLOCK_BYTES);
            let keeps_small = self == Placement::Runs && in_blocks.sum::<usize>() >= MIN_RUN_BYTES;
            let min_bytes = if keeps_small { MIN_BLOCK_BYTES } else { LARGE_BATCH };

            sizes.map(move |bytes| bytes >= min_bytes)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::api::{Batch, RetentionClass};
    use crate::log_state::Log;

    fn append((log, bytes): (u64, usize)) -> Op {
        let bytes = vec![0; bytes].into();
        let batch = Batch { base_offset: 0, last_offset: 0, leader_epoch: 0, max_timestamp: 0, bytes };
        Op::Append { log: Arc::new(Log::new(log, RetentionClass::Week)), seq: 0, batch }
    }

    #[test]
    fn small_batches_stay_only_in_a_run_of_their_log() {
        let staying = |placement: Placement, batches: &[(u64, usize)]| {
            let group: Vec<Op> = batches.iter().copied().map(append).collect();
            placement.staying(&group).collect::<Vec<_>>()
        };
        let batches = [(1, 3_072), (1, 1_023), (1, 1_024), (2, 4_095), (3, LARGE_BATCH), (4, 4_096)];

        assert_eq!(staying(Placement::LargeBatches, &batches), [false, false, false, false, true, false]);
        assert_eq!(staying(Placement::Runs, &batches), [true, false, true, false, true, true]);
        assert_eq!(staying(Placement::Runs, &[(1, 3_073), (1, 1_023)]), [false, false], "copies are not in the run");
    }
}
