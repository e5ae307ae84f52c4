//! Routes a voter change to the active controller.

use std::time::Duration;

use millrace_metadata::{ApiError, ErrorCode};
use tokio::time::Instant;

use crate::client::active_controller::ActiveController;
use crate::quorum::membership::MembershipManager;
use crate::quorum::voter_change::{Change, send};

/// Backoff while there is no leader.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// Executes a change on the active controller. `local_manager` belongs to the controller in this process, if any.
///
/// # Errors
/// As [`MembershipManager::change`]; `NOT_CONTROLLER` if there was no leader within the change's timeout.
pub async fn change_voters(
    active: &ActiveController,
    local_manager: Option<&MembershipManager>,
    change: Change,
) -> Result<(), ApiError> {
    let deadline = Instant::now() + change.limit;
    loop {
        let local = match local_manager {
            Some(manager) => manager.change(change.clone()).await,
            None => Err(ErrorCode::NotController.into()),
        };
        let result = match local {
            Err(error) if error.code == ErrorCode::NotController => forward(active, local_manager, &change).await,
            result => result,
        };
        match result {
            Err(error) if error.code == ErrorCode::NotController && Instant::now() < deadline => {
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
            result => return result,
        }
    }
}

async fn forward(
    active: &ActiveController,
    local_manager: Option<&MembershipManager>,
    change: &Change,
) -> Result<(), ApiError> {
    let leader = active.leader_info.borrow().active().map(|(id, peer)| (id, peer.clone()));
    let me = local_manager.map(|manager| *manager.raft.node_id());
    match leader.filter(|(id, _)| Some(*id) != me) {
        Some((id, peer)) => send(&active.dialer, &active.cluster, id, (&peer.host, peer.port), change).await,
        None => Err(ErrorCode::NotController.into()),
    }
}
