//! The permissions that each API requires, as in `KafkaApis.scala`, `ControllerApis.scala` and `AclApis.scala`. An
//! authorized request may fail for other reasons: the requests are chosen to change nothing.

use std::fmt::Debug;
use std::future::Future;
use std::pin::Pin;

use millrace_metadata::acl::{CLUSTER_NAME, Operation, ResourceKind};
use millrace_metadata::error::ErrorCode;
use millrace_wire::extensions::*;
use millrace_wire::kp::messages::*;
use millrace_wire::kp::protocol::{Request, StrBytes};
use millrace_wire::messages::{self, streams_group_heartbeat_request as streams};
use uuid::Uuid;

use super::Client;

/// An operation on a resource.
#[derive(Debug, Clone, Copy)]
pub struct Grant(pub Operation, pub ResourceKind, pub &'static str);

/// How a response shows that authorization failed.
#[derive(Debug, Clone, Copy)]
pub enum Denial {
    Code(ErrorCode),
    /// The response omits this name.
    Omitted(&'static str),
}

type ResponseFuture = Pin<Box<dyn Future<Output = String> + Send>>;

/// A request and the permissions it requires.
pub struct Case {
    pub key: i16,
    /// All of these are required.
    pub needs: Vec<Grant>,
    /// Alternatives that also grant access.
    pub alternatives: Vec<Grant>,
    /// `None` if the API needs no permission.
    pub denial: Option<Denial>,
    pub call: Box<dyn Fn(Client) -> ResponseFuture + Send + Sync>,
}

impl Case {
    pub fn or(mut self, grant: Grant) -> Self {
        self.alternatives.push(grant);
        self
    }
}

pub const TOPIC: &str = "orders";
/// A topic that the authorized request deletes.
const DOOMED: &str = "doomed";
/// A topic that does not exist.
const ABSENT: &str = "absent";
const GROUP: &str = "readers";
/// A consumer group whose member owns [`TOPIC`].
const CONSUMERS: &str = "consumers";
/// A streams group that reads [`TOPIC`].
const APPLICATION: &str = "application";
const TRANSACTION: &str = "checkout";

pub fn case<R: Request<Response: Debug> + Clone + Send + Sync + 'static>(
    version: i16,
    request: R,
    needs: &[Grant],
    denial: Denial,
) -> Case {
    Case { denial: Some(denial), ..open(version, request, needs) }
}

fn open<R: Request<Response: Debug> + Clone + Send + Sync + 'static>(
    version: i16,
    request: R,
    needs: &[Grant],
) -> Case {
    let call = move |client: Client| -> ResponseFuture {
        let request = request.clone();
        Box::pin(async move { client.call(version, &request).await })
    };
    Case { key: R::KEY, needs: needs.to_vec(), alternatives: Vec::new(), denial: None, call: Box::new(call) }
}

fn text(text: &'static str) -> StrBytes {
    StrBytes::from_static_str(text)
}

fn named(name: &'static str) -> TopicName {
    TopicName(text(name))
}

fn group() -> GroupId {
    GroupId(text(GROUP))
}

pub fn topic(operation: Operation) -> Grant {
    Grant(operation, ResourceKind::Topic, TOPIC)
}

fn on_group(operation: Operation) -> Grant {
    Grant(operation, ResourceKind::Group, GROUP)
}

pub fn cluster(operation: Operation) -> Grant {
    Grant(operation, ResourceKind::Cluster, CLUSTER_NAME)
}

const TOPIC_DENIED: Denial = Denial::Code(ErrorCode::TopicAuthorizationFailed);
pub const GROUP_DENIED: Denial = Denial::Code(ErrorCode::GroupAuthorizationFailed);
pub const CLUSTER_DENIED: Denial = Denial::Code(ErrorCode::ClusterAuthorizationFailed);

