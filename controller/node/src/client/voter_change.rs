//! Routes a voter change to the active controller.

use std::time::Duration;

use millrace_metadata::{ApiError, ErrorCode};
use tokio::time::Instant;

use crate::client::active_controller::Active;
use crate::quorum::membership::Members;
use crate::quorum::voter_change::{Change, send};

/// Between two attempts to find a controller that leads.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Has the active controller make a change, whichever that is; `here` is the controller of this process.
///
/// # Errors
/// As [`Members::change`]; `NOT_CONTROLLER` if nobody led within the change's limit.
pub async fn change(active: &Active, here: Option<&Members>, change: Change) -> Result<(), ApiError> {
    let deadline = Instant::now() + change.limit;
    loop {
        let local = match here {
            Some(members) => members.change(change.clone()).await,
            None => Err(ErrorCode::NotController.into()),
        };
        let done = match local {
            Err(error) if error.code == ErrorCode::NotController => elsewhere(active, here, &change).await,
            done => done,
        };
        match done {
            Err(error) if error.code == ErrorCode::NotController && Instant::now() < deadline => {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            done => return done,
        }
    }
}

async fn elsewhere(active: &Active, here: Option<&Members>, change: &Change) -> Result<(), ApiError> {
    let leader = active.standings.borrow().active().map(|(id, peer)| (id, peer.clone()));
    let me = here.map(|members| *members.raft.node_id());
    match leader.filter(|(id, _)| Some(*id) != me) {
        Some((id, peer)) => send(&active.dialer, (&active.cluster, id), (&peer.host, peer.port), change).await,
        None => Err(ErrorCode::NotController.into()),
    }
}
