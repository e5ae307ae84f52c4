//! Every error response encodes in every served version: it sets no field that the version lacks.

use millrace_metadata::error::ErrorCode;
use millrace_wire::extensions::*;
use millrace_wire::messages::*;
use millrace_wire::produce::{ProducePartition, ProduceRequest, ProduceTopic};
use millrace_wire::{WireRequest, WireResponse};

use super::*;
use crate::convert::topic_name;
use crate::table;

fn check<R: WireRequest, S: WireResponse>(request: &R, refuse: impl Fn(&R, i16, ErrorCode) -> S) {
    let row = table::row(R::KEY).unwrap();
    for version in row.min..=row.max {
        let frame = refuse(request, version, ErrorCode::ClusterAuthorizationFailed).encode_frame(R::KEY, version, 7);
        assert!(frame.is_ok(), "{} v{version}: {}", row.name, frame.unwrap_err());
    }
}

macro_rules! with {
    ($value:expr, $($field:ident = $to:expr),* $(,)?) => {{
        let mut value = $value;
        $(value.$field = $to;)*
        value
    }};
}

#[test]
fn data_api_errors_encode() {
    let records = Some(bytes::BytesMut::from(&b"x"[..]));
    let topic = ProduceTopic {
        name: "t".to_owned(),
        topic_id: [0; 16],
        partitions: vec![ProducePartition { index: 3, records }],
    };
    let request = ProduceRequest { transactional_id: None, acks: 1, timeout_ms: 1, topics: vec![topic] };
    check(&request, produce::refuse);

    let partition = with!(fetch_request::FetchPartition::default(), partition = 3);
    let topic = with!(fetch_request::FetchTopic::default(), topic = topic_name("t"), partitions = vec![partition]);
    check(&with!(FetchRequest::default(), topics = vec![topic]), fetch::refuse);

    let partition = list_offsets_request::ListOffsetsPartition { partition_index: 3, ..Default::default() };
    let topic = list_offsets_request::ListOffsetsTopic { name: "t".to_owned(), partitions: vec![partition] };
    check(&ListOffsetsRequest { topics: vec![topic], ..Default::default() }, list_offsets::refuse);

    let topic = with!(
        delete_records_request::DeleteRecordsTopic::default(),
        name = topic_name("t"),
        partitions = vec![Default::default()],
    );
    check(&with!(DeleteRecordsRequest::default(), topics = vec![topic]), delete_records::refuse);

    let topic = with!(
        offset_for_leader_epoch_request::OffsetForLeaderTopic::default(),
        topic = topic_name("t"),
        partitions = vec![Default::default()],
    );
    check(&with!(OffsetForLeaderEpochRequest::default(), topics = vec![topic]), offset_for_leader_epoch::refuse);

    check(&InitProducerIdRequest::default(), init_producer_id::refuse);
    let topic = with!(
        describe_producers_request::TopicRequest::default(),
        name = topic_name("t"),
        partition_indexes = vec![3],
    );
    check(&with!(DescribeProducersRequest::default(), topics = vec![topic]), describe_producers::refuse);
}

#[test]
fn topic_api_errors_encode() {
    let topic = with!(metadata_request::MetadataRequestTopic::default(), name = Some(topic_name("t")));
    check(&with!(MetadataRequest::default(), topics = Some(vec![topic])), metadata::refuse);
    let topic = with!(create_topics_request::CreatableTopic::default(), name = topic_name("t"));
    check(&with!(CreateTopicsRequest::default(), topics = vec![topic]), create_topics::refuse);
    let topic = with!(delete_topics_request::DeleteTopicState::default(), name = Some(topic_name("t")));
    let request = with!(DeleteTopicsRequest::default(), topics = vec![topic], topic_names = vec![topic_name("t")]);
    check(&request, delete_topics::refuse);
    let topic = with!(create_partitions_request::CreatePartitionsTopic::default(), name = topic_name("t"));
    check(&with!(CreatePartitionsRequest::default(), topics = vec![topic]), create_partitions::refuse);
    let topic = with!(describe_topic_partitions_request::TopicRequest::default(), name = topic_name("t"));
    let request = with!(DescribeTopicPartitionsRequest::default(), topics = vec![topic]);
    check(&request, describe_topic_partitions::refuse);
}

