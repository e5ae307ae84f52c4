//! Why a controller fails to start.

use millrace_kv::StoreError;
use millrace_metadata::NodeId;
use millrace_metadata::features::UnknownLevel;

/// Why a controller failed to start. Nothing has been changed.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("cannot open the metadata log: {0}")]
    Store(StoreError),
    #[error(
        "{dir}: the metadata belongs to cluster {found}, not {wanted}; set the cluster id to {found}, or use another directory"
    )]
    WrongCluster { dir: String, found: String, wanted: String },
    #[error(
        "{dir}: the metadata belongs to node {found}, not {wanted}; set node.id to {found}, or use another directory"
    )]
    WrongNode { dir: String, found: NodeId, wanted: NodeId },
    #[error(
        "{dir}: there is no metadata, but this node belongs to a cluster; set metadata.log.dir to where it was, or restore it from a backup (without it every topic would be unknown; to create a new cluster, use empty directories)"
    )]
    Missing { dir: String },
    #[error(
        "{dir}: the metadata log cannot be read ({what}); correct the cause, or restore the directory from a backup; see docs/recovery.md"
    )]
    Unreadable { dir: String, what: String },
    #[error("the metadata log failed: {0}")]
    Raft(String),
    #[error("node {node} is not listed in controller.quorum.voters; add it there, or correct node.id")]
    NotAVoter { node: NodeId },
    #[error("the controllers have different cluster ids ({found}); configure the same one on all of them, or none")]
    ClusterIds { found: String },
    #[error("controllers at different addresses have the same id {node}; give each a unique node.id")]
    SameId { node: NodeId },
    #[error(
        "the cluster runs at {name}={level}, and this version supports levels up to {known}; start the version that the other nodes run"
    )]
    TooNew { name: String, level: i16, known: i16 },
    #[error("no leader was elected within {0} s")]
    NoLeader(u64),
    #[error(
        "{dir}: the metadata is a copy from the controllers {stored}, which this node's settings do not name; to stay apart from them, list the current addresses of all controllers in controller.quorum.voters"
    )]
    MovedCopy { dir: String, stored: String },
    #[error(
        "{dir}: the metadata is a copy from controller {original}, which is running; to start a separate cluster, list only the copies' addresses in controller.quorum.voters; to move that controller, stop it first"
    )]
    OriginalRuns { dir: String, original: String },
}

impl From<StoreError> for StartError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Corrupt { path: dir, what } | StoreError::Refused { path: dir, what } => {
                StartError::Unreadable { dir, what }
            }
            StoreError::Poisoned { .. } | StoreError::Full { .. } | StoreError::Closed => StartError::Store(error),
        }
    }
}

impl From<UnknownLevel> for StartError {
    fn from(newer: UnknownLevel) -> Self {
        let UnknownLevel { name, level, known } = newer;
        StartError::TooNew { name, level, known }
    }
}