/// Creates the topics, group and token that the cases use. Returns false until the group coordinator is available.
pub async fn prepare(root: &Client) -> bool {
    let new = |name| {
        let topic = create_topics_request::CreatableTopic::default().with_name(named(name));
        topic.with_num_partitions(1).with_replication_factor(1)
    };
    let topics = vec![new(TOPIC), new(DOOMED)];
    root.call(4, &CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(10_000)).await;
    root.call(4, &FindCoordinatorRequest::default().with_coordinator_keys(vec![text(GROUP)])).await;
    let committed = root.call(8, &commit()).await;
    root.call(4, &find_transaction()).await;
    let initialized = root.call(4, &init_transaction()).await;
    let join =
        ConsumerGroupHeartbeatRequest::default().with_group_id(GroupId(text(CONSUMERS))).with_member_id(text("m"));
    let join = join.with_subscribed_topic_names(Some(vec![named(TOPIC)])).with_topic_partitions(Some(Vec::new()));
    let joined = root.call(1, &join.with_rebalance_timeout_ms(10_000)).await;
    let streaming = root.call(0, &join_application()).await;
    let done = super::errors(&(committed + &initialized + &joined + &streaming)) == [0].into();
    if done {
        root.call(3, &CreateDelegationTokenRequest::default()).await;
    }
    done
}

fn transaction() -> TransactionalId {
    TransactionalId(text(TRANSACTION))
}

fn find_transaction() -> FindCoordinatorRequest {
    FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(vec![text(TRANSACTION)])
}

fn init_transaction() -> InitProducerIdRequest {
    InitProducerIdRequest::default().with_transactional_id(Some(transaction())).with_transaction_timeout_ms(1_000)
}

fn transaction_cases() -> Vec<Case> {
    use Operation::*;
    const DENIED: Denial = Denial::Code(ErrorCode::TransactionalIdAuthorizationFailed);
    let [write, describe] =
        [Write, Describe].map(|operation| Grant(operation, ResourceKind::TransactionalId, TRANSACTION));
    // No transaction has this producer, so nothing changes.
    let unknown = ProducerId(1 << 40);
    let mut batch = millrace_records::BatchBuilder::new().producer(unknown.0, 0, 0).transactional();
    batch.append(0, None, None);
    let data = produce_request::PartitionProduceData::default().with_records(Some(batch.finish().freeze()));
    let data = produce_request::TopicProduceData::default().with_name(named(TOPIC)).with_partition_data(vec![data]);
    let produce =
        ProduceRequest::default().with_acks(1).with_transactional_id(Some(transaction())).with_topic_data(vec![data]);
    let data = add_partitions_to_txn_request::AddPartitionsToTxnTopic::default().with_name(named(TOPIC));
    let add = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(transaction())
        .with_v3_and_below_producer_id(unknown)
        .with_v3_and_below_topics(vec![data.with_partitions(vec![0])]);
    let add_offsets = AddOffsetsToTxnRequest::default().with_transactional_id(transaction()).with_group_id(group());
    let data = txn_offset_commit_request::TxnOffsetCommitRequestTopic::default().with_name(named(TOPIC));
    let offsets = TxnOffsetCommitRequest::default().with_transactional_id(transaction()).with_group_id(group());
    let offsets = offsets.with_producer_id(unknown).with_topics(vec![data.with_partitions(vec![Default::default()])]);
    let data = write_txn_markers_request::WritableTxnMarkerTopic::default().with_name(named(ABSENT));
    let marker =
        write_txn_markers_request::WritableTxnMarker::default().with_topics(vec![data.with_partition_indexes(vec![0])]);
    let markers = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
    vec![
        case(4, find_transaction(), &[describe], DENIED),
        case(4, init_transaction(), &[write], DENIED),
        case(9, produce, &[write, topic(Write)], DENIED),
        case(3, add, &[write, topic(Write)], DENIED),
        case(4, AddPartitionsToTxnRequest::default(), &[cluster(ClusterAction)], CLUSTER_DENIED),
        case(3, add_offsets.with_producer_id(unknown), &[write, on_group(Read)], DENIED),
        case(3, offsets, &[write, on_group(Read), topic(Read)], DENIED),
        case(
            3,
            EndTxnRequest::default().with_transactional_id(transaction()).with_producer_id(unknown),
            &[write],
            DENIED,
        ),
        case(1, markers.clone(), &[cluster(ClusterAction)], CLUSTER_DENIED).or(cluster(Alter)),
        case(1, markers, &[cluster(Alter)], CLUSTER_DENIED).or(cluster(ClusterAction)),
        case(
            0,
            DescribeTransactionsRequest::default().with_transactional_ids(vec![transaction()]),
            &[describe],
            DENIED,
        ),
        case(0, ListTransactionsRequest::default(), &[describe], Denial::Omitted(TRANSACTION)),
    ]
}

