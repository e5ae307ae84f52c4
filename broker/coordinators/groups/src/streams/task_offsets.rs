//! The changelog offsets of the state that a member has on its disk. They are not persisted: members report them when
//! they join, and when they have changed.

use std::collections::BTreeSet;

/// The sum of the offsets in the changelogs of one task.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct TaskOffset {
    pub subtopology: String,
    pub partition: i32,
    pub offset: i64,
}

/// In a heartbeat, `None` means unchanged.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReportedOffsets {
    /// How far the member's state has come.
    pub positions: Option<Vec<TaskOffset>>,
    /// Where the changelogs end.
    pub ends: Option<Vec<TaskOffset>>,
}

impl ReportedOffsets {
    fn lists(&self) -> impl Iterator<Item = &Vec<TaskOffset>> {
        self.positions.iter().chain(&self.ends)
    }

    /// The memory that the offsets take.
    pub(crate) fn bytes(&self) -> usize {
        self.lists().flatten().map(|entry| size_of::<TaskOffset>() + entry.subtopology.len()).sum()
    }

    /// Whether a list names a task twice.
    pub(crate) fn has_duplicates(&self) -> bool {
        self.lists().any(|list| {
            let tasks: BTreeSet<_> = list.iter().map(|entry| (&entry.subtopology, entry.partition)).collect();
            tasks.len() < list.len()
        })
    }

    /// Takes the lists that a heartbeat has, and sorts them by task.
    pub(crate) fn update(&mut self, sent: ReportedOffsets) {
        for (known, sent) in [(&mut self.positions, sent.positions), (&mut self.ends, sent.ends)] {
            if let Some(mut list) = sent {
                list.sort();
                *known = Some(list);
            }
        }
    }
}
