//! Sends a request to the share coordinator of a share partition (`PersisterStateManager.java`). A broker calls itself
//! without the network.

use std::time::Duration;

use millrace_client::share_state;
use millrace_metadata::names::SHARE_GROUP_STATE;
use millrace_metadata::{ApiError, ErrorCode};
use millrace_share::{ShareCoordinator, ShareKey, ShareState, StateRequest};
use millrace_tasks::Backoff;
use tokio::time::Instant;

use crate::Broker;
use crate::coordinator::internal_topics;
use crate::peers::Lane;

/// No attempt starts later than this after the first.
const RETRY_TIME: Duration = Duration::from_secs(10);
/// The delay between attempts doubles between these bounds.
const MIN_BACKOFF: Duration = Duration::from_millis(5);
const MAX_BACKOFF: Duration = Duration::from_millis(200);

/// Whether the error can end by itself. A coordinator may not know a new topic yet.
pub fn is_retriable(error: ErrorCode) -> bool {
    use ErrorCode::*;
    matches!(error, NotCoordinator | CoordinatorNotAvailable | CoordinatorLoadInProgress | UnknownTopicOrPartition)
}

/// Retries while the coordinator moves or loads. After a retriable error the request may have taken effect.
pub async fn call(broker: &Broker, key: &ShareKey, request: &StateRequest) -> Result<ShareState, ApiError> {
    let deadline = Instant::now() + RETRY_TIME;
    let mut backoff = Backoff::new(MIN_BACKOFF, MAX_BACKOFF);
    loop {
        match attempt(broker, key, request).await {
            Err(error) if is_retriable(error.code) && Instant::now() < deadline => {
                tokio::time::sleep(backoff.next_delay()).await
            }
            result => return result,
        }
    }
}

async fn attempt(broker: &Broker, key: &ShareKey, request: &StateRequest) -> Result<ShareState, ApiError> {
    let image = broker.image();
    if *request != StateRequest::Delete && image.topic_by_id(&key.topic).is_none() {
        return Err(ErrorCode::UnknownTopicId.into());
    }

    let Some(index) = ShareCoordinator::partition_for(&image, key) else {
        if matches!(request, StateRequest::Delete | StateRequest::Summary) {
            return Ok(ShareState::default());
        }
        if !matches!(request, StateRequest::Initialize { .. }) {
            return Err(ErrorCode::InvalidRequest.into());
        }
        internal_topics::ensure(broker, SHARE_GROUP_STATE).await?;
        return Err(ErrorCode::CoordinatorLoadInProgress.into());
    };

    let coordinator = image.partition(SHARE_GROUP_STATE, index).map_or(-1, |partition| partition.leader);
    if coordinator == broker.node_id {
        return broker.coordinators.share.execute(key, request).await;
    }

    let sent = broker
        .send_to_peer(coordinator, Lane::Share, |peer| async move { share_state::send(&peer, key, request).await });
    match sent.await.map_err(|error| ApiError::new(ErrorCode::CoordinatorNotAvailable, error.to_string()))? {
        Err(error) if error.code == ErrorCode::ClusterAuthorizationFailed => {
            Err(ApiError::new(ErrorCode::UnknownServerError, "This broker's principal needs ClusterAction."))
        }
        result => result,
    }
}
