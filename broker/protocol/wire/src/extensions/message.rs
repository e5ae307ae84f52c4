//! Message definitions. Timestamps are in ms since the Unix epoch, and 0 if the event has not happened.

use std::collections::BTreeMap;

use bytes::Bytes;
use millrace_schema::{Format, Reader, Value, structure};

use super::links::{
    AlterLinksRequest, AlterLinksResponse, CheckLinkRequest, CheckLinkResponse, CompareLinkRequest,
    CompareLinkResponse, CopyOrigins, DescribeLinksRequest, DescribeLinksResponse, ReadLinkRequest, ReadLinkResponse,
};
use super::tiering::{
    DescribeRestoreRequest, DescribeRestoreResponse, DescribeTieringRequest, DescribeTieringResponse,
    TakeOverBucketRequest, TakeOverBucketResponse, TieringCutRequest, TieringCutResponse,
};
use crate::declare::apis;

/// The first extension API key.
pub const FIRST_KEY: i16 = 20_000;

apis! {
    DescribeConfigurations: DescribeConfigurationsRequest => DescribeConfigurationsResponse, FIRST_KEY, 0..=0, 0;
    AlterConfigurations: AlterConfigurationsRequest => AlterConfigurationsResponse, FIRST_KEY + 1, 0..=0, 0;
    DescribeOperations: DescribeOperationsRequest => DescribeOperationsResponse, FIRST_KEY + 2, 0..=0, 0;
    AlterOperations: AlterOperationsRequest => AlterOperationsResponse, FIRST_KEY + 3, 0..=0, 0;
    Backup: BackupRequest => BackupResponse, FIRST_KEY + 4, 0..=0, 0;
    LeaseTables: LeaseTablesRequest => LeaseTablesResponse, FIRST_KEY + 5, 0..=0, 0;
    DescribeAwsConsumers: DescribeAwsConsumersRequest => DescribeAwsConsumersResponse, FIRST_KEY + 6, 0..=0, 0;
    DescribeLag: DescribeLagRequest => DescribeLagResponse, FIRST_KEY + 7, 0..=0, 0;
    DescribeTiering: DescribeTieringRequest => DescribeTieringResponse, FIRST_KEY + 8, 0..=0, 0;
    TieringCut: TieringCutRequest => TieringCutResponse, FIRST_KEY + 9, 0..=0, 0;
    DescribeLinks: DescribeLinksRequest => DescribeLinksResponse, FIRST_KEY + 10, 0..=0, 0;
    AlterLinks: AlterLinksRequest => AlterLinksResponse, FIRST_KEY + 11, 0..=0, 0;
    CheckLink: CheckLinkRequest => CheckLinkResponse, FIRST_KEY + 12, 0..=0, 0;
    ReadLink: ReadLinkRequest => ReadLinkResponse, FIRST_KEY + 13, 0..=0, 0;
    TakeOverBucket: TakeOverBucketRequest => TakeOverBucketResponse, FIRST_KEY + 14, 0..=0, 0;
    DescribeRestore: DescribeRestoreRequest => DescribeRestoreResponse, FIRST_KEY + 15, 0..=0, 0;
    CompareLink: CompareLinkRequest => CompareLinkResponse, FIRST_KEY + 16, 0..=0, 0;
}

structure! {
    /// The start of a group's last rebalance. A tagged field of a group in DescribeGroups responses.
    GroupRebalance {
        at_ms: i64,
        /// A readable description of the cause.
        reason: String,
    }
}

structure! {
    /// The broker's clock. A tagged field of DescribeLogDirs responses, which always come from that broker.
    BrokerClock {
        now_ms: i64,
    }
}

structure! {
    /// Where a setting comes from. A tagged field of a synonym in DescribeConfigs responses.
    SettingOrigin {
        /// File and line, environment variable or configuration name. Null for a dynamic setting.
        place: Option<String>,
        /// The value of an authorizer setting, which Kafka's own field withholds.
        value: Option<String>,
    }
}

structure! {
    /// A fault that a broker reports about itself.
    BrokerFault {
        /// False for a warning.
        is_problem: bool,
        /// What is wrong.
        what: String,
        /// What the operator can do.
        remedy: String,
    }
}

