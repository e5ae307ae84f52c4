//! What each API needs, as `KafkaApis.scala`, `ControllerApis.scala` and `AclApis.scala` ask for it. What a client with
//! the rights is answered matters little: requests are chosen so that they change nothing.

use std::fmt::Debug;
use std::future::Future;
use std::pin::Pin;

use millrace_metadata::acl::{CLUSTER_NAME, Operation, ResourceKind};
use millrace_metadata::error::ErrorCode;
use millrace_wire::kp::messages::*;
use millrace_wire::kp::protocol::{Request, StrBytes};
use millrace_wire::own::*;
use uuid::Uuid;

use super::Client;

/// An operation on a resource.
#[derive(Debug, Clone, Copy)]
pub struct Right(pub Operation, pub ResourceKind, pub &'static str);

/// How a client sees that it lacks a right.
#[derive(Debug, Clone, Copy)]
pub enum Sign {
    Code(ErrorCode),
    /// This is left out of the answer.
    Unseen(&'static str),
}

type Asking = Pin<Box<dyn Future<Output = String> + Send>>;

/// One request, and what it needs.
pub struct Case {
    pub key: i16,
    /// All of them.
    pub needs: Vec<Right>,
    /// What would do as well.
    pub instead: Vec<Right>,
    /// `None`: everybody may.
    pub sign: Option<Sign>,
    pub ask: Box<dyn Fn(Client) -> Asking + Send + Sync>,
}

impl Case {
    fn or(mut self, right: Right) -> Self {
        self.instead.push(right);
        self
    }
}

const TOPIC: &str = "orders";
/// A topic that is deleted once the right is there.
const DOOMED: &str = "doomed";
/// A topic that does not exist.
const ABSENT: &str = "absent";
const GROUP: &str = "readers";

fn case<R: Request<Response: Debug> + Clone + Send + Sync + 'static>(
    version: i16,
    request: R,
    needs: &[Right],
    sign: Sign,
) -> Case {
    Case { sign: Some(sign), ..open(version, request, needs) }
}

fn open<R: Request<Response: Debug> + Clone + Send + Sync + 'static>(
    version: i16,
    request: R,
    needs: &[Right],
) -> Case {
    let ask = move |client: Client| -> Asking {
        let request = request.clone();
        Box::pin(async move { client.ask(version, &request).await })
    };
    Case { key: R::KEY, needs: needs.to_vec(), instead: Vec::new(), sign: None, ask: Box::new(ask) }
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

fn topic(operation: Operation) -> Right {
    Right(operation, ResourceKind::Topic, TOPIC)
}

fn of_group(operation: Operation) -> Right {
    Right(operation, ResourceKind::Group, GROUP)
}

fn cluster(operation: Operation) -> Right {
    Right(operation, ResourceKind::Cluster, CLUSTER_NAME)
}

const NO_TOPIC: Sign = Sign::Code(ErrorCode::TopicAuthorizationFailed);
const NO_GROUP: Sign = Sign::Code(ErrorCode::GroupAuthorizationFailed);
const NO_CLUSTER: Sign = Sign::Code(ErrorCode::ClusterAuthorizationFailed);

/// Creates the topic, the group and the token that the cases are about; false as long as groups are not coordinated.
pub async fn prepare(root: &Client) -> bool {
    let new = |name| {
        let topic = create_topics_request::CreatableTopic::default().with_name(named(name));
        topic.with_num_partitions(1).with_replication_factor(1)
    };
    let topics = vec![new(TOPIC), new(DOOMED)];
    root.ask(4, &CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(10_000)).await;
    root.ask(4, &FindCoordinatorRequest::default().with_coordinator_keys(vec![text(GROUP)])).await;
    let committed = root.ask(8, &commit()).await;
    let done = super::errors(&committed) == [0].into();
    if done {
        root.ask(3, &CreateDelegationTokenRequest::default()).await;
    }
    done
}

fn commit() -> OffsetCommitRequest {
    use offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(1);
    let topic = OffsetCommitRequestTopic::default().with_name(named(TOPIC)).with_partitions(vec![partition]);
    OffsetCommitRequest::default().with_group_id(group()).with_topics(vec![topic])
}

/// At least one for every API that is served.
pub fn cases() -> Vec<Case> {
    let mut cases = of_data();
    cases.extend(of_groups());
    cases.extend(of_topics());
    cases.extend(of_configs());
    cases.extend(of_the_cluster());
    cases.extend(of_operations());
    cases
}

fn of_data() -> Vec<Case> {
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
        case(9, produce, &[topic(Write)], NO_TOPIC),
        case(11, fetch.clone().with_replica_id(BrokerId(-1)), &[topic(Read)], NO_TOPIC),
        case(11, fetch.with_replica_id(BrokerId(7)), &[cluster(ClusterAction)], NO_TOPIC),
        case(7, offsets, &[topic(Describe)], NO_TOPIC),
        case(2, delete, &[topic(Delete)], NO_TOPIC),
        case(4, epochs.clone(), &[topic(Describe)], NO_TOPIC).or(cluster(ClusterAction)),
        case(4, epochs, &[cluster(ClusterAction)], NO_TOPIC).or(topic(Describe)),
        case(0, producers, &[topic(Read)], NO_TOPIC),
        case(4, begin.clone(), &[cluster(IdempotentWrite)], NO_CLUSTER).or(topic(Write)),
        case(4, begin, &[topic(Write)], NO_CLUSTER).or(cluster(IdempotentWrite)),
    ]
}

