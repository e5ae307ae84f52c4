//! Where answers tell how long the connection is not read (`throttle_time_ms`, KIP-219).

use millrace_wire::fetch::FetchResponse;
use millrace_wire::kp::messages::*;
use millrace_wire::own::*;

/// An answer that can tell it.
#[diagnostic::on_unimplemented(message = "add {Self} to one of the lists in api/throttled.rs")]
pub trait Throttled {
    /// Says that nothing is read for so many ms. Versions without the field leave it out.
    fn throttle(&mut self, ms: i32);
}

impl Throttled for FetchResponse {
    fn throttle(&mut self, ms: i32) {
        self.throttle_ms = ms;
    }
}

macro_rules! throttled {
    ($($response:ident),* $(,)?) => {
        $(impl Throttled for $response {
            fn throttle(&mut self, ms: i32) {
                self.throttle_time_ms = ms;
            }
        })*
    };
}

throttled!(
    AddRaftVoterResponse,
    AlterClientQuotasResponse,
    AlterConfigsResponse,
    AlterConfigurationsResponse,
    AlterOperationsResponse,
    AlterPartitionReassignmentsResponse,
    AlterReplicaLogDirsResponse,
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
    DeleteTopicsResponse,
    DescribeAclsResponse,
    DescribeClientQuotasResponse,
    DescribeClusterResponse,
    DescribeConfigsResponse,
    DescribeConfigurationsResponse,
    DescribeDelegationTokenResponse,
    DescribeGroupsResponse,
    DescribeOperationsResponse,
    DescribeLogDirsResponse,
    DescribeProducersResponse,
    DescribeTopicPartitionsResponse,
    DescribeUserScramCredentialsResponse,
    ElectLeadersResponse,
    ExpireDelegationTokenResponse,
    FindCoordinatorResponse,
    HeartbeatResponse,
    IncrementalAlterConfigsResponse,
    InitProducerIdResponse,
    JoinGroupResponse,
    LeaveGroupResponse,
    ListConfigResourcesResponse,
    ListGroupsResponse,
    ListOffsetsResponse,
    ListPartitionReassignmentsResponse,
    MetadataResponse,
    OffsetCommitResponse,
    OffsetDeleteResponse,
    OffsetFetchResponse,
    OffsetForLeaderEpochResponse,
    ProduceResponse,
    RemoveRaftVoterResponse,
    RenewDelegationTokenResponse,
    SyncGroupResponse,
    UnregisterBrokerResponse,
    UpdateFeaturesResponse,
);

/// Answers that have no such field in any version, or come before there is anybody to hold back.
macro_rules! silent {
    ($($response:ident),* $(,)?) => {
        $(impl Throttled for $response {
            fn throttle(&mut self, _ms: i32) {}
        })*
    };
}

silent!(DescribeQuorumResponse, SaslAuthenticateResponse, SaslHandshakeResponse);
