//! DescribeQuorum (KIP-595): the controllers' Raft state, shown as the partition `__cluster_metadata-0`
//! (`KafkaRaftClient.handleDescribeQuorumRequest`).

use millrace_controller::{QuorumInfo, Voter};
use millrace_metadata::NO_NODE;
use millrace_metadata::error::ErrorCode;
use millrace_metadata::image::BrokerImage;
use millrace_wire::messages::describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData};
use millrace_wire::messages::{BrokerId, DescribeQuorumRequest, DescribeQuorumResponse};
use uuid::Uuid;

use crate::broker_endpoints::{self, controllers};
use crate::convert::{text, topic_name};
use crate::{NodeCx, Response};

/// The metadata log's topic name.
const CLUSTER_METADATA: &str = "__cluster_metadata";
/// First version with error messages.
const MESSAGES: i16 = 2;
/// First version with the voters' addresses.
const NODES: i16 = 2;
/// First version with directory ids.
const DIRECTORIES: i16 = 2;

/// Returns the active controller's view of the quorum.
pub async fn handle(cx: NodeCx, request: DescribeQuorumRequest) -> Response<DescribeQuorumResponse> {
    if !is_for_metadata_partition(&request) {
        return Response::Send(unknown_partitions(&request, cx.version()));
    }
    Response::Send(match cx.node().controller().quorum().await {
        Ok(quorum) => describe(&cx, &quorum),
        Err(error) => refuse(&request, cx.version(), error.code),
    })
}

/// A valid request names the metadata partition and nothing else.
fn is_for_metadata_partition(request: &DescribeQuorumRequest) -> bool {
    match request.topics.as_slice() {
        [topic] => {
            &**topic.topic_name == CLUSTER_METADATA
                && matches!(topic.partitions.as_slice(), [p] if p.partition_index == 0)
        }
        _ => false,
    }
}

fn unknown_partitions(request: &DescribeQuorumRequest, version: i16) -> DescribeQuorumResponse {
    let error = ErrorCode::UnknownTopicOrPartition;
    let mut response = DescribeQuorumResponse::default();
    for topic in &request.topics {
        let mut out = TopicData::default();
        out.topic_name = topic.topic_name.clone();
        for partition in &topic.partitions {
            let mut failed = PartitionData::default();
            failed.partition_index = partition.partition_index;
            failed.error_code = error.code();
            failed.error_message = (version >= MESSAGES).then(|| text(error.default_message()));
            out.partitions.push(failed);
        }
        response.topics.push(out);
    }

    response
}

fn describe(cx: &NodeCx, quorum: &QuorumInfo) -> DescribeQuorumResponse {
    let replicas = |list: &[Voter]| list.iter().map(|replica| state(cx.version(), replica)).collect();
    let mut partition = PartitionData::default();
    partition.leader_id = BrokerId(quorum.leader.unwrap_or(NO_NODE));
    partition.leader_epoch = quorum.epoch;
    partition.high_watermark = quorum.high_watermark;
    partition.current_voters = replicas(&quorum.voters);
    partition.observers = replicas(&quorum.observers);

    let mut topic = TopicData::default();
    topic.topic_name = topic_name(CLUSTER_METADATA);
    topic.partitions.push(partition);

    let mut response = DescribeQuorumResponse::default();
    response.topics.push(topic);
    if cx.version() >= NODES && cx.node().is_controller() {
        let voters = controllers(cx).into_iter().filter(|node| quorum.voters.iter().any(|voter| voter.id == node.id));
        response.nodes = voters.map(|voter| controller_node(&cx.conn.listener, &voter)).collect();
    } else if cx.version() >= NODES {
        let image = cx.node().image();
        let voters = quorum.voters.iter().filter_map(|voter| image.broker(voter.id));
        response.nodes = voters.map(|broker| node(broker)).collect();
    }

    response
}

fn controller_node(listener: &str, voter: &broker_endpoints::Node) -> Node {
    let port = u16::try_from(voter.port).unwrap_or_default();
    let listener = Listener::default().with_name(text(listener)).with_host(text(&voter.host)).with_port(port);
    Node::default().with_node_id(BrokerId(voter.id)).with_listeners(vec![listener])
}

/// Brokers forward requests to the controller, so a voter is reported with its broker's listeners.
fn node(broker: &BrokerImage) -> Node {
    let mut out = Node::default();
    out.node_id = BrokerId(broker.id);
    for endpoint in &broker.endpoints {
        let mut listener = Listener::default();
        listener.name = text(&endpoint.listener);
        listener.host = text(&endpoint.host);
        listener.port = endpoint.port;
        out.listeners.push(listener);
    }
    out
}

fn state(version: i16, replica: &Voter) -> ReplicaState {
    let mut out = ReplicaState::default();
    out.replica_id = BrokerId(replica.id);
    if version >= DIRECTORIES {
        out.replica_directory_id = Uuid::from_bytes(replica.dir.0);
    }
    out.log_end_offset = replica.log_end;
    out.last_fetch_timestamp = replica.last_fetch_ms;
    out.last_caught_up_timestamp = replica.last_caught_up_ms;
    out
}

pub fn refuse(_request: &DescribeQuorumRequest, version: i16, error: ErrorCode) -> DescribeQuorumResponse {
    DescribeQuorumResponse::default()
        .with_error_code(error.code())
        .with_error_message((version >= MESSAGES).then(|| text(error.default_message())))
}