fn of_groups() -> Vec<Case> {
    use Operation::*;
    /// What FindCoordinator calls the state of a share group.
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
    // A group that is not there: it is not deleted either.
    let absent = Right(Delete, ResourceKind::Group, ABSENT);
    let delete = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(ABSENT))]);
    vec![
        case(8, commit(), &[of_group(Read), topic(Read)], NO_GROUP),
        case(8, offsets, &[of_group(Describe), topic(Describe)], NO_GROUP),
        case(4, coordinator.clone(), &[of_group(Describe)], NO_GROUP),
        case(6, coordinator.with_key_type(SHARE), &[cluster(ClusterAction)], NO_CLUSTER),
        case(5, join, &[of_group(Read)], NO_GROUP),
        case(4, HeartbeatRequest::default().with_group_id(group()), &[of_group(Read)], NO_GROUP),
        case(
            4,
            LeaveGroupRequest::default().with_group_id(group()).with_members(vec![member]),
            &[of_group(Read)],
            NO_GROUP,
        ),
        case(4, SyncGroupRequest::default().with_group_id(group()), &[of_group(Read)], NO_GROUP),
        case(5, DescribeGroupsRequest::default().with_groups(vec![group()]), &[of_group(Describe)], NO_GROUP),
        case(4, ListGroupsRequest::default(), &[of_group(Describe)], Sign::Unseen(GROUP)).or(cluster(Describe)),
        case(4, ListGroupsRequest::default(), &[cluster(Describe)], Sign::Unseen(GROUP)).or(of_group(Describe)),
        case(2, delete, &[absent], NO_GROUP),
        case(0, forget, &[of_group(Delete), topic(Read)], NO_GROUP),
    ]
}

