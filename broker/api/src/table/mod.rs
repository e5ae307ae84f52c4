//! The API table, with one row per API. It is the only source for ApiVersions, dispatch, the authentication and cluster
//! ACL checks, and the request metrics.
//!
//! To add an API, write its handler and add one line to `rows!`: `RequestType => module, first..=last, access, rule,
//! load;`

pub mod api_versions;

use bytes::BytesMut;
use millrace_metadata::error::ErrorCode;
use millrace_net::Pending;
use millrace_security::Operation::{self, *};
use millrace_security::ResourceKind::{self, TransactionalId, *};
use millrace_wire::extensions;
use millrace_wire::extensions::*;
use millrace_wire::messages::*;
use millrace_wire::produce::ProduceRequest;
use millrace_wire::{CodecError, Frame, WireRequest};

use crate::NodeCx;
use crate::handlers::*;
use crate::invoke::{refuse_with, runs_on_controller, start};

const KIB: usize = 1024;

/// Whether an API requires authentication.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Allowed before authentication.
    Open,
    /// Requires an authenticated connection, or a listener without authentication.
    Authenticated,
}

/// The ACLs that an API requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule {
    /// No ACL is required.
    Anyone,
    /// The handler authorizes each resource in the request, using those of these pairs that apply.
    Each(&'static [(Operation, ResourceKind)]),
    /// Dispatch requires this operation on the cluster.
    Cluster(Operation),
}

/// Which quota a request counts against.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quota {
    /// Never throttled.
    Exempt,
    /// Request handler time.
    Request,
    /// Bytes produced.
    Produce,
    /// Bytes fetched.
    Fetch,
    /// Partitions created and deleted.
    Mutation,
}

/// A request's size limit, scheduling and quota.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Load {
    /// Maximum frame size in bytes. `socket.request.max.bytes` also applies.
    pub max_frame: usize,
    /// Whether the request may start while an earlier overlapping request of the same connection is in flight. All
    /// other requests run one at a time per connection, as in Kafka.
    pub overlaps: bool,
    pub quota: Quota,
}

impl Load {
    /// Requests that contain only a few names.
    pub const LIGHT: Self = Self::of(512 * KIB, Quota::Request);
    /// Requests that list many topics or partitions, or carry member metadata.
    pub const LISTS: Self = Self::of(16 * 1024 * KIB, Quota::Request);
    /// Requests that create or delete partitions.
    pub const MUTATION: Self = Self::of(8 * 1024 * KIB, Quota::Mutation);
    /// Limited only by `socket.request.max.bytes`.
    pub const PRODUCE: Self = Self { max_frame: usize::MAX, overlaps: true, quota: Quota::Produce };
    pub const FETCH: Self = Self::of(16 * 1024 * KIB, Quota::Fetch);
    /// Requests that keep a client's session alive and must not be throttled.
    pub const EXEMPT: Self = Self::of(512 * KIB, Quota::Exempt);
    /// Requests between brokers that list many partitions.
    pub const MARKERS: Self = Self::of(16 * 1024 * KIB, Quota::Exempt);

    const fn of(max_frame: usize, quota: Quota) -> Self {
        Self { max_frame, overlaps: false, quota }
    }
}

/// The definition of one API.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    pub key: i16,
    /// The API name in metrics and logs.
    pub name: &'static str,
    /// Lowest version served.
    pub min: i16,
    /// Highest version served.
    pub max: i16,
    /// The lowest and highest version that the codec supports.
    pub codec_versions: (i16, i16),
    pub access: Access,
    pub acls: Rule,
    pub load: Load,
    /// Whether the controller listener serves the API too: its handler takes a [`NodeCx`].
    pub on_controller: bool,
    /// Decodes a body and starts its handler.
    pub start: fn(NodeCx, BytesMut) -> Result<Pending, CodecError>,
    /// Decodes a body and encodes an error response for it.
    pub refuse: fn(&NodeCx, BytesMut, ErrorCode) -> Result<Frame, CodecError>,
}

impl Row {
    pub fn serves(&self, version: i16) -> bool {
        (self.min..=self.max).contains(&version)
    }

    /// The highest version with `unstable.api.versions.enable`, which adds those that Kafka marks as unstable.
    pub fn unstable_max(&self) -> i16 {
        self.max + i16::from(self.key == ApiKey::InitProducerId as i16)
    }

    /// The lowest version that ApiVersions advertises. librdkafka disables compression unless Produce starts at version
    /// 0 (KAFKA-18659).
    pub fn advertised_min(&self) -> i16 {
        if self.key == ApiKey::Produce as i16 { 0 } else { self.min }
    }
}

