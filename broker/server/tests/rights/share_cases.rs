//! The permissions of the share group APIs.

use millrace_metadata::acl::{Operation, ResourceKind};
use millrace_wire::messages::*;

use super::Client;
use super::cases::{CLUSTER_DENIED, Case, GROUP_DENIED, Grant, TOPIC, case, cluster, topic};

/// A share group whose member has [`TOPIC`], and one without members.
const WORKERS: &str = "workers";
const IDLE: &str = "idle";

fn join() -> ShareGroupHeartbeatRequest {
    let subscribed_topic_names = Some(vec![TOPIC.into()]);
    ShareGroupHeartbeatRequest {
        group_id: WORKERS.into(),
        member_id: "m".into(),
        subscribed_topic_names,
        ..Default::default()
    }
}

/// Returns false until the member has its partition.
pub async fn prepare(root: &Client) -> bool {
    root.call(1, &join()).await.contains("partitions: [0]")
}

fn needs(on_group: Operation, group: &'static str, on_topic: Operation) -> [Grant; 2] {
    [Grant(on_group, ResourceKind::Group, group), topic(on_topic)]
}

/// `topic_id` is that of [`TOPIC`].
pub fn cases(topic_id: [u8; 16]) -> Vec<Case> {
    use Operation::*;
    let group_id = Some(WORKERS.to_owned());
    let topics = vec![share_fetch_request::FetchTopic { topic_id, partitions: vec![Default::default()] }];
    let fetch =
        ShareFetchRequest { group_id: group_id.clone(), member_id: Some("f".into()), topics, ..Default::default() };
    let batch = share_acknowledge_request::AcknowledgementBatch { acknowledge_types: vec![1], ..Default::default() };
    let partition =
        share_acknowledge_request::AcknowledgePartition { partition_index: 0, acknowledgement_batches: vec![batch] };
    let topics = vec![share_acknowledge_request::AcknowledgeTopic { topic_id, partitions: vec![partition] }];
    let acknowledge = ShareAcknowledgeRequest {
        group_id,
        member_id: Some("a".into()),
        share_session_epoch: 1,
        topics,
        ..Default::default()
    };
    let open = ShareFetchRequest { member_id: Some("a".into()), topics: Vec::new(), ..fetch.clone() };
    let mut in_session = case(2, acknowledge.clone(), &needs(Read, WORKERS, Read), GROUP_DENIED);
    in_session.call = Box::new(move |client| {
        let (open, acknowledge) = (open.clone(), acknowledge.clone());
        Box::pin(async move {
            client.call(2, &open).await;
            client.call(2, &acknowledge).await
        })
    });
    let describe = ShareGroupDescribeRequest { group_ids: vec![WORKERS.into()], ..Default::default() };
    let mut cases = vec![
        case(1, join(), &needs(Read, WORKERS, Describe), GROUP_DENIED),
        case(1, describe, &needs(Describe, WORKERS, Describe), GROUP_DENIED),
        case(2, fetch, &needs(Read, WORKERS, Read), GROUP_DENIED),
        in_session,
    ];
    cases.extend(offset_cases());
    cases.extend(state_cases());
    cases
}

fn offset_cases() -> [Case; 3] {
    use Operation::*;
    use describe_share_group_offsets_request::{
        DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
    };
    let (group_id, topic_name) = (|| IDLE.to_owned(), || TOPIC.to_owned());
    let topics = Some(vec![DescribeShareGroupOffsetsRequestTopic { topic_name: topic_name(), partitions: vec![0] }]);
    let describe = DescribeShareGroupOffsetsRequest {
        groups: vec![DescribeShareGroupOffsetsRequestGroup { group_id: group_id(), topics }],
    };
    let altered = alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic {
        topic_name: topic_name(),
        partitions: vec![Default::default()],
    };
    let deleted = delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic { topic_name: topic_name() };
    // The reset creates the group that the deletion needs.
    [
        case(1, describe, &needs(Describe, IDLE, Describe), GROUP_DENIED),
        case(
            0,
            AlterShareGroupOffsetsRequest { group_id: group_id(), topics: vec![altered] },
            &needs(Read, IDLE, Read),
            GROUP_DENIED,
        ),
        case(
            0,
            DeleteShareGroupOffsetsRequest { group_id: group_id(), topics: vec![deleted] },
            &needs(Delete, IDLE, Read),
            GROUP_DENIED,
        ),
    ]
}

fn state_cases() -> [Case; 5] {
    macro_rules! state_case {
        ($request:ident) => {{
            let mut request = $request { group_id: IDLE.into(), topics: vec![Default::default()] };
            request.topics[0].partitions.push(Default::default());
            case(0, request, &[cluster(Operation::ClusterAction)], CLUSTER_DENIED)
        }};
    }
    [
        state_case!(InitializeShareGroupStateRequest),
        state_case!(ReadShareGroupStateRequest),
        state_case!(WriteShareGroupStateRequest),
        state_case!(DeleteShareGroupStateRequest),
        state_case!(ReadShareGroupStateSummaryRequest),
    ]
}