structure! {
    /// A tagged field of DescribeLogDirs responses.
    BrokerFaults {
        /// Problems first.
        faults: Vec<BrokerFault>,
    }
}

structure! {
    /// A tagged field of requests, which asks for [`QuorumSummary`], [`ListingCoverage`] or [`CopyOrigins`].
    /// Other clients get Kafka's response, and cause no further work.
    Details {
        is_wanted: bool,
    }
}

structure! {
    /// The controller quorum, for a user who may not describe it. A tagged field of DescribeCluster responses.
    QuorumSummary {
        has_leader: bool,
        /// For each voter but the leader, the time since it was last caught up; -1 if it never was.
        voters_behind_ms: Vec<i64>,
    }
}

structure! {
    /// Asks a broker for its [`PeerReport`]. A tagged field of DescribeCluster requests.
    PeerCheck {
        /// The brokers and controllers to which it connects.
        nodes: Vec<i32>,
    }
}

structure! {
    /// A tagged field of DescribeCluster responses.
    PeerReport {
        /// The responding broker.
        broker: i32,
        /// The nodes of the [`PeerCheck`] that did not respond to it.
        unreachable: Vec<i32>,
        /// Whether it would be unready even as the broker that is exempt from waiting for its replicas.
        declines_exemption: bool,
        /// Whether a rollout waits for it to become ready.
        holds_rollout: bool,
        /// Why its restart for a configuration revision waits.
        restart_waits_for: Option<String>,
    }
}

structure! {
    /// Asks for [`HiddenReplicas`]. A tagged field of DescribeCluster requests.
    HiddenReplicasCheck {
        /// A broker's id.
        broker: i32,
    }
}

structure! {
    /// A tagged field of DescribeCluster responses.
    HiddenReplicas {
        /// That broker's replicas of the topics that the client may not describe.
        count: i32,
    }
}

structure! {
    /// What a listing of transactions covers. A tagged field of ListTransactions responses.
    ListingCoverage {
        /// Of `__transaction_state`; 0 if it does not exist.
        partition_count: i32,
        /// The partitions whose transactions are listed.
        partitions: Vec<i32>,
        /// Whether a transaction was omitted because the user may not describe its id.
        has_hidden: bool,
    }
}

/// Far from the tags that Kafka assigns.
const TAG: i32 = FIRST_KEY as i32;
const TAGGED: Format = Format { version: 0, flexible: true };

/// The tagged fields of a message that Kafka does not define.
pub type TaggedFields = BTreeMap<i32, Bytes>;

/// An extension that travels as a tagged field of a Kafka message. Other clients ignore it.
pub trait Tagged: Sized {
    /// Encodes the value as the message's only unknown tagged field.
    fn tagged(&self) -> BTreeMap<i32, Bytes>;

    /// Decodes the value. `None` if the field is missing or malformed.
    fn among(tagged: &BTreeMap<i32, Bytes>) -> Option<Self>;
}

macro_rules! tagged {
    ($($name:ident: $tag:expr;)*) => {
        $(impl Tagged for $name {
            fn tagged(&self) -> BTreeMap<i32, Bytes> {
                let mut bytes = Vec::new();
                self.put(&mut bytes, TAGGED);
                BTreeMap::from([($tag, bytes.into())])
            }

            fn among(tagged: &BTreeMap<i32, Bytes>) -> Option<Self> {
                Self::get(&mut Reader::new(tagged.get(&$tag)?.clone()), TAGGED).ok()
            }
        })*
    };
}

tagged! {
    GroupRebalance: TAG;
    BrokerClock: TAG;
    BrokerFaults: TAG + 1;
    SettingOrigin: TAG;
    Details: TAG;
    QuorumSummary: TAG;
    PeerCheck: TAG + 1;
    PeerReport: TAG + 1;
    HiddenReplicasCheck: TAG + 2;
    HiddenReplicas: TAG + 2;
    ListingCoverage: TAG;
    CopyOrigins: TAG;
}

structure! {
    /// Describes named configurations.
    DescribeConfigurationsRequest {
        /// One configuration, with the properties of its revisions. Null lists all, without properties.
        name: Option<String>,
    }
}

