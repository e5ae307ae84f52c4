//! Partition replicas on this broker: leader and follower state, the ISR and the high watermark. See `README.md`.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod alter_partition;
mod backup_cut;
mod change_feed;
mod cleaner_queue;
mod cleaning;
mod commit_pause;
mod compat;
mod conditional_append;
mod conflicts;
mod copied_retention;
pub mod copy;
mod dir_moves;
mod election_reports;
mod error;
mod fetch_messages;
mod fetch_mode;
mod fetcher;
mod fetcher_manager;
mod first_copy;
mod follower;
mod high_watermark;
mod idle_partitions;
mod isr;
mod list_offsets;
mod log_dirs;
mod log_start;
mod log_validity;
mod maintenance;
mod manager;
mod missing_dirs;
mod move_task;
mod partition;
mod pending_work;
mod purgatory;
mod read;
mod reconcile;
mod recopy;
mod remote_log;
mod repair;
mod returned_dirs;
mod shared;
mod stale_leaders;
mod state;
mod tiered;
mod topic_stats;
mod unknown_logs;
mod unread;
mod unreported_dirs;

pub use backup_cut::BackupCut;
pub use change_feed::{ChangeFeed, Subscriber};
pub use cleaner_queue::CleanerQueue;
pub use conflicts::{Conflict, Side};
pub use election_reports::{ELECTION_WAIT_MS, ElectionReports};
pub use error::{AppendError, CommitError, CutError, DeleteRecordsError, MoveError, PartitionError, ReadError};
pub use fetch_messages::{ReplicaFetch, ReplicaFetchPartition, ReplicaFetched, ReplicaFetchedPartition};
pub use fetcher::Fetcher;
pub use fetcher_manager::FetcherManager;
pub use follower::{FollowError, FollowerEnd, LeaderData};
pub use idle_partitions::{IdlePartitions, IdleWatch};
pub use isr::ReadReplica;
pub use list_offsets::{ListedOffset, OffsetQuery, OffsetSpec};
pub use log_dirs::{DRAIN_RESERVE_PERCENT, DirReport, ReplicaReport};
pub use maintenance::MaintenanceOptions;
pub use manager::{ReplicaManager, ReplicaOptions};
pub use millrace_log::{
    Appended, CompletedTxn, DirSetup, EpochEnd, LogDerive, LogDir, Origin, Producer, RecordError, TxnGuard,
};
pub use millrace_store::DeferredBatches;
pub use move_task::{MoveStep, MoveTask};
pub use partition::{AppendCx, Partition, ProducerInfo};
pub use purgatory::{Accepted, Acknowledgement, DelayedFetch};
pub use read::{FetchData, FetchSpec, Isolation, Reader};
pub use remote_log::{RemoteBatches, RemoteError, RemoteLog, RemoteRead, TimeQuery};
pub use repair::{DamagedExtent, RepairAttempt, RepairFetch, Repairs};
pub use returned_dirs::rank_returned_logs;
pub use shared::ReplicationSettings;
pub use stale_leaders::StaleLeaders;
pub use state::{PartitionState, Writer};
pub use tiered::{Eviction, Rebuild, RebuiltLog};
pub use topic_stats::{HostedTopic, Traffic};
pub use unread::Unread;
pub use unreported_dirs::unreported_moves;

#[doc(hidden)]
pub use crate::compat::*;
