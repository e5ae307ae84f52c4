//! Tasks: one partition of one subtopology, in one role.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Processes the input.
    Active,
    /// Keeps a copy of the state from the changelog.
    Standby,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Task {
    pub subtopology: Arc<str>,
    pub partition: i32,
    pub role: Role,
}

impl Task {
    pub fn with_role(&self, role: Role) -> Task {
        Task { role, ..self.clone() }
    }
}

pub type Tasks = BTreeSet<Task>;

pub fn tasks_of(role: Role, subtopology: &str, partitions: &[i32]) -> impl Iterator<Item = Task> + use<> {
    let subtopology = Arc::from(subtopology);
    let tasks = partitions.iter().map(|&partition| Task { subtopology: Arc::clone(&subtopology), partition, role });
    tasks.collect::<Vec<_>>().into_iter()
}

/// The partitions of each subtopology in one role.
pub fn by_subtopology<'a>(
    role: Role,
    tasks: impl IntoIterator<Item = &'a Task>,
) -> impl Iterator<Item = (String, Vec<i32>)> {
    let mut partitions: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for task in tasks.into_iter().filter(|task| task.role == role) {
        partitions.entry(&task.subtopology).or_default().push(task.partition);
    }
    partitions.into_iter().map(|(id, partitions)| (id.to_owned(), partitions))
}
