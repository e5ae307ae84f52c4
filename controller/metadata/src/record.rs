//! Metadata records: the entries of the Raft log. The active controller decides a record once, and every node applies
//! it.

use std::fmt;

use crate::acl::Acl;
use crate::delegation_token::DelegationToken;
use crate::document::Document;
use crate::enums::numbered;
use crate::ids::{DirId, IncarnationId, NodeId, TokenId, TopicId};
use crate::link::{Link, TopicCopy};
use crate::local_starts::LocalStarts;
use crate::named_config::{Applied, NewRevision, RevisionReport};
pub use crate::nodes::Nodes;
use crate::operation::{Operation, ReplicaLocation};
use crate::partition::PartitionImage;
pub use crate::partition::{Dirs, PartitionDelta};
use crate::quota::ClientQuota;
use crate::replica_logs::ReplicaLogs;
use crate::scram::{Decoy, ScramMechanism, ScramUser};
use crate::tiering::{BucketClaim, BucketLease, Damage, RemoteHead};

numbered! {
    /// The type of a config resource, with Kafka's wire codes.
    ResourceKind {
        Topic = 2,
        Broker = 4,
        BrokerLogger = 8,
        ClientMetrics = 16,
        Group = 32,
    }
}

impl fmt::Display for ResourceKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ResourceKind::Topic => "TOPIC",
            ResourceKind::Broker => "BROKER",
            ResourceKind::BrokerLogger => "BROKER_LOGGER",
            ResourceKind::ClientMetrics => "CLIENT_METRICS",
            ResourceKind::Group => "GROUP",
        })
    }
}

/// A configurable resource. The broker resource with an empty name holds the cluster-wide defaults.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigResource {
    pub kind: ResourceKind,
    pub name: String,
}

impl ConfigResource {
    pub fn new(kind: ResourceKind, name: impl Into<String>) -> ConfigResource {
        ConfigResource { kind, name: name.into() }
    }

    pub fn topic(name: impl Into<String>) -> ConfigResource {
        ConfigResource::new(ResourceKind::Topic, name)
    }
}

/// The advertised address of one broker listener.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Endpoint {
    pub listener: String,
    pub host: String,
    pub port: u16,
    /// Kafka's wire code: 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
    pub security_protocol: i16,
}

/// The levels of a feature that a node supports.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FeatureRange {
    pub name: String,
    pub min: i16,
    pub max: i16,
}

/// The data that a broker registers with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerRegistration {
    pub id: NodeId,
    pub incarnation: IncarnationId,
    pub endpoints: Vec<Endpoint>,
    pub rack: Option<String>,
    pub dirs: Vec<DirId>,
    pub features: Vec<FeatureRange>,
}

/// The data that a controller registers with (KIP-919).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControllerRegistration {
    pub id: NodeId,
    /// The metadata directory. A controller with a different directory id is a different node.
    pub dir: DirId,
    pub features: Vec<FeatureRange>,
}

/// Sets or removes a config value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigChange {
    pub resource: ConfigResource,
    pub key: String,
    pub value: Option<String>,
}

