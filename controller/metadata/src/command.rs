//! Commands that brokers and administrators send to the controller, and its replies.

use std::collections::BTreeMap;

use crate::acl::{Acl, AclFilter};
use crate::delegation_token::{DelegationToken, TokenCommand};
use crate::document::OpenShard;
use crate::error::ApiError;
use crate::ids::{DirId, NodeId, TopicId};
use crate::link::LinkCommand;
use crate::named_config::ConfigurationCommand;
use crate::operation::OperationCommand;
use crate::quota::QuotaChange;
use crate::record::{BrokerRegistration, ConfigResource, ControllerRegistration, Nodes};
use crate::replica_logs::LogReport;
use crate::scram::ScramCredential;
use crate::tiering::TieringCommand;
pub use crate::topic_request::{ConfigOp, ConfigOpKind, NewTopic};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatedTopic {
    pub name: String,
    /// Zero if the request was only validated.
    pub id: TopicId,
    pub partitions: i32,
    pub replication_factor: i16,
    /// The configs that the request set, sorted by key.
    pub configs: Vec<(String, String)>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicRef {
    Name(String),
    Id(TopicId),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedTopic {
    pub name: String,
    pub id: TopicId,
}

/// One topic of a CreatePartitions request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewPartitions {
    pub name: String,
    /// The new total number of partitions.
    pub count: i32,
    /// The replicas of each new partition. If `None`, the controller places them.
    pub assignments: Option<Vec<Vec<NodeId>>>,
}

/// Config changes of one resource, applied atomically.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigChange {
    pub resource: ConfigResource,
    pub ops: Vec<ConfigOp>,
    /// Resets the keys that `ops` omits to their defaults (the non-incremental AlterConfigs request).
    pub replace: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reassignment {
    pub topic: String,
    pub partition: i32,
    /// `None` cancels the reassignment in progress.
    pub replicas: Option<Vec<NodeId>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FeatureChangeKind {
    Upgrade,
    SafeDowngrade,
    UnsafeDowngrade,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeatureChange {
    pub name: String,
    pub level: i16,
    pub kind: FeatureChangeKind,
}

/// A leader's request to change the ISR of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IsrChange {
    pub topic: TopicId,
    pub partition: i32,
    pub leader_epoch: i32,
    pub partition_epoch: i32,
    /// The new ISR: each broker with the broker epoch that the leader knows, or −1 if it knows none.
    pub isr: Vec<(NodeId, i64)>,
    pub recovering: bool,
}

/// The partition state in an AlterPartition response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IsrState {
    pub leader: NodeId,
    pub leader_epoch: i32,
    pub isr: Nodes,
    pub recovering: bool,
    pub partition_epoch: i32,
}

/// Deletes a SCRAM credential. `mechanism` is the client's unvalidated wire code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScramDeletion {
    pub name: String,
    pub mechanism: i8,
}

/// Creates or replaces a SCRAM credential. `mechanism` is the client's unvalidated wire code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScramUpsertion {
    pub name: String,
    pub mechanism: i8,
    pub credential: ScramCredential,
}

/// Creates, replaces or deletes a document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DocumentChange {
    pub key: String,
    /// The current version, or [`crate::document::ABSENT`].
    pub expected: u64,
    /// The new version. A change whose version is already current succeeds, so that it can be retried.
    pub version: u64,
    /// `None` deletes the document and its topic.
    pub value: Option<String>,
    /// A topic for a new document to own.
    pub create_topic: Option<NewTopic>,
    pub layout: Option<Layout>,
}

/// Changes the partitions of a document's topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Layout {
    /// Partitions are added until the topic has this many.
    pub partitions: i32,
    /// Replaces [`crate::document::Document::shards`].
    pub shards: Vec<OpenShard>,
    /// Partitions that get a new leader epoch. Their leaders then reject writes that were routed by an older image.
    pub fenced: Vec<i32>,
}