fn of_topics() -> Vec<Case> {
    use Operation::*;
    let absent = |operation| Right(operation, ResourceKind::Topic, ABSENT);
    let ask = |name| metadata_request::MetadataRequestTopic::default().with_name(Some(named(name)));
    let metadata = MetadataRequest::default().with_allow_auto_topic_creation(false);
    let create_for = |name| metadata.clone().with_topics(Some(vec![ask(name)])).with_allow_auto_topic_creation(true);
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
        case(9, metadata.clone().with_topics(Some(vec![ask(TOPIC)])), &[topic(Describe)], NO_TOPIC),
        case(9, metadata.clone().with_topics(None), &[topic(Describe)], Sign::Unseen(TOPIC)),
        case(
            9,
            create_for("made-by-topic"),
            &[
                Right(Create, ResourceKind::Topic, "made-by-topic"),
                Right(Describe, ResourceKind::Topic, "made-by-topic"),
            ],
            NO_TOPIC,
        )
        .or(cluster(Create)),
        case(
            9,
            create_for("made-by-cluster"),
            &[cluster(Create), Right(Describe, ResourceKind::Topic, "made-by-cluster")],
            NO_TOPIC,
        )
        .or(topic(Create)),
        case(4, create.clone(), &[absent(Create)], NO_TOPIC).or(cluster(Create)),
        case(4, create, &[cluster(Create)], NO_TOPIC).or(topic(Create)),
        case(3, more, &[topic(Alter)], NO_TOPIC),
        case(4, delete, &[Right(Delete, ResourceKind::Topic, DOOMED)], NO_TOPIC),
        case(0, describe, &[topic(Describe)], NO_TOPIC),
    ]
}

fn of_configs() -> Vec<Case> {
    use Operation::*;
    const KINDS: [(i8, &str, Sign); 3] = [(2, TOPIC, NO_TOPIC), (32, GROUP, NO_GROUP), (4, "1", NO_CLUSTER)];
    let right = |kind: i8, operation| match kind {
        2 => topic(operation),
        32 => of_group(operation),
        _ => cluster(operation),
    };
    let mut cases = vec![case(1, ListConfigResourcesRequest::default(), &[cluster(DescribeConfigs)], NO_CLUSTER)];
    for (kind, name, sign) in KINDS {
        let resource = describe_configs_request::DescribeConfigsResource::default();
        let resource = resource.with_resource_type(kind).with_resource_name(text(name)).with_configuration_keys(None);
        let describe = DescribeConfigsRequest::default().with_resources(vec![resource]);
        cases.push(case(4, describe, &[right(kind, DescribeConfigs)], sign));
        let resource = incremental_alter_configs_request::AlterConfigsResource::default();
        let resource = resource.with_resource_type(kind).with_resource_name(text(name));
        let alter = IncrementalAlterConfigsRequest::default().with_validate_only(true).with_resources(vec![resource]);
        cases.push(case(1, alter, &[right(kind, AlterConfigs)], sign));
        let resource = alter_configs_request::AlterConfigsResource::default();
        let resource = resource.with_resource_type(kind).with_resource_name(text(name));
        let alter = AlterConfigsRequest::default().with_validate_only(true).with_resources(vec![resource]);
        cases.push(case(2, alter, &[right(kind, AlterConfigs)], sign));
    }
    cases
}

/// A broker, controller or voter that does not exist.
const NOBODY: i32 = 99;

fn of_the_cluster() -> Vec<Case> {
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
    // Of another cluster: nobody is added or removed.
    let voter = AddRaftVoterRequest::default()
        .with_cluster_id(Some(text("another-cluster")))
        .with_timeout_ms(1_000)
        .with_voter_id(NOBODY)
        .with_voter_directory_id(Uuid::from_u128(7));
    let former = RemoveRaftVoterRequest::default()
        .with_cluster_id(Some(text("another-cluster")))
        .with_voter_id(NOBODY)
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
        case(4, DescribeLogDirsRequest::default().with_topics(None), &describe, NO_CLUSTER),
        case(2, AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]), &alter, NO_CLUSTER),
        case(2, elect, &alter, NO_CLUSTER),
        case(0, moved, &alter, NO_CLUSTER),
        case(0, moving, &describe, NO_CLUSTER),
        case(2, DescribeQuorumRequest::default().with_topics(vec![quorum]), &describe, NO_CLUSTER),
        case(1, UpdateFeaturesRequest::default().with_validate_only(true), &alter, NO_CLUSTER),
        case(0, UnregisterBrokerRequest::default().with_broker_id(BrokerId(NOBODY)), &alter, NO_CLUSTER),
        case(0, voter, &alter, NO_CLUSTER),
        case(0, former, &alter, NO_CLUSTER),
    ];
    cases.extend(of_access());
    cases.extend(of_tokens());
    cases
}