/// A metadata record. Thousands stay in memory for followers, nearly all of them partitions and partition changes, so
/// large and rare variants are boxed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    /// The first record of every cluster.
    ClusterId {
        id: String,
    },
    /// Registers a new incarnation of a broker, or amends the current registration.
    RegisterBroker {
        registration: Box<BrokerRegistration>,
        epoch: i64,
        fenced: bool,
        in_controlled_shutdown: bool,
        /// The Raft index of the registration; 0 means the entry that contains this record.
        index: u64,
        /// The Raft index at which controlled shutdown began, or 0.
        shutdown_at: u64,
    },
    BrokerChange {
        id: NodeId,
        epoch: i64,
        fenced: Option<bool>,
        in_controlled_shutdown: Option<bool>,
        dirs: Option<Vec<DirId>>,
    },
    UnregisterBroker {
        id: NodeId,
        epoch: i64,
    },
    Topic {
        name: String,
        id: TopicId,
    },
    /// The full state of a new partition. Indexes must be consecutive.
    Partition {
        topic: TopicId,
        index: i32,
        partition: Box<PartitionImage>,
    },
    PartitionChange {
        topic: TopicId,
        index: i32,
        delta: Box<PartitionDelta>,
    },
    /// Deletes the topic with its partitions, its configs and the document that owns it.
    RemoveTopic {
        id: TopicId,
    },
    Config(Box<ConfigChange>),
    /// Finalizes a feature level. Level 0 removes the feature.
    FeatureLevel {
        name: String,
        level: i16,
    },
    /// Producer ids below `next` are allocated.
    ProducerIds {
        broker: NodeId,
        broker_epoch: i64,
        next: i64,
    },
    /// Snapshot state that no other record implies. Broker epochs up to `last_broker_epoch` must not be reused, even
    /// after their broker is unregistered. `features_index` is the Raft index of the last feature change.
    Counters {
        last_broker_epoch: i64,
        features_index: u64,
    },
    /// Registers a controller or updates its supported features.
    RegisterController(Box<ControllerRegistration>),
    Acl(Box<Acl>),
    RemoveAcl(Box<Acl>),
    /// Creates or replaces a user's credential.
    ScramUser(Box<ScramUser>),
    RemoveScramUser {
        name: String,
        mechanism: ScramMechanism,
    },
    ScramDecoy(Box<Decoy>),
    ClientQuota(Box<ClientQuota>),
    /// Creates a delegation token or changes its expiry.
    DelegationToken(Box<DelegationToken>),
    RemoveDelegationToken {
        id: TokenId,
    },
    /// Adds a revision. The first revision creates the configuration.
    Revision(Box<NewRevision>),
    RemoveConfiguration {
        name: String,
    },
    /// Sets the applied revision.
    AppliedRevision(Box<Applied>),
    /// The revision that a broker runs.
    RevisionReport(Box<RevisionReport>),
    /// Creates or updates an operation.
    Operation(Box<Operation>),
    RemoveOperation {
        id: i64,
    },
    /// A drained broker or directory gets a new replica only if there is no alternative.
    Drained {
        location: ReplicaLocation,
        drained: bool,
    },
    /// Creates or replaces a document.
    Document(Box<Document>),
    /// Deletes a document that owns no topic.
    RemoveDocument {
        key: String,
    },
    /// Replaces the reports about a partition's logs. Changes no epoch.
    ReplicaLogs {
        topic: TopicId,
        index: i32,
        logs: Box<ReplicaLogs>,
    },
    BucketClaim(Box<BucketClaim>),
    /// Replaces or removes the head of an uploaded partition. Changes no epoch.
    RemoteHead {
        topic: TopicId,
        index: i32,
        head: Option<Box<RemoteHead>>,
    },
    BucketLease(Box<BucketLease>),
    /// Replaces or removes the damage of a partition that has a head.
    BucketDamage {
        topic: TopicId,
        index: i32,
        damage: Option<Damage>,
    },
    /// Replaces the reports about a partition that has a head.
    LocalStarts {
        topic: TopicId,
        index: i32,
        starts: Box<LocalStarts>,
    },
    /// While `is_pending`, the topic stays tiered whatever its settings are.
    DisableTiering {
        topic: TopicId,
        is_pending: bool,
    },
    /// Creates or replaces a link.
    Link(Box<Link>),
    RemoveLink {
        name: String,
    },
    /// Replaces or removes what a topic knows of its source.
    TopicCopy {
        topic: TopicId,
        copy: Option<Box<TopicCopy>>,
    },
}

impl Record {
    pub fn config(resource: ConfigResource, key: impl Into<String>, value: Option<String>) -> Record {
        Record::Config(Box::new(ConfigChange { resource, key: key.into(), value }))
    }
}
