//! Registers this controller's supported features, so that a feature upgrade can proceed while it is down (KIP-919).

use std::time::Duration;

use millrace_metadata::features::{CONTROLLERS_REGISTERED, MILLRACE_VERSION};
use millrace_metadata::record::ControllerRegistration;
use millrace_metadata::{ApiError, Command, ErrorCode, Image, Reply};
use openraft::async_runtime::watch::WatchReceiver;

use crate::client::active_controller::ActiveController;
use crate::quorum::join::is_lost_voter;
use crate::raft::Raft;

/// Backoff after a registration attempt.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// Whether the cluster supports controller registrations, and this one is missing or out of date.
fn needs_registration(image: &Image, me: &ControllerRegistration) -> bool {
    image.level(MILLRACE_VERSION) >= CONTROLLERS_REGISTERED
        && image.controller(me.id).is_none_or(|known| **known != *me)
}

fn is_voter(raft: &Raft) -> bool {
    raft.metrics().borrow_watched().membership_config.membership().voter_ids().any(|id| id == *raft.node_id())
}

/// Keeps this controller's registration up to date until it stops.
pub async fn keep_registered(active: ActiveController, raft: Raft, me: ControllerRegistration) {
    let mut images = active.images.clone();
    loop {
        let due = needs_registration(&images.borrow_and_update(), &me);
        let was_lost = is_lost_voter(&images.borrow(), me.id);
        if was_lost && !is_voter(&raft) {
            // Registering now would erase the mark that lets this controller become a voter again.
            tokio::time::sleep(RETRY_BACKOFF).await;
        } else if due {
            let failure = match active.submit(Command::RegisterController(me.clone())).await {
                Ok(Reply::RegisterController(done)) => done.err(),
                Ok(_) => Some(ApiError::from(ErrorCode::UnknownServerError)),
                Err(error) => Some(error),
            };
            if let Some(error) = failure {
                tracing::info!(error = %error.message, "failed to register this controller; retrying");
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        } else if images.changed().await.is_err() {
            return;
        }
    }
}