structure! {
    /// A revision of a configuration.
    ConfigurationRevision {
        /// Starts at 1.
        number: i32,
        created_ms: i64,
        /// The author's description.
        description: String,
        /// In `server.properties` format. Null unless requested.
        properties: Option<String>,
    }
}

structure! {
    /// A named configuration.
    Configuration {
        name: String,
        /// By ascending number.
        revisions: Vec<ConfigurationRevision>,
    }
}

structure! {
    /// A broker's configuration status. Revisions are written `name:number`.
    BrokerRevision {
        /// The broker's id.
        broker: i32,
        /// The desired revision, or null.
        wanted: Option<String>,
        /// The running revision, or null.
        runs: Option<String>,
        /// The revision that the broker failed to start with, or null.
        refused: Option<String>,
        /// Why that start failed.
        reason: Option<String>,
    }
}

structure! {
    /// The response to [`DescribeConfigurationsRequest`].
    DescribeConfigurationsResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String>,
        /// The active revision.
        in_force: Option<String>,
        /// The previously active revision.
        before: Option<String>,
        /// Sorted by name.
        configurations: Vec<Configuration>,
        /// Sorted by id.
        brokers: Vec<BrokerRevision>,
        /// What returns when no revision sets it any more.
        overwritten: Vec<OverwrittenSetting> as 0,
    }
}

structure! {
    /// The cluster-wide dynamic value that a setting had before the active revision set it.
    OverwrittenSetting {
        key: String,
        /// Null if it had none.
        value: Option<String>,
    }
}

structure! {
    /// Creates, revises or deletes a configuration.
    AlterConfigurationsRequest {
        /// See [`configuration_action`].
        action: i8,
        name: String,
        /// Describes the new revision.
        description: String,
        /// The new revision, in `server.properties` format.
        properties: String,
        validate_only: bool,
    }
}

/// Values of [`AlterConfigurationsRequest::action`].
pub mod configuration_action {
    /// Creates a configuration with its first revision.
    pub const CREATE: i8 = 0;
    /// Adds a revision.
    pub const REVISE: i8 = 1;
    /// Deletes the configuration and its revisions.
    pub const DELETE: i8 = 2;
}

structure! {
    /// The response to [`AlterConfigurationsRequest`].
    AlterConfigurationsResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String>,
        /// The new revision's number, or 0 if none was created.
        revision: i32,
    }
}

structure! {
    /// Describes cluster operations.
    DescribeOperationsRequest {
        /// One operation, or 0 for all.
        id: i64,
    }
}

structure! {
    /// One broker's progress in an operation.
    OperationStep {
        /// The broker's id.
        broker: i32,
        /// A readable description.
        state: String,
        /// When the broker entered this state.
        since_ms: i64,
    }
}

structure! {
    /// A long-running change to the cluster.
    OperationDescription {
        /// Starts at 1.
        id: i64,
        /// apply, drain or rebalance.
        kind: String,
        /// A revision, a broker or a number of partitions. Null when applying no configuration.
        target: Option<String>,
        /// planned, running, paused, cancelling, rolling back, done, cancelled or failed.
        state: String,
        /// Progress, 0 to 100.
        percent: i8,
        /// What blocks the operation. Null while it makes progress.
        waits_for: Option<String>,
        /// Why it failed.
        reason: Option<String>,
        /// The principal that requested it.
        requester: String,
        created_ms: i64,
        /// When its first step started.
        begun_ms: i64,
        ended_ms: i64,
        /// For operations that proceed broker by broker.
        steps: Vec<OperationStep>,
        /// Partitions that are not reassigned yet, with their target replicas; −1 is a replica not chosen yet. Returned
        /// only when the operation is requested by id, and never for moves within a broker.
        left: Vec<PartitionPlacement>,
    }
}

structure! {
    /// The response to [`DescribeOperationsRequest`].
    DescribeOperationsResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String>,
        /// By ascending id.
        operations: Vec<OperationDescription>,
        /// Brokers that get no new replicas.
        drained: Vec<i32>,
    }
}

