//! What this node can tell and do as the Raft leader: leadership checks, proposals and leadership transfer.

use std::time::Duration;

use millrace_metadata::{ApiError, ErrorCode};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::ReadPolicy;
use openraft::{Instant, ServerState};

use crate::raft::{Applied, Proposal, Raft, RaftId};

/// So many leases without an answer of the others mean more than a slow network.
const LEASES: u32 = 4;
/// How long a leader that stops waits for another one.
const HAND_OVER_WAIT: Duration = Duration::from_secs(1);

/// The term that this node leads in, if it does.
pub fn leading_term(raft: &Raft) -> Option<u64> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    (metrics.state == ServerState::Leader).then_some(metrics.current_term)
}

/// The same, as long as more than half of the voters have answered it lately: without them nothing can be agreed, and
/// others may have elected another leader.
pub fn backed_term(raft: &Raft, lease: Duration) -> Option<u64> {
    let term = leading_term(raft)?;
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let alone = metrics.membership_config.membership().voter_ids().count() == 1;
    let heard = metrics.last_quorum_acked.as_ref().is_some_and(|at| at.elapsed() < lease * LEASES);
    (alone || heard).then_some(term)
}

pub async fn is_sure(raft: &Raft) -> bool {
    raft.ensure_linearizable(ReadPolicy::LeaseRead).await.is_ok()
}

/// Makes records facts; returns when the local image has them.
pub async fn propose(raft: &Raft, term: u64, records: Vec<millrace_metadata::Record>) -> Result<(), ApiError> {
    let proposal = Proposal { term, records: records.into() };
    match raft.client_write(proposal).await {
        Ok(response) => match response.data {
            Applied(true) => Ok(()),
            Applied(false) => Err(ErrorCode::NotController.into()),
        },
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => Err(ErrorCode::NotController.into()),
        Err(RaftError::APIError(e @ ClientWriteError::ChangeMembershipError(_)))
        | Err(RaftError::APIError(e @ ClientWriteError::PreconditionFailed(_)))
        | Err(RaftError::APIError(e @ ClientWriteError::LogEntryDiscarded(_))) => {
            Err(ApiError::new(ErrorCode::UnknownServerError, e.to_string()))
        }
        // Whether the entry survives is unknown: the client must look, not assume.
        Err(RaftError::Fatal(e)) => Err(ApiError::new(ErrorCode::UnknownServerError, e.to_string())),
    }
}

/// A leader that stops hands its leadership to the voter that is the furthest, so that nobody waits for an election
/// timeout.
pub async fn hand_over(raft: &Raft) {
    let mut metrics = raft.metrics();
    let heir = {
        let now = metrics.borrow_and_update();
        let voters: Vec<RaftId> = now.membership_config.membership().voter_ids().collect();
        let progress = now.replication.iter().flatten();
        let others = progress.filter(|(id, _)| **id != now.id && voters.contains(id));
        others.max_by_key(|(_, matched)| matched.as_ref().map(|id| id.index())).map(|(id, _)| *id)
    };
    let Some(heir) = heir else { return };
    let handed = async {
        raft.trigger().transfer_leader(heir).await.ok()?;
        while metrics.borrow_and_update().current_leader == Some(*raft.node_id()) {
            metrics.changed().await.ok()?;
        }
        Some(())
    };
    if tokio::time::timeout(HAND_OVER_WAIT, handed).await.is_err() {
        tracing::info!("no other controller took the leadership over in {HAND_OVER_WAIT:?}");
    }
}

/// Tells when the active controller here cannot decide any more, and when it can again.
pub async fn watch_quorum(raft: Raft, lease: Duration) {
    // A new leader, or one that slept, has no answer yet at the first look.
    const SURE: u32 = 3;
    let mut looks = 0;
    loop {
        tokio::time::sleep(lease).await;
        let (leads, backed) = (leading_term(&raft).is_some(), backed_term(&raft, lease).is_some());
        let before = looks;
        looks = if leads && !backed { before + 1 } else { 0 };
        if looks == SURE {
            tracing::warn!(
                "half of the controllers or more do not answer this one, which is active: topics, leaders and settings cannot change until they do"
            );
        } else if before >= SURE && backed {
            tracing::info!("more than half of the controllers answer again");
        }
    }
}

/// Returns why, when Raft stopped for good: it does not survive a log that cannot be written.
pub async fn died(raft: &Raft) -> String {
    let mut metrics = raft.metrics();
    loop {
        if let Err(fatal) = &metrics.borrow_and_update().running_state {
            return fatal.to_string();
        }
        if metrics.changed().await.is_err() {
            return "it stopped".to_owned();
        }
    }
}
