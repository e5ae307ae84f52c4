//! Offsets with their leader epochs (KIP-320). After an unclean election or a restore, an offset alone can name another
//! record.

use std::collections::BTreeMap;

/// Where a reader continues.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Position {
    pub offset: i64,
    /// Of a leader whose log had all records below `offset`. Without it, a truncation can go unnoticed.
    pub epoch: Option<i32>,
}

/// By topic and partition.
pub type Positions = BTreeMap<(String, i32), Position>;

/// The leader epochs in which the batches of a read were appended.
#[derive(Debug, Clone, Default)]
pub struct BatchEpochs {
    /// The first offset and the epoch of each run of batches, ascending.
    starts: Vec<(i64, i32)>,
}

impl BatchEpochs {
    pub(crate) fn push(&mut self, offset: i64, epoch: i32) {
        if self.starts.last().is_none_or(|(_, last)| *last != epoch) {
            self.starts.push((offset, epoch));
        }
    }

    /// Adds those of the next read.
    pub fn extend(&mut self, next: BatchEpochs) {
        let Some(&(first, _)) = next.starts.first() else { return };

        self.starts.retain(|(offset, _)| *offset < first);
        self.starts.extend(next.starts);
    }

    /// The offset with the epoch of the last batch that starts at or before it.
    pub fn position(&self, offset: i64) -> Position {
        let earlier = &self.starts[..self.starts.partition_point(|(start, _)| *start <= offset)];
        Position { offset, epoch: earlier.last().map(|(_, epoch)| *epoch) }
    }
}