structure! {
    /// A partition's target replicas.
    PartitionPlacement {
        topic: String,
        partition: i32,
        /// Broker ids, preferred leader first.
        replicas: Vec<i32>,
    }
}

structure! {
    /// Starts, pauses, resumes or cancels an operation.
    AlterOperationsRequest {
        /// See [`operation_action`].
        action: i8,
        /// The configuration to apply. Empty for other actions.
        configuration: String,
        /// The revision number, broker id or operation id, depending on the action.
        number: i64,
        /// The data directory to drain, which only its broker knows. Null drains the whole broker.
        directory: Option<String>,
        /// Creates the operation as planned. It starts when resumed.
        paused: bool,
        validate_only: bool,
        /// The target assignment of a rebalance.
        plan: Vec<PartitionPlacement>,
        /// How many partitions a rebalance moves concurrently.
        at_once: i32,
        /// Replication throttle of a rebalance or drain, from and to each broker. 0 for no limit.
        bytes_per_second: i64,
    }
}

/// Values of [`AlterOperationsRequest::action`].
pub mod operation_action {
    /// Applies a revision of a configuration.
    pub const APPLY: i8 = 0;
    /// Applies the previously active revision.
    pub const ROLL_BACK: i8 = 1;
    /// Moves all replicas off a broker, or out of one of its directories.
    pub const DRAIN: i8 = 2;
    /// Allows new replicas there again.
    pub const UNDRAIN: i8 = 3;
    /// Starts no further step of an operation.
    pub const PAUSE: i8 = 4;
    /// Continues a paused or planned operation.
    pub const RESUME: i8 = 5;
    /// Cancels an operation and reverts its changes.
    pub const CANCEL: i8 = 6;
    /// Reassigns partitions.
    pub const REBALANCE: i8 = 7;
}

structure! {
    /// The response to [`AlterOperationsRequest`].
    AlterOperationsResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String>,
        /// The operation's id, or 0 if none was needed.
        id: i64,
    }
}

/// Values of [`BackupRequest::action`].
pub mod backup_action {
    /// Lists the files of this broker's snapshot. Without a snapshot id, the snapshot is taken first.
    pub const BEGIN: i8 = 0;
    /// Adds the cluster's metadata to the snapshot, and lists that file. Send it to the broker that ran `CUT`.
    pub const ADD_METADATA: i8 = 1;
    /// Returns a part of a file.
    pub const READ: i8 = 2;
    /// Releases the snapshot.
    pub const END: i8 = 3;
    /// Takes the snapshots of all running brokers as one cut. The receiver sends them the following actions in order.
    pub const CUT: i8 = 4;
    /// Reserves the broker for this backup, and waits for its followers.
    pub const PREPARE: i8 = 5;
    /// Pauses commits.
    pub const PAUSE: i8 = 6;
    /// Takes a snapshot of every data directory.
    pub const SNAPSHOT: i8 = 7;
    /// Resumes commits. Fails if the pause has already ended.
    pub const RESUME: i8 = 8;
}

/// The default of [`BackupRequest::max_pause_ms`].
pub const BACKUP_PAUSE_MS_DEFAULT: i32 = 5_000;
/// The largest [`BackupRequest::max_pause_ms`], which is the default request timeout of Kafka's producers.
pub const BACKUP_PAUSE_MS_MAX: i32 = 30_000;

structure! {
    /// One step of copying a broker's data.
    BackupRequest {
        /// One of [`backup_action`].
        action: i8,
        /// From the response to `CUT` or `BEGIN`.
        snapshot: i64,
        /// For `READ`: a listed file.
        file: String,
        /// For `READ`: the first byte. For `SNAPSHOT`: the metadata index that the broker must apply first.
        position: i64,
        /// For `CUT` and `PAUSE`: after this time, each broker resumes commits by itself.
        max_pause_ms: i32 as 0 = BACKUP_PAUSE_MS_DEFAULT,
    }
}

structure! {
    /// A file of a snapshot.
    BackupFile {
        /// `N/PATH` for a file of the Nth data directory, from 0.
        name: String,
        /// In bytes.
        size: i64,
    }
}

