//! DescribeCluster (KIP-700, KIP-919): the endpoints of the brokers, or of the controllers, on the client's listener.

use millrace_core::Broker;
use millrace_metadata::acl::{CLUSTER_NAME, ResourceKind};
use millrace_metadata::{ApiError, ErrorCode, NO_NODE, NodeId};
use millrace_security::{Operation, OperationSet};
use millrace_wire::extensions::{Details, HiddenReplicas, HiddenReplicasCheck, PeerCheck, QuorumSummary, Tagged};
use millrace_wire::messages::describe_cluster_response::DescribeClusterBroker;
use millrace_wire::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};

use crate::broker_endpoints::{self, Node};
use crate::context::ServingNode;
use crate::convert::text;
use crate::{Cx, NodeCx, Response};

/// Endpoint types.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub async fn handle(cx: NodeCx, request: DescribeClusterRequest) -> Response<DescribeClusterResponse> {
    let mut response = response(&cx, &request).unwrap_or_else(|error| failure(&error));
    if response.error_code == 0 && Details::among(&request.unknown_tagged_fields).is_some_and(|it| it.is_wanted) {
        response.unknown_tagged_fields = quorum_summary(&cx).await.tagged();
    }

    if let Some(check) = HiddenReplicasCheck::among(&request.unknown_tagged_fields)
        && may_inspect(&cx)
        && let Some(cx) = Broker::narrow(cx.clone())
    {
        response.unknown_tagged_fields.extend(hidden_replicas(&cx, check.broker).tagged());
    }

    if let Some(check) = PeerCheck::among(&request.unknown_tagged_fields)
        && may_inspect(&cx)
        && let Some(cx) = Broker::narrow(cx)
    {
        response.unknown_tagged_fields.extend(cx.broker.peer_report(check).await.tagged());
    }
    Response::Send(response)
}

/// Other users get Kafka's response, which is no denial.
fn may_inspect(cx: &NodeCx) -> bool {
    let authorizer = cx.node().authorizer();
    let mut operations = [Operation::Describe, Operation::ClusterAction].into_iter();
    operations.any(|operation| authorizer.would_allow(cx.subject(), operation, ResourceKind::Cluster, CLUSTER_NAME))
}

/// DescribeLogDirs gives the same user their names, but only while that broker runs.
fn hidden_replicas(cx: &Cx, broker: NodeId) -> HiddenReplicas {
    let image = cx.broker.image();
    let hidden = image.topics().filter(|topic| !cx.is_topic_visible(&topic.name));
    let replicas = hidden.flat_map(|topic| &topic.partitions).filter(|partition| partition.replicas.contains(&broker));
    HiddenReplicas { count: i32::try_from(replicas.count()).unwrap_or(i32::MAX) }
}

/// Any user may learn whether the metadata is current. The summary names no controller.
async fn quorum_summary(cx: &NodeCx) -> QuorumSummary {
    let Ok(quorum) = cx.node().controller().quorum().await else { return QuorumSummary::default() };
    let Some(leader) = quorum.voters.iter().find(|voter| Some(voter.id) == quorum.leader) else {
        return QuorumSummary::default();
    };

    // The leader reports its current time as its last caught-up time.
    let behind = |at_ms: i64| if at_ms < 0 { -1 } else { (leader.last_caught_up_ms - at_ms).max(0) };
    let followers = quorum.voters.iter().filter(|voter| voter.id != leader.id);
    QuorumSummary { has_leader: true, voters_behind_ms: followers.map(|it| behind(it.last_caught_up_ms)).collect() }
}

fn response(cx: &NodeCx, request: &DescribeClusterRequest) -> Result<DescribeClusterResponse, ApiError> {
    // As in Kafka, only administrators may discover the controllers.
    if cx.node().is_controller() && !cx.allows_cluster(Operation::Alter) {
        let why = format!("{} needs Alter on the cluster to use the controller listener.", cx.conn.principal());
        return Err(ApiError::new(ErrorCode::ClusterAuthorizationFailed, why));
    }

    let endpoint_type = if cx.node().is_controller() { CONTROLLERS } else { BROKERS };
    if request.endpoint_type != endpoint_type {
        return Err(wrong_endpoint(cx.version(), request.endpoint_type));
    }

    let (nodes, controller) = match Broker::narrow(cx.clone()) {
        Some(cx) => brokers(&cx, request.include_fenced_brokers),
        None => controllers(cx),
    };

    let brokers = nodes.into_iter().map(|node| {
        DescribeClusterBroker::default()
            .with_broker_id(BrokerId(node.id))
            .with_host(node.host.into())
            .with_port(node.port)
            .with_rack(node.rack.map(Into::into))
            .with_is_fenced(node.fenced)
    });

    let mut response = DescribeClusterResponse::default();
    response.cluster_id = text(cx.node().controller().cluster_id());
    response.controller_id = BrokerId(controller.unwrap_or(NO_NODE));
    response.brokers = brokers.collect();
    response.endpoint_type = endpoint_type;
    response.cluster_authorized_operations = if request.include_cluster_authorized_operations {
        cx.cluster_operations()
    } else {
        OperationSet::NOT_REQUESTED
    };
    Ok(response)
}

/// The brokers, and the one to report as the controller. Any live one will do, because each forwards requests.
fn brokers(cx: &Cx, include_fenced: bool) -> (Vec<Node>, Option<NodeId>) {
    let image = cx.broker.image();
    let nodes =
        if include_fenced { broker_endpoints::registered(cx, &image) } else { broker_endpoints::live(cx, &image) };
    let controller = nodes.iter().find(|node| !node.fenced).map(|node| node.id);
    (nodes, controller)
}

/// The controllers, and the active one if it is among them.
fn controllers(cx: &NodeCx) -> (Vec<Node>, Option<NodeId>) {
    let nodes = broker_endpoints::controllers(cx);
    let leader = cx.node().controller().controller().and_then(|local| local.quorum().leader);
    let active = leader.filter(|leader| nodes.iter().any(|node| node.id == *leader));
    (nodes, active)
}

fn wrong_endpoint(version: i16, requested: i8) -> ApiError {
    let message = match requested {
        CONTROLLERS => "The request asks for controller endpoints but was sent to a broker endpoint".to_owned(),
        BROKERS => "The request asks for broker endpoints but was sent to a controller endpoint".to_owned(),
        _ => format!("Unknown endpoint type {requested}"),
    };
    let code = match (version, requested) {
        (0, _) => ErrorCode::InvalidRequest,
        (_, BROKERS | CONTROLLERS) => ErrorCode::MismatchedEndpointType,
        _ => ErrorCode::UnsupportedEndpointType,
    };
    ApiError::new(code, message)
}

/// An error response with its message.
pub fn failure(error: &ApiError) -> DescribeClusterResponse {
    DescribeClusterResponse::default().with_error_code(error.code.code()).with_error_message(Some(text(&error.message)))
}

pub fn refuse(_request: &DescribeClusterRequest, _version: i16, error: ErrorCode) -> DescribeClusterResponse {
    DescribeClusterResponse::default().with_error_code(error.code())
}