fn commit() -> OffsetCommitRequest {
    use offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(1);
    let topic = OffsetCommitRequestTopic::default().with_name(named(TOPIC)).with_partitions(vec![partition]);
    OffsetCommitRequest::default().with_group_id(group()).with_topics(vec![topic])
}

/// At least one case per served API.
pub fn cases() -> Vec<Case> {
    let mut cases = data_cases();
    cases.extend(group_cases());
    cases.extend(streams_cases());
    cases.extend(transaction_cases());
    cases.extend(topic_cases());
    cases.extend(config_cases());
    cases.extend(cluster_cases());
    cases.extend(operation_cases());
    cases.push(open(0, messages::GetTelemetrySubscriptionsRequest::default(), &[]));
    cases.push(open(0, messages::PushTelemetryRequest::default(), &[]));
    cases
}

fn data_cases() -> Vec<Case> {
    use Operation::*;
    let part = produce_request::PartitionProduceData::default();
    let data = produce_request::TopicProduceData::default().with_name(named(TOPIC)).with_partition_data(vec![part]);
    let produce = ProduceRequest::default().with_acks(1).with_timeout_ms(1_000).with_topic_data(vec![data]);

    let part = fetch_request::FetchPartition::default().with_partition_max_bytes(1_000);
    let data = fetch_request::FetchTopic::default().with_topic(named(TOPIC)).with_partitions(vec![part]);
    let fetch = FetchRequest::default().with_max_bytes(1_000).with_topics(vec![data]);

    let part = list_offsets_request::ListOffsetsPartition::default().with_timestamp(-1);
    let data = list_offsets_request::ListOffsetsTopic::default().with_name(named(TOPIC)).with_partitions(vec![part]);
    let offsets = ListOffsetsRequest::default().with_topics(vec![data]);
    let lag = DescribeLagRequest { positions: vec![ConsumerPosition { topic: TOPIC.into(), ..Default::default() }] };

    let part = delete_records_request::DeleteRecordsPartition::default();
    let data =
        delete_records_request::DeleteRecordsTopic::default().with_name(named(TOPIC)).with_partitions(vec![part]);
    let delete = DeleteRecordsRequest::default().with_timeout_ms(1_000).with_topics(vec![data]);

    let part = offset_for_leader_epoch_request::OffsetForLeaderPartition::default();
    let data = offset_for_leader_epoch_request::OffsetForLeaderTopic::default();
    let data = data.with_topic(named(TOPIC)).with_partitions(vec![part]);
    let epochs = OffsetForLeaderEpochRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![data]);

    let data =
        describe_producers_request::TopicRequest::default().with_name(named(TOPIC)).with_partition_indexes(vec![0]);
    let producers = DescribeProducersRequest::default().with_topics(vec![data]);
    let begin = InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_transaction_timeout_ms(1_000)
        .with_producer_id(ProducerId(-1))
        .with_producer_epoch(-1);
    vec![
        case(9, produce, &[topic(Write)], TOPIC_DENIED),
        case(11, fetch.clone().with_replica_id(BrokerId(-1)), &[topic(Read)], TOPIC_DENIED),
        case(11, fetch.with_replica_id(BrokerId(7)), &[cluster(ClusterAction)], TOPIC_DENIED),
        case(7, offsets, &[topic(Describe)], TOPIC_DENIED),
        case(0, lag, &[topic(Describe)], TOPIC_DENIED),
        case(2, delete, &[topic(Delete)], TOPIC_DENIED),
        case(4, epochs.clone(), &[topic(Describe)], TOPIC_DENIED).or(cluster(ClusterAction)),
        case(4, epochs, &[cluster(ClusterAction)], TOPIC_DENIED).or(topic(Describe)),
        case(0, producers, &[topic(Read)], TOPIC_DENIED),
        case(4, begin.clone(), &[cluster(IdempotentWrite)], CLUSTER_DENIED).or(topic(Write)),
        case(4, begin, &[topic(Write)], CLUSTER_DENIED).or(cluster(IdempotentWrite)),
    ]
}