structure! {
    /// The response to [`BackupRequest`].
    BackupResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<String>,
        /// Identifies the snapshot.
        snapshot: i64,
        /// The files that this step added.
        files: Vec<BackupFile>,
        /// For `READ`: at most 1 MiB, and empty at the end of the file.
        data: Bytes,
        /// For `CUT`: the brokers that have a snapshot, sorted.
        brokers: Vec<i32> as 0,
        /// For `CUT`: the partitions, as `topic-index`, of which no snapshot is known to have all committed records.
        incomplete: Vec<String> as 1,
    }
}

structure! {
    /// A command of an AWS front end for the coordinator of the lease tables. `broker/coordinators/leases` defines the encoding.
    LeaseTablesRequest {
        command: Bytes,
    }
}

structure! {
    /// The response to [`LeaseTablesRequest`]. After `REQUEST_TIMED_OUT` the command may have taken effect. After any other
    /// error it has not.
    LeaseTablesResponse {
        throttle_time_ms: i32,
        error_code: i16,
        outcome: Bytes,
    }
}

structure! {
    /// Describes the KCL applications and event source mappings that the client may describe.
    DescribeAwsConsumersRequest {
        /// Null for all.
        name: Option<String>,
    }
}

/// Values of [`AwsConsumer::kind`].
pub mod consumer_kind {
    pub const KCL: &str = "kcl";
    pub const LAMBDA: &str = "lambda";
}

structure! {
    /// A consumer's position in a shard, or in a partition of a plain topic.
    ShardPosition {
        /// Null if no checkpoint identifies the stream.
        topic: Option<String>,
        /// Null for a plain topic.
        shard: Option<String>,
        /// -1 if it is unknown, or if the shard never had records.
        partition: i32,
        /// The KCL worker or the broker that reads it.
        owner: Option<String>,
        /// The next offset to read; -1 if there is none.
        offset: i64,
        /// The end of a closed shard; -1 for an open one.
        end_offset: i64,
        is_finished: bool,
    }
}

structure! {
    /// A KCL application, or an event source mapping.
    AwsConsumer {
        /// The lease table's name, or the mapping's UUID.
        name: String,
        /// One of [`consumer_kind`].
        kind: String,
        /// The leader of the lease tables, or the broker that runs the mapping; -1 if there is none.
        coordinator: i32,
        /// The name of a mapping's function.
        function: Option<String>,
        is_enabled: bool,
        /// Why a mapping's last invocation failed.
        error: Option<String>,
        error_since_ms: i64,
        shards: Vec<ShardPosition>,
    }
}

structure! {
    /// The response to [`DescribeAwsConsumersRequest`].
    DescribeAwsConsumersResponse {
        throttle_time_ms: i32,
        /// After an error, `consumers` has the mappings but not the KCL applications.
        error_code: i16,
        /// The leader of the lease tables, to ask after `NOT_COORDINATOR`; -1 if there is none.
        coordinator: i32,
        consumers: Vec<AwsConsumer>,
    }
}

/// The limit of [`DescribeLagRequest::positions`]. Each can cost a disk read.
pub const MAX_LAG_POSITIONS: usize = 1_000;

structure! {
    /// The next offset that a consumer reads in a partition.
    ConsumerPosition {
        topic: String,
        partition: i32,
        offset: i64,
    }
}

structure! {
    /// Asks a leader what consumers have yet to receive. A partition may occur several times.
    DescribeLagRequest {
        positions: Vec<ConsumerPosition>,
    }
}

structure! {
    /// What follows a [`ConsumerPosition`].
    UnreadRange {
        error_code: i16,
        log_start_offset: i64,
        last_stable_offset: i64,
        high_watermark: i64,
        /// The first offset that is not deleted, a transaction marker or aborted; the high watermark if there is none.
        first_offset: i64,
        /// The largest timestamp of that offset's batch; -1 if there is none.
        timestamp: i64,
    }
}

structure! {
    /// The response to [`DescribeLagRequest`].
    DescribeLagResponse {
        throttle_time_ms: i32,
        error_code: i16,
        /// In the order of the positions.
        ranges: Vec<UnreadRange>,
    }
}
