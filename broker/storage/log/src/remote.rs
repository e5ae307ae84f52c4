//! The part of a log that is in the bucket. The store's start offset is then only the local start: the partition
//! starts at [`crate::PartitionLog::logical_start`], and the leader epochs reach back to there.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use arc_swap::ArcSwapOption;
use millrace_metadata::tiering::RemoteHead;

#[derive(Default)]
pub(crate) struct RemotePart {
    head: ArcSwapOption<RemoteHead>,
    /// The log start offset of the latest fetch response, which a follower may learn before the head has it.
    leader_start: AtomicI64,
}

impl RemotePart {
    pub fn head(&self) -> Option<Arc<RemoteHead>> {
        self.head.load_full()
    }

    pub fn set_head(&self, head: Option<Arc<RemoteHead>>) {
        if head.is_none() {
            self.leader_start.store(0, Ordering::Release);
        }
        self.head.store(head);
    }

    pub fn follow_start(&self, leader_start: i64) {
        if self.head.load().is_some() {
            self.leader_start.store(leader_start, Ordering::Release);
        }
    }

    pub fn logical_start(&self, local_start: i64) -> i64 {
        let Some(head) = &*self.head.load() else { return local_start };
        // The log may have been recreated for a leader that starts earlier.
        let leader_start = self.leader_start.load(Ordering::Acquire).min(local_start);
        head.log_start(local_start).max(leader_start)
    }

    /// The offset from which the leader epochs are kept. A follower may not have reached the logical start yet.
    pub fn epochs_start(&self, local_start: i64) -> i64 {
        self.logical_start(local_start).min(local_start)
    }
}
