//! Where the local logs of an uploaded partition start. A replica that started from the bucket, or evicted for space, is
//! in sync with fewer records than the others.

use crate::ids::NodeId;

/// One replica's report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocalStart {
    pub node: NodeId,
    /// The replica may have another log in a later epoch, so the report is then only a hint for elections.
    pub partition_epoch: i32,
    pub offset: i64,
    /// Where the log would start after an eviction by the local retention.
    pub retained_offset: i64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LocalStarts {
    /// All replicas report while tiering is being disabled, and otherwise only those that started from the bucket.
    pub replicas: Vec<LocalStart>,
    /// The log start offset with which tiering ends, once the controller has chosen it.
    pub final_start: Option<i64>,
}

impl LocalStarts {
    /// A partition without reports.
    pub const NONE: &LocalStarts = &LocalStarts { replicas: Vec::new(), final_start: None };

    pub fn of(&self, node: NodeId) -> Option<LocalStart> {
        self.replicas.iter().find(|start| start.node == node).copied()
    }
}
