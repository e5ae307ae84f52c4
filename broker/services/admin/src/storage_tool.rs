//! The messages between `millrace storage` and `millrace-broker --storage-tool`, which links RocksDB. The request is a
//! JSON argument, and each response is a JSON line.

use std::collections::BTreeSet;
use std::path::PathBuf;

use millrace_metadata::NodeId;
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
pub struct Request {
    pub dir: PathBuf,
    #[serde(flatten)]
    pub action: Action,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
pub enum Action {
    /// Responds with a [`QuorumReport`]. Changes nothing unless `commit` is set.
    RecoverQuorum { commit: bool },
    /// Responds with a [`StoreReport`].
    Verify,
    /// Responds with any number of [`DumpLine`]s.
    Dump(DumpSelection),
    /// Responds with a [`RepairOutcome`].
    Repair(RepairSteps),
    /// Responds with a [`RestoreReport`]. The directory is the one for the metadata, and need not exist.
    RestoreBucket(BucketRestore),
    /// The same, without a claim. The restored cluster only reads the bucket.
    RestoreReadOnly(BucketRestore),
}

/// The keys for S3 come from the environment, because other users can read arguments.
#[derive(Debug, Serialize, Deserialize)]
pub struct BucketRestore {
    pub url: String,
    pub endpoint: Option<String>,
    pub region: Option<String>,
    pub instance_credentials: bool,
    pub key_file: Option<PathBuf>,
    pub snapshot: Option<String>,
    pub brokers: Option<BTreeSet<NodeId>>,
    pub step: RestoreStep,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreStep {
    /// Changes nothing.
    Plan,
    /// Fails if the restore needs [`BucketReport::confirmation`].
    Commit,
    CommitConfirmed,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct RestoreReport {
    #[serde(flatten)]
    pub snapshot: BucketReport,
    #[serde(default)]
    pub read_only: bool,
    /// The records whose objects the bucket has lost, in words. Only [`RestoreStep::Plan`] looks for them.
    #[serde(default)]
    pub missing_records: Vec<String>,
}

/// Times are in ms since 1970.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct BucketReport {
    pub cluster_id: String,
    pub snapshot: String,
    pub snapshot_ms: i64,
    /// The snapshot has no consistent cut.
    pub partial: bool,
    pub encrypted: bool,
    /// The brokers that get the replicas.
    pub brokers: BTreeSet<NodeId>,
    /// The tiered topics.
    pub topics: Vec<String>,
    /// The topics that are restored without records.
    pub empty_topics: Vec<String>,
    /// The partitions, as `topic-index`, that may lack records from before the snapshot.
    pub incomplete_partitions: Vec<String>,
    /// The partitions whose index the bucket has lost. They serve nothing until it is back.
    pub unreadable_partitions: Vec<String>,
    pub lost_credentials: Vec<String>,
    /// The replication factors and settings that had to change.
    pub changes: Vec<String>,
    pub damaged_snapshots: Vec<String>,
    /// A later snapshot, which is partial.
    pub newer_snapshot: Option<String>,
    pub newer_snapshot_ms: Option<i64>,
    /// All snapshots in the bucket, oldest first.
    pub snapshots: Vec<String>,
    /// What the user must accept before the restore claims the bucket.
    pub confirmation: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct DumpSelection {
    pub topic: Option<String>,
    pub partition: Option<i32>,
    pub with_data: bool,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct RepairSteps {
    pub rebuild: bool,
    pub accept_stale: bool,
    pub delete_unknown: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct QuorumReport {
    pub survivor: NodeId,
    /// The last entry of the survivor's log before the recovery.
    pub term: u64,
    pub index: u64,
    /// Empty if there was nothing to do.
    pub lost_voters: Vec<NodeId>,
    /// No surviving replica of these is known to be complete.
    pub partitions_at_risk: Vec<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct StoreReport {
    /// Damage that a rebuild of the store removes. Records after a partition's end offset may be lost with it.
    pub store_problems: Vec<String>,
    /// Damage to the metadata log or the identity file, which `storage repair` cannot repair.
    pub other_problems: Vec<String>,
    pub partitions: Vec<PartitionReport>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct PartitionReport {
    /// The name, or else the topic id, or else `log-N`.
    pub topic: String,
    /// −1 if nothing says which partition the log belongs to. A rebuild drops such a log.
    pub partition: i32,
    /// The cluster's metadata did not know the partition when the broker last ran.
    pub unknown: bool,
    pub start_offset: i64,
    pub end_offset: i64,
    /// Of the readable batches.
    pub bytes: u64,
    pub lost: Vec<DamagedRange>,
    /// Batches that a broker cannot read, but a repair keeps.
    #[serde(default)]
    pub recoverable: Vec<DamagedRange>,
    /// Batches that a repair keeps with one byte changed, which can be wrong.
    #[serde(default)]
    pub corrected: Vec<DamagedRange>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct DamagedRange {
    pub first_offset: i64,
    pub last_offset: i64,
    pub cause: String,
}

/// A batch, or only an error that concerns the whole store.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DumpLine {
    #[serde(flatten)]
    pub batch: BatchSummary,
    pub log_start: i64,
    pub error: Option<String>,
    /// Base64.
    pub data: Option<String>,
}

/// `millrace storage dump -o json` prints the fields in this order.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct BatchSummary {
    pub base_offset: i64,
    pub bytes: u64,
    pub last_offset: i64,
    pub leader_epoch: i32,
    pub max_timestamp: i64,
    pub partition: i32,
    pub topic: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct RepairOutcome {
    /// Where the damaged store is now.
    pub kept: Option<PathBuf>,
}