fn group_cases() -> Vec<Case> {
    use Operation::*;
    /// FindCoordinator's key type for share group state.
    const SHARE: i8 = 2;
    let wanted = offset_fetch_request::OffsetFetchRequestTopics::default();
    let wanted = wanted.with_name(named(TOPIC)).with_partition_indexes(vec![0]);
    let wanted =
        offset_fetch_request::OffsetFetchRequestGroup::default().with_group_id(group()).with_topics(Some(vec![wanted]));
    let offsets = OffsetFetchRequest::default().with_groups(vec![wanted]);
    let part = offset_delete_request::OffsetDeleteRequestPartition::default().with_partition_index(7);
    let data = offset_delete_request::OffsetDeleteRequestTopic::default().with_name(named(TOPIC));
    let forget =
        OffsetDeleteRequest::default().with_group_id(group()).with_topics(vec![data.with_partitions(vec![part])]);
    let coordinator = FindCoordinatorRequest::default().with_coordinator_keys(vec![text(GROUP)]);
    let join = JoinGroupRequest::default()
        .with_group_id(group())
        .with_session_timeout_ms(10_000)
        .with_rebalance_timeout_ms(10_000)
        .with_protocol_type(text("consumer"));
    let member = leave_group_request::MemberIdentity::default().with_member_id(text("nobody"));
    let subscribe = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group())
        .with_subscribed_topic_names(Some(vec![named(TOPIC)]));
    // The group does not exist, so nothing is deleted.
    let absent = Grant(Delete, ResourceKind::Group, ABSENT);
    let delete = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(ABSENT))]);
    vec![
        case(8, commit(), &[on_group(Read), topic(Read)], GROUP_DENIED),
        case(8, offsets, &[on_group(Describe), topic(Describe)], GROUP_DENIED),
        case(4, coordinator.clone(), &[on_group(Describe)], GROUP_DENIED),
        case(6, coordinator.with_key_type(SHARE), &[cluster(ClusterAction)], CLUSTER_DENIED),
        case(5, join, &[on_group(Read)], GROUP_DENIED),
        case(4, HeartbeatRequest::default().with_group_id(group()), &[on_group(Read)], GROUP_DENIED),
        case(
            4,
            LeaveGroupRequest::default().with_group_id(group()).with_members(vec![member]),
            &[on_group(Read)],
            GROUP_DENIED,
        ),
        case(4, SyncGroupRequest::default().with_group_id(group()), &[on_group(Read)], GROUP_DENIED),
        case(5, DescribeGroupsRequest::default().with_groups(vec![group()]), &[on_group(Describe)], GROUP_DENIED),
        case(1, ConsumerGroupHeartbeatRequest::default().with_group_id(group()), &[on_group(Read)], GROUP_DENIED),
        case(1, subscribe, &[on_group(Read), topic(Describe)], GROUP_DENIED),
        case(
            1,
            ConsumerGroupDescribeRequest::default().with_group_ids(vec![GroupId(text(CONSUMERS))]),
            &[Grant(Describe, ResourceKind::Group, CONSUMERS), topic(Describe)],
            GROUP_DENIED,
        ),
        case(4, ListGroupsRequest::default(), &[on_group(Describe)], Denial::Omitted(GROUP)).or(cluster(Describe)),
        case(4, ListGroupsRequest::default(), &[cluster(Describe)], Denial::Omitted(GROUP)).or(on_group(Describe)),
        case(2, delete, &[absent], GROUP_DENIED),
        case(0, forget, &[on_group(Delete), topic(Read)], GROUP_DENIED),
    ]
}

