//! The broker's side of the heartbeat stream to the active controller. The controller treats the end of the stream as a
//! sign that the broker died.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use millrace_metadata::command::{Heartbeat, HeartbeatState};
use millrace_metadata::{ApiError, Command, ErrorCode, Image, Reply};
use millrace_rpc::pb::controller_client::ControllerClient;
use millrace_rpc::{command_to_pb, error_from_pb, pb, reply_from_pb};
use tokio::sync::{mpsc, watch};
use tonic::Streaming;
use tonic::transport::Channel;

use crate::leader::decision_loop::DecisionHandle;
use crate::leader::heartbeat::unexpected;
use crate::quorum::leader_info::LeaderInfo;
use crate::raft::RaftId;
use crate::transport::rpc::{addressed, stream};

/// Queued heartbeats; only one is in flight at a time.
const QUEUE: usize = 2;
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for a heartbeat response, after which the broker looks for another controller.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(2);

/// A broker's heartbeat session with the active controller.
pub struct HeartbeatSession {
    route: Route,
    leader_info: watch::Receiver<LeaderInfo>,
}

/// The active controller's response to a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeartbeatResponse {
    /// The broker's state, as the controller sees it.
    pub state: HeartbeatState,
    /// An image at this index includes everything committed before the response. `None` if the controller held no
    /// leader lease, so that another one may have taken over.
    pub committed_index: Option<u64>,
}

enum Route {
    Local(DecisionHandle, watch::Receiver<Arc<Image>>),
    Remote {
        leader_id: RaftId,
        sender: mpsc::Sender<pb::Heartbeat>,
        responses: Box<Streaming<pb::HeartbeatStreamReply>>,
        leader_index: Arc<AtomicU64>,
    },
}

fn disconnected(what: impl std::fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::NotController, format!("Lost the connection to the active controller: {what}."))
}

impl HeartbeatSession {
    /// A session with the controller in this process.
    pub fn local(
        decisions: DecisionHandle,
        images: watch::Receiver<Arc<Image>>,
        leader_info: watch::Receiver<LeaderInfo>,
    ) -> HeartbeatSession {
        HeartbeatSession { route: Route::Local(decisions, images), leader_info }
    }

    /// Opens a stream to a remote controller.
    pub async fn open(
        mut client: ControllerClient<Channel>,
        cluster: &str,
        leader_id: RaftId,
        leader_info: watch::Receiver<LeaderInfo>,
        leader_index: Arc<AtomicU64>,
    ) -> Result<HeartbeatSession, ApiError> {
        let (sender, requests) = mpsc::channel(QUEUE);
        let opening = client.attend(addressed(stream(requests), cluster, leader_id));
        let opened =
            tokio::time::timeout(OPEN_TIMEOUT, opening).await.map_err(|_| disconnected("the request timed out"))?;
        let responses = Box::new(opened.map_err(|status| disconnected(status.message()))?.into_inner());
        Ok(HeartbeatSession { route: Route::Remote { leader_id, sender, responses, leader_index }, leader_info })
    }

    /// Sends one heartbeat and waits for the response.
    ///
    /// # Errors
    /// `STALE_BROKER_EPOCH` if the broker must register again, and `INCONSISTENT_CLUSTER_ID` if its metadata is of an
    /// abandoned history. Any error ends the session.
    pub async fn send(&mut self, beat: Heartbeat) -> Result<HeartbeatResponse, ApiError> {
        let result = async {
            match &mut self.route {
                Route::Local(decisions, images) => {
                    let reply = decisions.submit(Command::BrokerHeartbeat(beat)).await?;
                    let has_lease = decisions.has_lease().await;
                    // Read after the lease check, so that the index covers every commit before it.
                    let agreed = if has_lease { Some(images.borrow().index) } else { None };
                    Ok((reply, agreed))
                }
                Route::Remote { sender, responses, leader_index, .. } => {
                    sender
                        .send(heartbeat_to_pb(beat).ok_or_else(unexpected)?)
                        .await
                        .map_err(|_| disconnected("closed"))?;
                    let response = responses.message().await.map_err(|status| disconnected(status.message()))?;
                    let response = response.ok_or_else(|| disconnected("it stopped"))?;
                    leader_index.fetch_max(response.index, Ordering::Relaxed);
                    let agreed = response.has_lease.then_some(response.index);
                    Ok((response_from_pb(response)?, agreed))
                }
            }
        };

        let result: Result<(Reply, Option<u64>), ApiError> =
            tokio::time::timeout(HEARTBEAT_TIMEOUT, result).await.map_err(|_| disconnected("the request timed out"))?;
        match result? {
            (Reply::BrokerHeartbeat(state), agreed) => Ok(HeartbeatResponse { state: state?, committed_index: agreed }),
            _ => Err(unexpected()),
        }
    }

    /// Returns when the stream closes or the leader changes. Call it only between heartbeats.
    pub async fn closed(&mut self) {
        let leader_id = match &self.route {
            Route::Local(decisions, _) => decisions.node,
            Route::Remote { leader_id, .. } => *leader_id,
        };
        let deposed = self.leader_info.wait_for(|s| s.leader.is_some_and(|leader| leader != leader_id));

        match &mut self.route {
            Route::Local(..) => drop(deposed.await),
            Route::Remote { responses, .. } => {
                tokio::select! {
                    // No response is outstanding, so any event means that the stream is unusable.
                    _ = responses.message() => {}
                    _ = deposed => {}
                }
            }
        }
    }
}

fn heartbeat_to_pb(beat: Heartbeat) -> Option<pb::Heartbeat> {
    match command_to_pb(&Command::BrokerHeartbeat(beat)).kind {
        Some(pb::command::Kind::Heartbeat(beat)) => Some(beat),
        _ => None,
    }
}

fn response_from_pb(response: pb::HeartbeatStreamReply) -> Result<Reply, ApiError> {
    if let Some(error) = response.error {
        return Err(error_from_pb(error).unwrap_or_else(|_| unexpected()));
    }
    let kind = response.reply.map(pb::reply::Kind::Heartbeat);
    reply_from_pb(pb::Reply { kind }).map_err(|_| unexpected())
}