/// The function `handle` of a row's module, unless the row names another.
macro_rules! handler {
    ($module:ident) => {
        $module::handle
    };
    ($module:ident $function:ident) => {
        $module::$function
    };
}

macro_rules! rows {
    ($($request:ty => $module:ident $(::$function:ident)?, $min:literal..=$max:literal, $access:ident, $rule:expr, $load:ident;)*) => {
        /// All served APIs, by ascending key.
        pub static ROWS: &[Row] = &[$(Row {
            key: <$request as WireRequest>::KEY,
            name: api_name(stringify!($request)),
            min: $min,
            max: $max,
            codec_versions: <$request as WireRequest>::VERSIONS,
            access: Access::$access,
            acls: $rule,
            load: Load::$load,
            on_controller: runs_on_controller(&handler!($module $($function)?)),
            start: |cx, body| start(cx, body, handler!($module $($function)?)),
            refuse: |cx, body, error| refuse_with(cx, body, error, $module::refuse),
        },)*];
    };
}

rows! {
    ProduceRequest => produce, 3..=13, Authenticated, Rule::Each(&[(Write, Topic), (Write, TransactionalId)]), PRODUCE;
    FetchRequest => fetch::stream, 4..=18, Authenticated, Rule::Each(&[(Read, Topic), (ClusterAction, Cluster)]), FETCH;
    ListOffsetsRequest => list_offsets, 1..=11, Authenticated, Rule::Each(&[(Describe, Topic)]), LISTS;
    MetadataRequest => metadata, 0..=13, Authenticated, Rule::Each(&[(Describe, Topic), (Create, Topic), (Create, Cluster)]), LISTS;
    OffsetCommitRequest => offset_commit, 2..=10, Authenticated, Rule::Each(&[(Read, Group), (Read, Topic)]), LISTS;
    OffsetFetchRequest => offset_fetch, 1..=10, Authenticated, Rule::Each(&[(Describe, Group), (Describe, Topic)]), LISTS;
    FindCoordinatorRequest => find_coordinator, 0..=6, Authenticated, Rule::Each(&[(Describe, Group), (Describe, TransactionalId), (ClusterAction, Cluster)]), LISTS;
    JoinGroupRequest => join_group, 0..=9, Authenticated, Rule::Each(&[(Read, Group)]), LISTS;
    HeartbeatRequest => heartbeat, 0..=4, Authenticated, Rule::Each(&[(Read, Group)]), EXEMPT;
    LeaveGroupRequest => leave_group, 0..=5, Authenticated, Rule::Each(&[(Read, Group)]), LISTS;
    SyncGroupRequest => sync_group, 0..=5, Authenticated, Rule::Each(&[(Read, Group)]), LISTS;
    DescribeGroupsRequest => describe_groups, 0..=6, Authenticated, Rule::Each(&[(Describe, Group)]), LISTS;
    ListGroupsRequest => list_groups, 0..=5, Authenticated, Rule::Each(&[(Describe, Group), (Describe, Cluster)]), LIGHT;
    SaslHandshakeRequest => sasl_handshake, 0..=1, Open, Rule::Anyone, EXEMPT;
    ApiVersionsRequest => api_versions, 0..=5, Open, Rule::Anyone, EXEMPT;
    CreateTopicsRequest => create_topics, 2..=7, Authenticated, Rule::Each(&[(Create, Topic), (Create, Cluster)]), MUTATION;
    DeleteTopicsRequest => delete_topics, 1..=6, Authenticated, Rule::Each(&[(Delete, Topic)]), MUTATION;
    DeleteRecordsRequest => delete_records, 0..=2, Authenticated, Rule::Each(&[(Delete, Topic)]), LISTS;
    InitProducerIdRequest => init_producer_id, 0..=5, Authenticated, Rule::Each(&[(IdempotentWrite, Cluster), (Write, Topic), (Write, TransactionalId)]), LIGHT;
    OffsetForLeaderEpochRequest => offset_for_leader_epoch, 2..=4, Authenticated, Rule::Each(&[(Describe, Topic), (ClusterAction, Cluster)]), LISTS;
    AddPartitionsToTxnRequest => add_partitions_to_txn, 0..=5, Authenticated, Rule::Each(&[(Write, TransactionalId), (Write, Topic), (ClusterAction, Cluster)]), LISTS;
    AddOffsetsToTxnRequest => add_offsets_to_txn, 0..=4, Authenticated, Rule::Each(&[(Write, TransactionalId), (Read, Group)]), LIGHT;
    EndTxnRequest => end_txn, 0..=5, Authenticated, Rule::Each(&[(Write, TransactionalId)]), LIGHT;
    WriteTxnMarkersRequest => write_txn_markers, 1..=2, Authenticated, Rule::Each(&[(ClusterAction, Cluster), (Alter, Cluster)]), MARKERS;
    TxnOffsetCommitRequest => txn_offset_commit, 0..=6, Authenticated, Rule::Each(&[(Write, TransactionalId), (Read, Group), (Read, Topic)]), LISTS;
    DescribeAclsRequest => describe_acls, 1..=3, Authenticated, Rule::Cluster(Operation::Describe), LIGHT;
    CreateAclsRequest => create_acls, 1..=3, Authenticated, Rule::Cluster(Operation::Alter), LISTS;
    DeleteAclsRequest => delete_acls, 1..=3, Authenticated, Rule::Cluster(Operation::Alter), LISTS;
    DescribeConfigsRequest => describe_configs, 1..=4, Authenticated, Rule::Each(&[(DescribeConfigs, Topic), (DescribeConfigs, Group), (DescribeConfigs, Cluster)]), LISTS;
    AlterConfigsRequest => alter_configs, 0..=2, Authenticated, Rule::Each(&[(AlterConfigs, Topic), (AlterConfigs, Group), (AlterConfigs, Cluster)]), LISTS;
    AlterReplicaLogDirsRequest => alter_replica_log_dirs, 1..=2, Authenticated, Rule::Cluster(Operation::Alter), LISTS;
    DescribeLogDirsRequest => describe_log_dirs, 1..=5, Authenticated, Rule::Cluster(Operation::Describe), LISTS;
    SaslAuthenticateRequest => sasl_authenticate, 0..=2, Open, Rule::Anyone, EXEMPT;
    CreatePartitionsRequest => create_partitions, 0..=3, Authenticated, Rule::Each(&[(Alter, Topic)]), MUTATION;
    CreateDelegationTokenRequest => create_delegation_token, 1..=3, Authenticated, Rule::Each(&[(CreateTokens, User)]), LIGHT;
    RenewDelegationTokenRequest => renew_delegation_token, 1..=2, Authenticated, Rule::Anyone, LIGHT;
    ExpireDelegationTokenRequest => expire_delegation_token, 1..=2, Authenticated, Rule::Anyone, LIGHT;
    DescribeDelegationTokenRequest => describe_delegation_token, 1..=3, Authenticated, Rule::Each(&[(DescribeTokens, User), (Describe, DelegationToken)]), LIGHT;
    DeleteGroupsRequest => delete_groups, 0..=3, Authenticated, Rule::Each(&[(Delete, Group)]), LISTS;
    ElectLeadersRequest => elect_leaders, 0..=2, Authenticated, Rule::Cluster(Operation::Alter), LISTS;
    IncrementalAlterConfigsRequest => incremental_alter_configs, 0..=1, Authenticated, Rule::Each(&[(AlterConfigs, Topic), (AlterConfigs, Group), (AlterConfigs, Cluster)]), LISTS;
    AlterPartitionReassignmentsRequest => alter_partition_reassignments, 0..=1, Authenticated, Rule::Cluster(Operation::Alter), LISTS;
    ListPartitionReassignmentsRequest => list_partition_reassignments, 0..=0, Authenticated, Rule::Cluster(Operation::Describe), LISTS;
    OffsetDeleteRequest => offset_delete, 0..=0, Authenticated, Rule::Each(&[(Delete, Group), (Read, Topic)]), LISTS;
    DescribeClientQuotasRequest => describe_client_quotas, 0..=1, Authenticated, Rule::Cluster(Operation::DescribeConfigs), LIGHT;
    AlterClientQuotasRequest => alter_client_quotas, 0..=1, Authenticated, Rule::Cluster(Operation::AlterConfigs), LISTS;
    DescribeUserScramCredentialsRequest => describe_user_scram_credentials, 0..=0, Authenticated, Rule::Cluster(Operation::Describe), LISTS;
    AlterUserScramCredentialsRequest => alter_user_scram_credentials, 0..=0, Authenticated, Rule::Cluster(Operation::Alter), LISTS;
    DescribeQuorumRequest => describe_quorum, 0..=2, Authenticated, Rule::Cluster(Operation::Describe), LIGHT;
    UpdateFeaturesRequest => update_features, 0..=2, Authenticated, Rule::Cluster(Operation::Alter), LIGHT;
    DescribeClusterRequest => describe_cluster, 0..=2, Authenticated, Rule::Anyone, LIGHT;
    DescribeProducersRequest => describe_producers, 0..=0, Authenticated, Rule::Each(&[(Read, Topic)]), LISTS;
    UnregisterBrokerRequest => unregister_broker, 0..=0, Authenticated, Rule::Cluster(Operation::Alter), LIGHT;
    DescribeTransactionsRequest => describe_transactions, 0..=0, Authenticated, Rule::Each(&[(Describe, TransactionalId)]), LISTS;
    ListTransactionsRequest => list_transactions, 0..=2, Authenticated, Rule::Each(&[(Describe, TransactionalId)]), LIGHT;
    ConsumerGroupHeartbeatRequest => consumer_group_heartbeat, 0..=1, Authenticated, Rule::Each(&[(Read, Group), (Describe, Topic)]), LISTS;
    ConsumerGroupDescribeRequest => consumer_group_describe, 0..=1, Authenticated, Rule::Each(&[(Describe, Group), (Describe, Topic)]), LISTS;
    GetTelemetrySubscriptionsRequest => get_telemetry_subscriptions, 0..=0, Authenticated, Rule::Anyone, LIGHT;
    PushTelemetryRequest => push_telemetry, 0..=0, Authenticated, Rule::Anyone, LISTS;
    ListConfigResourcesRequest => list_config_resources, 0..=1, Authenticated, Rule::Cluster(Operation::DescribeConfigs), LIGHT;
    DescribeTopicPartitionsRequest => describe_topic_partitions, 0..=0, Authenticated, Rule::Each(&[(Describe, Topic)]), LISTS;
    ShareGroupHeartbeatRequest => share_group_heartbeat, 1..=1, Authenticated, Rule::Each(&[(Read, Group), (Describe, Topic)]), LISTS;
    ShareGroupDescribeRequest => share_group_describe, 1..=1, Authenticated, Rule::Each(&[(Describe, Group), (Describe, Topic)]), LISTS;
    ShareFetchRequest => share_fetch, 1..=2, Authenticated, Rule::Each(&[(Read, Group), (Read, Topic)]), FETCH;
    ShareAcknowledgeRequest => share_acknowledge, 1..=2, Authenticated, Rule::Each(&[(Read, Group), (Read, Topic)]), LISTS;
    AddRaftVoterRequest => add_raft_voter, 0..=1, Authenticated, Rule::Cluster(Operation::Alter), LIGHT;
    RemoveRaftVoterRequest => remove_raft_voter, 0..=0, Authenticated, Rule::Cluster(Operation::Alter), LIGHT;
    InitializeShareGroupStateRequest => initialize_share_group_state, 0..=0, Authenticated, Rule::Cluster(Operation::ClusterAction), MARKERS;
    ReadShareGroupStateRequest => read_share_group_state, 0..=0, Authenticated, Rule::Cluster(Operation::ClusterAction), MARKERS;
    WriteShareGroupStateRequest => write_share_group_state, 0..=1, Authenticated, Rule::Cluster(Operation::ClusterAction), MARKERS;
    DeleteShareGroupStateRequest => delete_share_group_state, 0..=0, Authenticated, Rule::Cluster(Operation::ClusterAction), MARKERS;
    ReadShareGroupStateSummaryRequest => read_share_group_state_summary, 0..=1, Authenticated, Rule::Cluster(Operation::ClusterAction), MARKERS;
    StreamsGroupHeartbeatRequest => streams_group_heartbeat, 0..=1, Authenticated, Rule::Each(&[(Read, Group), (Describe, Topic)]), LISTS;
    StreamsGroupDescribeRequest => streams_group_describe, 0..=1, Authenticated, Rule::Each(&[(Describe, Group), (Describe, Topic)]), LISTS;
    DescribeShareGroupOffsetsRequest => describe_share_group_offsets, 0..=1, Authenticated, Rule::Each(&[(Describe, Group), (Describe, Topic)]), LISTS;
    AlterShareGroupOffsetsRequest => alter_share_group_offsets, 0..=0, Authenticated, Rule::Each(&[(Read, Group), (Read, Topic)]), LISTS;
    DeleteShareGroupOffsetsRequest => delete_share_group_offsets, 0..=0, Authenticated, Rule::Each(&[(Delete, Group), (Read, Topic)]), LISTS;
    StreamsGroupTopologyDescriptionUpdateRequest => streams_group_topology_description_update, 0..=0, Authenticated, Rule::Each(&[(Read, Group)]), LISTS;
    UnregisterControllerRequest => unregister_controller, 0..=0, Authenticated, Rule::Cluster(Operation::Alter), LIGHT;
    DescribeConfigurationsRequest => describe_configurations, 0..=0, Authenticated, Rule::Cluster(Operation::DescribeConfigs), LIGHT;
    AlterConfigurationsRequest => alter_configurations, 0..=0, Authenticated, Rule::Cluster(Operation::AlterConfigs), LIGHT;
    DescribeOperationsRequest => describe_operations, 0..=0, Authenticated, Rule::Cluster(Operation::Describe), LIGHT;
    AlterOperationsRequest => alter_operations, 0..=0, Authenticated, Rule::Cluster(Operation::Alter), LIGHT;
    BackupRequest => backup, 0..=0, Authenticated, Rule::Cluster(Operation::ClusterAction), LIGHT;
    LeaseTablesRequest => lease_tables, 0..=0, Authenticated, Rule::Cluster(Operation::ClusterAction), MARKERS;
    DescribeAwsConsumersRequest => describe_aws_consumers, 0..=0, Authenticated, Rule::Each(&[(Describe, Group), (Describe, Cluster), (Describe, Topic)]), LIGHT;
    DescribeLagRequest => describe_lag, 0..=0, Authenticated, Rule::Each(&[(Describe, Topic)]), LIGHT;
    DescribeTieringRequest => describe_tiering, 0..=0, Authenticated, Rule::Each(&[(Describe, Topic), (Describe, Cluster), (DescribeConfigs, Cluster)]), LIGHT;
    TieringCutRequest => tiering_cut, 0..=0, Authenticated, Rule::Cluster(Operation::ClusterAction), LIGHT;
    DescribeLinksRequest => describe_links, 0..=0, Authenticated, Rule::Cluster(Operation::Describe), LIGHT;
    AlterLinksRequest => alter_links, 0..=0, Authenticated, Rule::Cluster(Operation::Alter), LISTS;
    CheckLinkRequest => check_link, 0..=0, Authenticated, Rule::Cluster(Operation::Alter), LISTS;
    ReadLinkRequest => read_link, 0..=0, Authenticated, Rule::Each(&[(Alter, Cluster), (Read, Topic)]), LIGHT;
    TakeOverBucketRequest => take_over_bucket, 0..=0, Authenticated, Rule::Cluster(Operation::Alter), LIGHT;
    DescribeRestoreRequest => describe_restore, 0..=0, Authenticated, Rule::Each(&[(Describe, Topic)]), LIGHT;
    CompareLinkRequest => compare_link, 0..=0, Authenticated, Rule::Cluster(Operation::Describe), LIGHT;
}