fn join_application() -> messages::StreamsGroupHeartbeatRequest {
    let subtopology = streams::Subtopology { source_topics: vec![TOPIC.into()], ..Default::default() };
    messages::StreamsGroupHeartbeatRequest {
        group_id: APPLICATION.into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 10_000,
        topology: Some(streams::Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    }
}

fn streams_cases() -> Vec<Case> {
    use Operation::*;
    let needs = |operation| [Grant(operation, ResourceKind::Group, APPLICATION), topic(Describe)];
    let describe = messages::StreamsGroupDescribeRequest { group_ids: vec![APPLICATION.into()], ..Default::default() };
    let update =
        messages::StreamsGroupTopologyDescriptionUpdateRequest { group_id: APPLICATION.into(), ..Default::default() };
    vec![
        case(1, join_application(), &needs(Read), GROUP_DENIED),
        case(1, describe, &needs(Describe), GROUP_DENIED),
        case(0, update, &[Grant(Read, ResourceKind::Group, APPLICATION)], GROUP_DENIED),
    ]
}

fn topic_cases() -> Vec<Case> {
    use Operation::*;
    let absent = |operation| Grant(operation, ResourceKind::Topic, ABSENT);
    let by_name = |name| metadata_request::MetadataRequestTopic::default().with_name(Some(named(name)));
    let metadata = MetadataRequest::default().with_allow_auto_topic_creation(false);
    let create_for =
        |name| metadata.clone().with_topics(Some(vec![by_name(name)])).with_allow_auto_topic_creation(true);
    let new = create_topics_request::CreatableTopic::default()
        .with_name(named(ABSENT))
        .with_num_partitions(1)
        .with_replication_factor(1);
    let create = CreateTopicsRequest::default().with_validate_only(true).with_timeout_ms(1_000).with_topics(vec![new]);
    let more = create_partitions_request::CreatePartitionsTopic::default().with_name(named(TOPIC)).with_count(2);
    let more =
        CreatePartitionsRequest::default().with_validate_only(true).with_timeout_ms(1_000).with_topics(vec![more]);
    let delete = DeleteTopicsRequest::default().with_timeout_ms(1_000).with_topic_names(vec![named(DOOMED)]);
    let describe = describe_topic_partitions_request::TopicRequest::default().with_name(named(TOPIC));
    let describe =
        DescribeTopicPartitionsRequest::default().with_response_partition_limit(10).with_topics(vec![describe]);
    vec![
        case(9, metadata.clone().with_topics(Some(vec![by_name(TOPIC)])), &[topic(Describe)], TOPIC_DENIED),
        case(9, metadata.clone().with_topics(None), &[topic(Describe)], Denial::Omitted(TOPIC)),
        case(
            9,
            create_for("made-by-topic"),
            &[
                Grant(Create, ResourceKind::Topic, "made-by-topic"),
                Grant(Describe, ResourceKind::Topic, "made-by-topic"),
            ],
            TOPIC_DENIED,
        )
        .or(cluster(Create)),
        case(
            9,
            create_for("made-by-cluster"),
            &[cluster(Create), Grant(Describe, ResourceKind::Topic, "made-by-cluster")],
            TOPIC_DENIED,
        )
        .or(topic(Create)),
        case(4, create.clone(), &[absent(Create)], TOPIC_DENIED).or(cluster(Create)),
        case(4, create, &[cluster(Create)], TOPIC_DENIED).or(topic(Create)),
        case(3, more, &[topic(Alter)], TOPIC_DENIED),
        case(4, delete, &[Grant(Delete, ResourceKind::Topic, DOOMED)], TOPIC_DENIED),
        case(0, describe, &[topic(Describe)], TOPIC_DENIED),
    ]
}

fn config_cases() -> Vec<Case> {
    use Operation::*;
    const KINDS: [(i8, &str, Denial); 3] =
        [(2, TOPIC, TOPIC_DENIED), (32, GROUP, GROUP_DENIED), (4, "1", CLUSTER_DENIED)];
    let grant = |kind: i8, operation| match kind {
        2 => topic(operation),
        32 => on_group(operation),
        _ => cluster(operation),
    };
    let mut cases = vec![case(1, ListConfigResourcesRequest::default(), &[cluster(DescribeConfigs)], CLUSTER_DENIED)];
    for (kind, name, denial) in KINDS {
        let resource = describe_configs_request::DescribeConfigsResource::default();
        let resource = resource.with_resource_type(kind).with_resource_name(text(name)).with_configuration_keys(None);
        let describe = DescribeConfigsRequest::default().with_resources(vec![resource]);
        cases.push(case(4, describe, &[grant(kind, DescribeConfigs)], denial));
        let resource = incremental_alter_configs_request::AlterConfigsResource::default();
        let resource = resource.with_resource_type(kind).with_resource_name(text(name));
        let alter = IncrementalAlterConfigsRequest::default().with_validate_only(true).with_resources(vec![resource]);
        cases.push(case(1, alter, &[grant(kind, AlterConfigs)], denial));
        let resource = alter_configs_request::AlterConfigsResource::default();
        let resource = resource.with_resource_type(kind).with_resource_name(text(name));
        let alter = AlterConfigsRequest::default().with_validate_only(true).with_resources(vec![resource]);
        cases.push(case(2, alter, &[grant(kind, AlterConfigs)], denial));
    }
    cases
}

/// A broker, controller or voter that does not exist.
const ABSENT_NODE: i32 = 99;

fn cluster_cases() -> Vec<Case> {
    use Operation::*;
    let describe = [cluster(Describe)];
    let alter = [cluster(Alter)];
    let quorum = describe_quorum_request::PartitionData::default();
    let quorum = describe_quorum_request::TopicData::default()
        .with_topic_name(named("__cluster_metadata"))
        .with_partitions(vec![quorum]);
    let dir = alter_replica_log_dirs_request::AlterReplicaLogDirTopic::default();
    let dir = alter_replica_log_dirs_request::AlterReplicaLogDir::default()
        .with_path(text("/nowhere"))
        .with_topics(vec![dir.with_name(named(ABSENT)).with_partitions(vec![0])]);
    let elect = elect_leaders_request::TopicPartitions::default().with_topic(named(ABSENT)).with_partitions(vec![0]);
    let elect = ElectLeadersRequest::default().with_timeout_ms(1_000).with_topic_partitions(Some(vec![elect]));
    let moved = alter_partition_reassignments_request::ReassignableTopic::default()
        .with_name(named(ABSENT))
        .with_partitions(vec![alter_partition_reassignments_request::ReassignablePartition::default()]);
    let moved = AlterPartitionReassignmentsRequest::default().with_timeout_ms(1_000).with_topics(vec![moved]);
    let moving = ListPartitionReassignmentsRequest::default().with_timeout_ms(1_000).with_topics(None);
    // The wrong cluster id prevents any change to the voters.
    let voter = AddRaftVoterRequest::default()
        .with_cluster_id(Some(text("another-cluster")))
        .with_timeout_ms(1_000)
        .with_voter_id(ABSENT_NODE)
        .with_voter_directory_id(Uuid::from_u128(7));
    let former = RemoveRaftVoterRequest::default()
        .with_cluster_id(Some(text("another-cluster")))
        .with_voter_id(ABSENT_NODE)
        .with_voter_directory_id(Uuid::from_u128(7));
    let mut cases = vec![
        open(
            3,
            ApiVersionsRequest::default().with_client_software_name(text("t")).with_client_software_version(text("1")),
            &[],
        ),
        open(1, DescribeClusterRequest::default(), &[]),
        open(1, SaslHandshakeRequest::default().with_mechanism(text("PLAIN")), &[]),
        open(2, SaslAuthenticateRequest::default(), &[]),
        case(4, DescribeLogDirsRequest::default().with_topics(None), &describe, CLUSTER_DENIED),
        case(2, AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]), &alter, CLUSTER_DENIED),
        case(2, elect, &alter, CLUSTER_DENIED),
        case(0, moved, &alter, CLUSTER_DENIED),
        case(0, moving, &describe, CLUSTER_DENIED),
        case(2, DescribeQuorumRequest::default().with_topics(vec![quorum]), &describe, CLUSTER_DENIED),
        case(1, UpdateFeaturesRequest::default().with_validate_only(true), &alter, CLUSTER_DENIED),
        case(0, messages::UnregisterControllerRequest { controller_id: ABSENT_NODE }, &alter, CLUSTER_DENIED),
        case(0, UnregisterBrokerRequest::default().with_broker_id(BrokerId(ABSENT_NODE)), &alter, CLUSTER_DENIED),
        case(0, voter, &alter, CLUSTER_DENIED),
        case(0, former, &alter, CLUSTER_DENIED),
    ];
    cases.extend(security_cases());
    cases.extend(token_cases());
    cases
}