#[test]
fn cluster_api_errors_encode() {
    check(&DescribeClusterRequest::default(), describe_cluster::refuse);
    check(&DescribeQuorumRequest::default(), describe_quorum::refuse);
    check(&AddRaftVoterRequest::default(), add_raft_voter::refuse);
    check(&RemoveRaftVoterRequest::default(), remove_raft_voter::refuse);
    check(&UnregisterBrokerRequest::default(), unregister_broker::refuse);
    check(&UnregisterControllerRequest::default(), unregister_controller::refuse);
    check(&StreamsGroupTopologyDescriptionUpdateRequest::default(), streams_group_topology_description_update::refuse);
    check(&DescribeAclsRequest::default(), describe_acls::refuse);
    let creations = vec![Default::default()];
    check(&with!(CreateAclsRequest::default(), creations = creations), create_acls::refuse);
    let entries = vec![Default::default()];
    check(&with!(AlterClientQuotasRequest::default(), entries = entries), alter_client_quotas::refuse);
    let filters = vec![Default::default()];
    check(&with!(DeleteAclsRequest::default(), filters = filters), delete_acls::refuse);
    check(&DescribeLogDirsRequest::default(), describe_log_dirs::refuse);
    let topic = with!(
        alter_replica_log_dirs_request::AlterReplicaLogDirTopic::default(),
        name = topic_name("t"),
        partitions = vec![3],
    );
    let dir = with!(alter_replica_log_dirs_request::AlterReplicaLogDir::default(), topics = vec![topic]);
    check(&with!(AlterReplicaLogDirsRequest::default(), dirs = vec![dir]), alter_replica_log_dirs::refuse);
    let topic =
        with!(elect_leaders_request::TopicPartitions::default(), topic = topic_name("t"), partitions = vec![3],);
    let request = with!(ElectLeadersRequest::default(), topic_partitions = Some(vec![topic]));
    check(&request, elect_leaders::refuse);
    let topic = with!(
        alter_partition_reassignments_request::ReassignableTopic::default(),
        name = topic_name("t"),
        partitions = vec![Default::default()],
    );
    let request = with!(AlterPartitionReassignmentsRequest::default(), topics = vec![topic]);
    check(&request, alter_partition_reassignments::refuse);
    let topic = with!(
        list_partition_reassignments_request::ListPartitionReassignmentsTopics::default(),
        name = topic_name("t"),
        partition_indexes = vec![3],
    );
    let request = with!(ListPartitionReassignmentsRequest::default(), topics = Some(vec![topic]));
    check(&request, list_partition_reassignments::refuse);
}

#[test]
fn extension_api_errors_encode() {
    check(&DescribeConfigurationsRequest::default(), describe_configurations::refuse);
    check(&AlterConfigurationsRequest::default(), alter_configurations::refuse);
    check(&DescribeOperationsRequest::default(), describe_operations::refuse);
    check(&AlterOperationsRequest::default(), alter_operations::refuse);
    check(&BackupRequest::default(), backup::refuse);
    check(&TieringCutRequest::default(), tiering_cut::refuse);
    check(&TakeOverBucketRequest::default(), take_over_bucket::refuse);
    check(&DescribeLinksRequest::default(), describe_links::refuse);
    check(&AlterLinksRequest::default(), alter_links::refuse);
    check(&CheckLinkRequest::default(), check_link::refuse);
    check(&CompareLinkRequest::default(), compare_link::refuse);
    check(&ReadLinkRequest::default(), read_link::refuse);
    check(&LeaseTablesRequest::default(), lease_tables::refuse);
    check(&DescribeAwsConsumersRequest::default(), describe_aws_consumers::refuse);
    check(&DescribeLagRequest::default(), describe_lag::refuse);
    check(&DescribeTieringRequest::default(), describe_tiering::refuse);
    check(&DescribeRestoreRequest::default(), describe_restore::refuse);
}

#[test]
fn authentication_api_errors_encode() {
    check(&SaslHandshakeRequest::default(), sasl_handshake::refuse);
    check(&SaslAuthenticateRequest::default(), sasl_authenticate::refuse);
    check(&DescribeUserScramCredentialsRequest::default(), describe_user_scram_credentials::refuse);
    check(&CreateDelegationTokenRequest::default(), create_delegation_token::refuse);
    check(&RenewDelegationTokenRequest::default(), renew_delegation_token::refuse);
    check(&ExpireDelegationTokenRequest::default(), expire_delegation_token::refuse);
    check(&DescribeDelegationTokenRequest::default(), describe_delegation_token::refuse);
    let request = with!(AlterUserScramCredentialsRequest::default(), deletions = vec![Default::default()]);
    check(&request, alter_user_scram_credentials::refuse);
}

#[test]
fn transaction_api_errors_encode() {
    let topic = with!(add_partitions_to_txn_request::AddPartitionsToTxnTopic::default(), partitions = vec![3]);
    check(
        &with!(AddPartitionsToTxnRequest::default(), v3_and_below_topics = vec![topic]),
        add_partitions_to_txn::refuse,
    );
    check(&AddOffsetsToTxnRequest::default(), add_offsets_to_txn::refuse);
    check(&EndTxnRequest::default(), end_txn::refuse);
    check(&WriteTxnMarkersRequest { markers: vec![Default::default()] }, write_txn_markers::refuse);
    let request = TxnOffsetCommitRequest { topics: vec![Default::default()], ..Default::default() };
    check(&request, txn_offset_commit::refuse);
    let request = with!(DescribeTransactionsRequest::default(), transactional_ids = vec![Default::default()]);
    check(&request, describe_transactions::refuse);
    check(&ConsumerGroupHeartbeatRequest::default(), consumer_group_heartbeat::refuse);
    let request = with!(ConsumerGroupDescribeRequest::default(), group_ids = vec![Default::default()]);
    check(&request, consumer_group_describe::refuse);
    check(&ListTransactionsRequest::default(), list_transactions::refuse);
}

#[test]
fn share_api_errors_encode() {
    check(&ShareGroupHeartbeatRequest::default(), share_group_heartbeat::refuse);
    check(
        &ShareGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() },
        share_group_describe::refuse,
    );
    check(&ShareFetchRequest::default(), share_fetch::refuse);
    check(&ShareAcknowledgeRequest::default(), share_acknowledge::refuse);
    check(&DescribeShareGroupOffsetsRequest { groups: vec![Default::default()] }, describe_share_group_offsets::refuse);
    check(&AlterShareGroupOffsetsRequest::default(), alter_share_group_offsets::refuse);
    check(&DeleteShareGroupOffsetsRequest::default(), delete_share_group_offsets::refuse);
}