/// Strips the `Request` suffix.
const fn api_name(request: &'static str) -> &'static str {
    request.split_at(request.len() - "Request".len()).0
}

/// The rows, indexed by [`extensions::slot`].
static INDEX: [Option<&'static Row>; extensions::SLOTS] = index();

const fn index() -> [Option<&'static Row>; extensions::SLOTS] {
    let mut index = [None; extensions::SLOTS];
    let mut i = 0;
    while i < ROWS.len() {
        if let Some(slot) = extensions::slot(ROWS[i].key) {
            index[slot] = Some(&ROWS[i]);
        }
        i += 1;
    }
    index
}

/// The row of an API, or `None` if it is not served.
pub fn row(api_key: i16) -> Option<&'static Row> {
    INDEX[extensions::slot(api_key)?]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_ascend_and_are_found() {
        assert!(ROWS.windows(2).all(|pair| pair[0].key < pair[1].key));
        for r in ROWS {
            assert_eq!(row(r.key).unwrap().name, r.name);
        }
        assert!(row(-1).is_none());
        assert!(row(i16::MAX).is_none());
    }

    /// Without a schema in the decode guard, every request of the API would be rejected.
    #[test]
    fn every_request_can_be_checked_before_it_is_decoded() {
        for r in ROWS {
            let own_decoder = r.key == ApiKey::Produce as i16;
            assert!(own_decoder || millrace_wire::validate::knows(r.key), "{}", r.name);
        }
    }

    #[test]
    fn served_versions_are_supported_by_the_codec() {
        for r in ROWS {
            let (min, max) = r.codec_versions;
            assert!(min <= r.min && r.min <= r.max && r.max <= max, "{}", r.name);
        }
    }
}