fn token_cases() -> Vec<Case> {
    use Operation::*;
    let of = |operation, name| Grant(operation, ResourceKind::User, name);
    // Rejected after authorization: a renewer must be a user.
    let renewer = create_delegation_token_request::CreatableRenewers::default().with_principal_type(text("Group"));
    let other = CreateDelegationTokenRequest::default()
        .with_owner_principal_type(Some(text("User")))
        .with_owner_principal_name(Some(text("bob")))
        .with_renewers(vec![renewer]);
    let denied = Denial::Code(ErrorCode::DelegationTokenAuthorizationFailed);
    let all = DescribeDelegationTokenRequest::default().with_owners(None);
    vec![
        case(3, other, &[of(CreateTokens, "User:bob")], denied),
        open(2, RenewDelegationTokenRequest::default(), &[]),
        open(2, ExpireDelegationTokenRequest::default(), &[]),
        case(3, all, &[of(DescribeTokens, "User:root")], Denial::Omitted("root")).or(Grant(
            Describe,
            ResourceKind::DelegationToken,
            "*",
        )),
    ]
}

fn operation_cases() -> Vec<Case> {
    use Operation::*;
    // Neither the configuration nor the operation exists.
    let gone = AlterConfigurationsRequest {
        action: configuration_action::DELETE,
        name: "nothing".to_owned(),
        ..Default::default()
    };
    let ended = AlterOperationsRequest { action: operation_action::CANCEL, number: 9, ..Default::default() };
    vec![
        case(0, DescribeConfigurationsRequest::default(), &[cluster(DescribeConfigs)], CLUSTER_DENIED),
        case(0, gone, &[cluster(AlterConfigs)], CLUSTER_DENIED),
        case(
            0,
            BackupRequest { action: backup_action::END, ..Default::default() },
            &[cluster(ClusterAction)],
            CLUSTER_DENIED,
        ),
        case(0, millrace_wire::extensions::TieringCutRequest::default(), &[cluster(ClusterAction)], CLUSTER_DENIED),
        case(0, DescribeOperationsRequest::default(), &[cluster(Describe)], CLUSTER_DENIED),
        case(0, ended, &[cluster(Alter)], CLUSTER_DENIED),
    ]
}