/// A request to the active controller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    CreateTopics {
        topics: Vec<NewTopic>,
        validate_only: bool,
    },
    DeleteTopics {
        topics: Vec<TopicRef>,
    },
    CreatePartitions {
        topics: Vec<NewPartitions>,
        validate_only: bool,
    },
    AlterConfigs {
        changes: Vec<ConfigChange>,
        validate_only: bool,
    },
    /// `partitions: None` selects every partition that needs an election.
    ElectLeaders {
        unclean: bool,
        partitions: Option<Vec<(String, Vec<i32>)>>,
    },
    AlterPartitionReassignments {
        partitions: Vec<Reassignment>,
        allow_rf_change: bool,
    },
    UpdateFeatures {
        changes: Vec<FeatureChange>,
        validate_only: bool,
    },
    AllocateProducerIds {
        broker: NodeId,
        broker_epoch: i64,
    },
    RegisterBroker {
        cluster_id: String,
        registration: BrokerRegistration,
        /// The broker did not shut down cleanly or lost its disks, so its replicas may lack committed records
        /// (KIP-966).
        unclean: bool,
    },
    BrokerHeartbeat(Heartbeat),
    UnregisterBroker {
        broker: NodeId,
    },
    /// Issued by the controller itself when a broker's session expires.
    FenceBroker {
        broker: NodeId,
        broker_epoch: i64,
    },
    AlterPartition {
        broker: NodeId,
        broker_epoch: i64,
        changes: Vec<IsrChange>,
    },
    AssignReplicasToDirs {
        broker: NodeId,
        broker_epoch: i64,
        dirs: Vec<DirAssignment>,
    },
    ReportLogs {
        broker: NodeId,
        broker_epoch: i64,
        reports: Vec<LogReport>,
    },
    RegisterController(ControllerRegistration),
    CreateAcls {
        acls: Vec<Acl>,
    },
    DeleteAcls {
        filters: Vec<AclFilter>,
    },
    AlterScram {
        deletions: Vec<ScramDeletion>,
        upsertions: Vec<ScramUpsertion>,
    },
    AlterClientQuotas {
        changes: Vec<QuotaChange>,
        validate_only: bool,
    },
    DelegationToken(TokenCommand),
    Configuration {
        command: ConfigurationCommand,
        validate_only: bool,
    },
    Operation {
        command: OperationCommand,
        validate_only: bool,
    },
    /// Applies all changes or none.
    AlterDocuments {
        changes: Vec<DocumentChange>,
    },
    Tiering {
        broker: NodeId,
        broker_epoch: i64,
        command: TieringCommand,
    },
    Link {
        /// The [`crate::link::Link::id`].
        link: u64,
        command: LinkCommand,
        validate_only: bool,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heartbeat {
    pub broker: NodeId,
    pub broker_epoch: i64,
    /// The Raft index of the broker's metadata image.
    pub applied: u64,
    pub want_fence: bool,
    pub want_shutdown: bool,
    pub offline_dirs: Vec<DirId>,
    /// Log directories on full disks. They serve reads and reject writes.
    pub full_dirs: Vec<DirId>,
    /// The broker's default `min.insync.replicas`. `None` if its version does not report it.
    pub min_insync_replicas: Option<i32>,
}

impl Heartbeat {
    /// The heartbeat of a healthy broker that requests no state change.
    pub fn new(broker: NodeId, broker_epoch: i64, applied: u64) -> Heartbeat {
        Heartbeat {
            broker,
            broker_epoch,
            applied,
            want_fence: false,
            want_shutdown: false,
            offline_dirs: Vec::new(),
            full_dirs: Vec::new(),
            min_insync_replicas: None,
        }
    }
}

/// The replicas that the sending broker stores in one log directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirAssignment {
    pub dir: DirId,
    pub partitions: Vec<(TopicId, i32)>,
}

/// The result for one topic. The error carries the topic name for the response.
pub type TopicResult<T> = Result<T, (String, ApiError)>;
/// Topic and partition index.
pub type PartitionKey = (String, i32);

/// One result per partition.
pub type PerPartition<T> = Vec<((TopicId, i32), Result<T, ApiError>)>;

/// The reply to the [`Command`] of the same name. Lists keep the order of the command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    CreateTopics(Vec<TopicResult<CreatedTopic>>),
    DeleteTopics(Vec<Result<DeletedTopic, (TopicRef, ApiError)>>),
    CreatePartitions(Vec<TopicResult<String>>),
    AlterConfigs(Vec<(ConfigResource, Result<(), ApiError>)>),
    /// Sorted by topic and partition. If the command listed no partitions, omits those that needed no election.
    ElectLeaders(BTreeMap<PartitionKey, Result<(), ApiError>>),
    AlterPartitionReassignments(Vec<(PartitionKey, Result<(), ApiError>)>),
    /// `Err` holds the first failure and means that nothing changed.
    UpdateFeatures(Result<(), ApiError>),
    AllocateProducerIds(Result<ProducerIdBlock, ApiError>),
    RegisterBroker(Result<Registered, ApiError>),
    BrokerHeartbeat(Result<HeartbeatState, ApiError>),
    UnregisterBroker(Result<(), ApiError>),
    FenceBroker(Result<(), ApiError>),
    AlterPartition(Result<PerPartition<IsrState>, ApiError>),
    AssignReplicasToDirs(Result<PerPartition<()>, ApiError>),
    ReportLogs(Result<(), ApiError>),
    RegisterController(Result<(), ApiError>),
    CreateAcls(Vec<Result<(), ApiError>>),
    /// The ACLs that each filter deleted.
    DeleteAcls(Vec<Result<Vec<Acl>, ApiError>>),
    /// One entry per user in the command, sorted.
    AlterScram(Vec<(String, Result<(), ApiError>)>),
    AlterClientQuotas(Vec<Result<(), ApiError>>),
    /// The token's new state, or its final state if it was removed.
    DelegationToken(Result<DelegationToken, ApiError>),
    /// The number of the new revision, or 0 if the command created none.
    Configuration(Result<i32, ApiError>),
    /// The operation id, or 0 if no operation was needed.
    Operation(Result<i64, ApiError>),
    /// `INVALID_UPDATE_VERSION` if a document does not have the expected version.
    AlterDocuments(Result<(), ApiError>),
    Tiering(Result<(), ApiError>),
    Link(Result<(), ApiError>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerIdBlock {
    pub first: i64,
    pub len: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Registered {
    pub epoch: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeartbeatState {
    pub caught_up: bool,
    pub fenced: bool,
    pub should_shutdown: bool,
}

impl Command {
    /// A no-op. Its reply arrives once the local image includes everything committed before it.
    pub const BARRIER: Command = Command::CreateTopics { topics: Vec::new(), validate_only: true };
}

#[doc(hidden)]
pub use crate::compat::in_command::*;
