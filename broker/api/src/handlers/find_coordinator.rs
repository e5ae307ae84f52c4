//! FindCoordinator: the broker that leads the partition of a group, a transactional id or a share partition
//! (`KafkaApis.handleFindCoordinatorRequest`).
//!
//! Unlike Kafka, the handler waits if it has to create the internal topic, and returns the coordinator without a client retry.

use millrace_core::coordinator::internal_topics;
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_metadata::features;
use millrace_metadata::names::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use millrace_security::Operation;
use millrace_share::{ShareCoordinator, ShareKey};
use millrace_wire::kp::protocol::StrBytes;
use millrace_wire::messages::find_coordinator_response::Coordinator;
use millrace_wire::messages::{BrokerId, FindCoordinatorRequest, FindCoordinatorResponse};

use crate::broker_endpoints::{self, Node};
use crate::convert::{message_field, text};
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
        return single(Err(error.into()));
    }
    let entries = request.coordinator_keys.iter().map(|key| entry(key, Err(error.into())));
    FindCoordinatorResponse::default().with_coordinators(entries.collect())
}

async fn find(cx: &Cx, key_type: i8, key: &str) -> Result<Node, ApiError> {
    // The partition depends on the topic's partition count.
    let (topic, partition) = match key_type {
        KEY_GROUP => {
            let groups = cx.authorize_group(Operation::Describe, key)?;
            internal_topics::ensure(&cx.broker, CONSUMER_OFFSETS).await?;
            (CONSUMER_OFFSETS, groups.partition_for(key))
        }
        KEY_TRANSACTION => {
            let transactions = cx.authorize_transactional_id(Operation::Describe, key)?;
            internal_topics::ensure(&cx.broker, TRANSACTION_STATE).await?;
            (TRANSACTION_STATE, transactions.partition_for(key))
        }
        KEY_SHARE if cx.version() >= SHARE => {
            cx.authorize_cluster(Operation::ClusterAction).ok_or(ErrorCode::ClusterAuthorizationFailed)?;
            let key: ShareKey = key.parse()?;
            features::require_share_groups(&cx.broker.image())?;
            internal_topics::ensure(&cx.broker, SHARE_GROUP_STATE).await?;
            (SHARE_GROUP_STATE, ShareCoordinator::partition_for(&cx.broker.image(), &key).unwrap_or(-1))
        }
        _ => return Err(ErrorCode::InvalidRequest.into()),
    };

    let image = cx.broker.image();
    let leader = image.partition(topic, partition).and_then(|p| broker_endpoints::live_one(cx, &image, p.leader));
    leader.ok_or_else(|| ErrorCode::CoordinatorNotAvailable.into())
}

/// The error code and message. `success` is the message without an error.
fn status(found: &Result<Node, ApiError>, success: &str) -> (i16, Option<StrBytes>) {
    match found {
        Ok(_) => (ErrorCode::None.code(), Some(text(success))),
        Err(error) => (error.code.code(), message_field(error).or_else(|| Some(text(error.code.default_message())))),
    }
}

/// The response for versions 0–3. On success, Kafka uses the error code's name as the message.
fn single(found: Result<Node, ApiError>) -> FindCoordinatorResponse {
    let (code, message) = status(&found, ErrorCode::None.name());
    let endpoint = Endpoint::of(found);
    FindCoordinatorResponse::default()
        .with_error_code(code)
        .with_error_message(message)
        .with_node_id(BrokerId(endpoint.id))
        .with_host(text(&endpoint.host))
        .with_port(endpoint.port)
}

fn entry(key: &str, found: Result<Node, ApiError>) -> Coordinator {
    let (code, message) = status(&found, "");
    let endpoint = Endpoint::of(found);
    Coordinator::default()
        .with_key(text(key))
        .with_error_code(code)
        .with_error_message(message)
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
    fn of(found: Result<Node, ApiError>) -> Self {
        match found {
            Ok(node) => Self { id: node.id, host: node.host, port: node.port },
            Err(_) => Self { id: -1, host: String::new(), port: -1 },
        }
    }
}