fn security_cases() -> Vec<Case> {
    use Operation::*;
    /// Codes for a filter that matches no ACL: a token resource with any pattern, operation and permission.
    const TOKEN: i8 = 6;
    const ANY: i8 = 1;
    let shown = DescribeAclsRequest::default()
        .with_resource_type_filter(TOKEN)
        .with_pattern_type_filter(ANY)
        .with_operation(ANY)
        .with_permission_type(ANY);
    // The controller rejects the invalid principal.
    let added = create_acls_request::AclCreation::default()
        .with_resource_type(TOKEN)
        .with_resource_pattern_type(3)
        .with_resource_name(text("t"))
        .with_principal(text("nobody"))
        .with_host(text("*"))
        .with_operation(8)
        .with_permission_type(3);
    let removed = delete_acls_request::DeleteAclsFilter::default()
        .with_resource_type_filter(TOKEN)
        .with_pattern_type_filter(ANY)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let quota = alter_client_quotas_request::EntryData::default();
    let quota = AlterClientQuotasRequest::default().with_validate_only(true).with_entries(vec![quota]);
    // The user does not exist.
    let user = alter_user_scram_credentials_request::ScramCredentialDeletion::default()
        .with_name(text("nobody"))
        .with_mechanism(1);
    vec![
        case(3, shown, &[cluster(Describe)], CLUSTER_DENIED),
        case(3, CreateAclsRequest::default().with_creations(vec![added]), &[cluster(Alter)], CLUSTER_DENIED),
        case(3, DeleteAclsRequest::default().with_filters(vec![removed]), &[cluster(Alter)], CLUSTER_DENIED),
        case(1, DescribeClientQuotasRequest::default(), &[cluster(DescribeConfigs)], CLUSTER_DENIED),
        case(1, quota, &[cluster(AlterConfigs)], CLUSTER_DENIED),
        case(0, DescribeUserScramCredentialsRequest::default(), &[cluster(Describe)], CLUSTER_DENIED),
        case(
            0,
            AlterUserScramCredentialsRequest::default().with_deletions(vec![user]),
            &[cluster(Alter)],
            CLUSTER_DENIED,
        ),
    ]
}
