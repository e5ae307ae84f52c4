//! Sets `throttle_time_ms` in responses: the time for which the connection is muted (KIP-219).

use millrace_wire::extensions::*;
use millrace_wire::fetch::StreamedFetchResponse;
use millrace_wire::messages::*;

#[diagnostic::on_unimplemented(message = "add {Self} to one of the lists in broker/api/src/throttle_time.rs")]
pub trait SetThrottleTime {
    /// Versions without the field do not encode it.
    fn set_throttle_time(&mut self, ms: i32);
}

impl SetThrottleTime for StreamedFetchResponse {
    fn set_throttle_time(&mut self, ms: i32) {
        self.response.throttle_ms = ms;
    }
}

impl SetThrottleTime for millrace_wire::Vectored<ShareFetchResponse> {
    fn set_throttle_time(&mut self, ms: i32) {
        self.0.throttle_time_ms = ms;
    }
}

macro_rules! with_throttle_time {
    ($($response:ident),* $(,)?) => {
        $(impl SetThrottleTime for $response {
            fn set_throttle_time(&mut self, ms: i32) {
                self.throttle_time_ms = ms;
            }
        })*
    };
}

with_throttle_time!(
    AddOffsetsToTxnResponse,
    AddPartitionsToTxnResponse,
    AddRaftVoterResponse,
    AlterClientQuotasResponse,
    AlterConfigsResponse,
    AlterConfigurationsResponse,
    AlterOperationsResponse,
    AlterPartitionReassignmentsResponse,
    AlterReplicaLogDirsResponse,
    AlterShareGroupOffsetsResponse,
    AlterUserScramCredentialsResponse,
    BackupResponse,
    ApiVersionsResponse,
    CreateAclsResponse,
    CreateDelegationTokenResponse,
    CreatePartitionsResponse,
    CreateTopicsResponse,
    DeleteAclsResponse,
    DeleteGroupsResponse,
    DeleteRecordsResponse,
    DeleteShareGroupOffsetsResponse,
    DeleteTopicsResponse,
    DescribeAclsResponse,
    DescribeAwsConsumersResponse,
    DescribeLagResponse,
    DescribeTieringResponse,
    DescribeClientQuotasResponse,
    DescribeClusterResponse,
    DescribeConfigsResponse,
    DescribeConfigurationsResponse,
    DescribeDelegationTokenResponse,
    DescribeGroupsResponse,
    DescribeOperationsResponse,
    DescribeLogDirsResponse,
    DescribeProducersResponse,
    DescribeRestoreResponse,
    DescribeShareGroupOffsetsResponse,
    DescribeTopicPartitionsResponse,
    ConsumerGroupDescribeResponse,
    ConsumerGroupHeartbeatResponse,
    DescribeTransactionsResponse,
    DescribeUserScramCredentialsResponse,
    ElectLeadersResponse,
    EndTxnResponse,
    ExpireDelegationTokenResponse,
    FindCoordinatorResponse,
    GetTelemetrySubscriptionsResponse,
    HeartbeatResponse,
    IncrementalAlterConfigsResponse,
    InitProducerIdResponse,
    JoinGroupResponse,
    LeaseTablesResponse,
    LeaveGroupResponse,
    ListConfigResourcesResponse,
    ListGroupsResponse,
    ListOffsetsResponse,
    ListPartitionReassignmentsResponse,
    ListTransactionsResponse,
    MetadataResponse,
    OffsetCommitResponse,
    OffsetDeleteResponse,
    OffsetFetchResponse,
    OffsetForLeaderEpochResponse,
    ProduceResponse,
    PushTelemetryResponse,
    RemoveRaftVoterResponse,
    RenewDelegationTokenResponse,
    ShareAcknowledgeResponse,
    ShareGroupDescribeResponse,
    ShareGroupHeartbeatResponse,
    StreamsGroupDescribeResponse,
    StreamsGroupHeartbeatResponse,
    StreamsGroupTopologyDescriptionUpdateResponse,
    SyncGroupResponse,
    TieringCutResponse,
    DescribeLinksResponse,
    AlterLinksResponse,
    CheckLinkResponse,
    ReadLinkResponse,
    CompareLinkResponse,
    TakeOverBucketResponse,
    TxnOffsetCommitResponse,
    UnregisterBrokerResponse,
    UnregisterControllerResponse,
    UpdateFeaturesResponse,
);

/// Responses that have the field in no version, or that precede authentication.
macro_rules! without_throttle_time {
    ($($response:ident),* $(,)?) => {
        $(impl SetThrottleTime for $response {
            fn set_throttle_time(&mut self, _ms: i32) {}
        })*
    };
}

without_throttle_time!(
    DeleteShareGroupStateResponse,
    InitializeShareGroupStateResponse,
    ReadShareGroupStateResponse,
    ReadShareGroupStateSummaryResponse,
    WriteShareGroupStateResponse,
    DescribeQuorumResponse,
    SaslAuthenticateResponse,
    SaslHandshakeResponse,
    WriteTxnMarkersResponse
);