fn of_tokens() -> Vec<Case> {
    use Operation::*;
    let of = |operation, name| Right(operation, ResourceKind::User, name);
    // Refused once the right is there: groups do not log in.
    let renewer = create_delegation_token_request::CreatableRenewers::default().with_principal_type(text("Group"));
    let other = CreateDelegationTokenRequest::default()
        .with_owner_principal_type(Some(text("User")))
        .with_owner_principal_name(Some(text("bob")))
        .with_renewers(vec![renewer]);
    let denied = Sign::Code(ErrorCode::DelegationTokenAuthorizationFailed);
    let all = DescribeDelegationTokenRequest::default().with_owners(None);
    vec![
        case(3, other, &[of(CreateTokens, "User:bob")], denied),
        open(2, RenewDelegationTokenRequest::default(), &[]),
        open(2, ExpireDelegationTokenRequest::default(), &[]),
        case(3, all, &[of(DescribeTokens, "User:root")], Sign::Unseen("root")).or(Right(
            Describe,
            ResourceKind::DelegationToken,
            "*",
        )),
    ]
}

fn of_operations() -> Vec<Case> {
    use Operation::*;
    // Nobody has that name, and there is no such operation.
    let gone = AlterConfigurationsRequest {
        action: configuration_action::DELETE,
        name: "nothing".to_owned(),
        ..Default::default()
    };
    let ended = AlterOperationsRequest { action: operation_action::CANCEL, number: 9, ..Default::default() };
    vec![
        case(0, DescribeConfigurationsRequest::default(), &[cluster(DescribeConfigs)], NO_CLUSTER),
        case(0, gone, &[cluster(AlterConfigs)], NO_CLUSTER),
        case(
            0,
            BackupRequest { action: backup_action::END, ..Default::default() },
            &[cluster(ClusterAction)],
            NO_CLUSTER,
        ),
        case(0, DescribeOperationsRequest::default(), &[cluster(Describe)], NO_CLUSTER),
        case(0, ended, &[cluster(Alter)], NO_CLUSTER),
    ]
}

fn of_access() -> Vec<Case> {
    use Operation::*;
    /// Numbers of a filter that matches no rule: one for a token, of any pattern, operation and permission.
    const TOKEN: i8 = 6;
    const ANY: i8 = 1;
    let shown = DescribeAclsRequest::default()
        .with_resource_type_filter(TOKEN)
        .with_pattern_type_filter(ANY)
        .with_operation(ANY)
        .with_permission_type(ANY);
    // Refused by the controller: it is no principal.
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
    // Nobody has that name.
    let user = alter_user_scram_credentials_request::ScramCredentialDeletion::default()
        .with_name(text("nobody"))
        .with_mechanism(1);
    vec![
        case(3, shown, &[cluster(Describe)], NO_CLUSTER),
        case(3, CreateAclsRequest::default().with_creations(vec![added]), &[cluster(Alter)], NO_CLUSTER),
        case(3, DeleteAclsRequest::default().with_filters(vec![removed]), &[cluster(Alter)], NO_CLUSTER),
        case(1, DescribeClientQuotasRequest::default(), &[cluster(DescribeConfigs)], NO_CLUSTER),
        case(1, quota, &[cluster(AlterConfigs)], NO_CLUSTER),
        case(0, DescribeUserScramCredentialsRequest::default(), &[cluster(Describe)], NO_CLUSTER),
        case(0, AlterUserScramCredentialsRequest::default().with_deletions(vec![user]), &[cluster(Alter)], NO_CLUSTER),
    ]
}
