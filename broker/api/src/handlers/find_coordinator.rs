//! FindCoordinator: the broker that leads a group's partition of `__consumer_offsets`
//! (`KafkaApis.handleFindCoordinatorRequest`).
//!
//! Unlike Kafka, the handler waits if it has to create that topic, and returns the coordinator without a client retry.

use millrace_core::coordinator;
use millrace_metadata::error::ErrorCode;
use millrace_metadata::names::CONSUMER_OFFSETS;
use millrace_security::Operation;
use millrace_wire::kp::messages::find_coordinator_response::Coordinator;
use millrace_wire::kp::messages::{BrokerId, FindCoordinatorRequest, FindCoordinatorResponse};

use crate::broker_endpoints::{self, Node};
use crate::convert::text;
use crate::{Cx, Response};

/// First version with multiple keys (KIP-699).
const BATCHED: i16 = 4;
/// First version with share coordinator keys.
const SHARE: i16 = 6;

/// Key types (`FindCoordinatorRequest.CoordinatorType`).
const KEY_GROUP: i8 = 0;
const KEY_TRANSACTION: i8 = 1;
const KEY_SHARE: i8 = 2;

pub fn handle(
    cx: Cx,
    request: FindCoordinatorRequest,
) -> impl Future<Output = Response<FindCoordinatorResponse>> + Send + 'static {
    async move {
        if cx.version() < BATCHED {
            let found = find(&cx, request.key_type, &request.key).await;
            return Response::Send(single(found));
        }
        let mut response = FindCoordinatorResponse::default();
        for key in &request.coordinator_keys {
            let found = find(&cx, request.key_type, key).await;
            response.coordinators.push(entry(key, found));
        }
        Response::Send(response)
    }
}

pub fn refuse(request: &FindCoordinatorRequest, version: i16, error: ErrorCode) -> FindCoordinatorResponse {
    if version < BATCHED {
        return single(Err(error));
    }
    let entries = request.coordinator_keys.iter().map(|key| entry(key, Err(error)));
    FindCoordinatorResponse::default().with_coordinators(entries.collect())
}

async fn find(cx: &Cx, key_type: i8, key: &str) -> Result<Node, ErrorCode> {
    match key_type {
        KEY_GROUP => {
            let groups = cx.authorize_group(Operation::Describe, key)?;
            coordinator::offsets_topic::ensure_topic(&cx.broker).await?;
            let image = cx.broker.image();
            let partition = groups.partition_for(key);
            let leader = image.partition(CONSUMER_OFFSETS, partition).map(|partition| partition.leader);
            leader
                .and_then(|leader| broker_endpoints::live_one(cx, &image, leader))
                .ok_or(ErrorCode::CoordinatorNotAvailable)
        }
        // Transactions are not supported. Clients treat this error as fatal and do not retry.
        KEY_TRANSACTION => Err(ErrorCode::TransactionalIdAuthorizationFailed),
        KEY_SHARE if cx.version() >= SHARE && !cx.allows_cluster(Operation::ClusterAction) => {
            Err(ErrorCode::ClusterAuthorizationFailed)
        }
        _ => Err(ErrorCode::InvalidRequest),
    }
}

/// The response for versions 0–3. On success, Kafka uses the error code's name as the message.
fn single(found: Result<Node, ErrorCode>) -> FindCoordinatorResponse {
    let error = found.as_ref().err().copied().unwrap_or(ErrorCode::None);
    let message = if error == ErrorCode::None { error.name() } else { error.default_message() };
    let endpoint = Endpoint::of(found);
    FindCoordinatorResponse::default()
        .with_error_code(error.code())
        .with_error_message(Some(text(message)))
        .with_node_id(BrokerId(endpoint.id))
        .with_host(text(&endpoint.host))
        .with_port(endpoint.port)
}

fn entry(key: &str, found: Result<Node, ErrorCode>) -> Coordinator {
    let error = found.as_ref().err().copied().unwrap_or(ErrorCode::None);
    let message = if error == ErrorCode::None { "" } else { error.default_message() };
    let endpoint = Endpoint::of(found);
    Coordinator::default()
        .with_key(text(key))
        .with_error_code(error.code())
        .with_error_message(Some(text(message)))
        .with_node_id(BrokerId(endpoint.id))
        .with_host(text(&endpoint.host))
        .with_port(endpoint.port)
}

/// The coordinator's endpoint, or Kafka's `Node.noNode()`.
struct Endpoint {
    id: i32,
    host: String,
    port: i32,
}

impl Endpoint {
    fn of(found: Result<Node, ErrorCode>) -> Self {
        match found {
            Ok(node) => Self { id: node.id, host: node.host, port: node.port },
            Err(_) => Self { id: -1, host: String::new(), port: -1 },
        }
    }
}
