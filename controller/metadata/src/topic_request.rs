//! A new topic and a change of a setting, as both clients and links request them.

use crate::ids::NodeId;

/// A topic to create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewTopic {
    pub name: String,
    /// −1 selects the controller's default, or the number that `assignments` implies.
    pub partitions: i32,
    /// −1 selects the controller's default, or the number that `assignments` implies.
    pub replication_factor: i16,
    /// Manual assignment: partition index and replicas. If empty, the controller places the replicas.
    pub assignments: Vec<(i32, Vec<NodeId>)>,
    /// A key without a value stands for the default.
    pub configs: Vec<(String, Option<String>)>,
}

impl NewTopic {
    /// A topic with automatic placement and default configs.
    pub fn new(name: impl Into<String>, partitions: i32, replication_factor: i16) -> NewTopic {
        let assignments = Vec::new();
        let configs = Vec::new();
        NewTopic { name: name.into(), partitions, replication_factor, assignments, configs }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigOpKind {
    Set,
    Delete,
    /// Adds items to a list value; `Subtract` removes them.
    Append,
    Subtract,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigOp {
    pub key: String,
    pub op: ConfigOpKind,
    pub value: Option<String>,
}
