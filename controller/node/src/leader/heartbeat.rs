//! Serves the heartbeat stream of one broker. The end of the stream makes the broker a suspect.

use std::sync::Arc;

use millrace_metadata::command::Heartbeat;
use millrace_metadata::{ApiError, Command, ErrorCode, Image, Reply};
use millrace_rpc::{command_from_pb, error_to_pb, pb, reply_to_pb};
use tokio::sync::{mpsc, watch};
use tonic::{Status, Streaming};

use crate::leader::broker_liveness::{BrokerLiveness, StreamGuard};
use crate::leader::decision_loop::DecisionHandle;
use crate::raft::log::Log;
use crate::transport::peer_identity::{PeerIdentity, require_node};

pub type Responses = mpsc::Sender<Result<pb::HeartbeatStreamReply, Status>>;

pub fn unexpected() -> ApiError {
    ApiError::new(ErrorCode::UnknownServerError, "The active controller sent an unexpected response.")
}

fn response_to_pb(result: &Result<Reply, ApiError>, index: u64, has_lease: bool) -> pb::HeartbeatStreamReply {
    match result {
        Ok(Reply::BrokerHeartbeat(Err(rejected))) | Err(rejected) => error_response(rejected, index),
        Ok(reply) => match reply_to_pb(reply).kind {
            Some(pb::reply::Kind::Heartbeat(reply)) => {
                pb::HeartbeatStreamReply { error: None, reply: Some(reply), index, has_lease }
            }
            _ => error_response(&unexpected(), index),
        },
    }
}

fn error_response(error: &ApiError, index: u64) -> pb::HeartbeatStreamReply {
    pb::HeartbeatStreamReply { error: Some(error_to_pb(error)), reply: None, index, has_lease: false }
}

/// The controller's side of heartbeat streams.
#[derive(Clone)]
pub struct HeartbeatServer {
    pub decisions: DecisionHandle,
    pub liveness: Arc<BrokerLiveness>,
    pub log: Log,
    pub images: watch::Receiver<Arc<Image>>,
    /// Closes when the controller stops.
    pub stopping: watch::Receiver<()>,
}

impl HeartbeatServer {
    async fn decide(&self, beat: Heartbeat) -> Result<Reply, ApiError> {
        // A leader has every committed entry. This one may have caught up and won its election during the lease check.
        if beat.applied > self.log.last().1 && self.decisions.has_lease().await && beat.applied > self.log.last().1 {
            let why =
                format!("The broker has seen index {} of the metadata, which the controllers lack.", beat.applied);
            return Err(ApiError::new(ErrorCode::InconsistentClusterId, why));
        }
        self.decisions.submit(Command::BrokerHeartbeat(beat)).await
    }

    /// Serves one broker's stream until it closes or a heartbeat is rejected.
    pub async fn serve(
        mut self,
        mut requests: Streaming<pb::Heartbeat>,
        identity: Option<PeerIdentity>,
        out: Responses,
    ) {
        let mut guard: Option<StreamGuard> = None;
        loop {
            let beat = tokio::select! {
                beat = requests.message() => beat,
                _ = self.stopping.changed() => return,
            };
            let Ok(Some(beat)) = beat else { return };

            let command = command_from_pb(pb::Command { kind: Some(pb::command::Kind::Heartbeat(beat)) });
            let Ok(Command::BrokerHeartbeat(beat)) = command else {
                drop(out.send(Err(Status::invalid_argument("invalid heartbeat"))).await);
                return;
            };

            let broker = beat.broker;
            let epoch = beat.broker_epoch;
            if let Err(denied) = require_node(identity.as_ref(), broker) {
                drop(out.send(Err(denied)).await);
                return;
            }

            let result = self.decide(beat).await;
            let rejected = !matches!(result, Ok(Reply::BrokerHeartbeat(Ok(_))));
            // Check the lease before reading the index, so that the image is at least as new as the lease check.
            let has_lease = !rejected && self.decisions.has_lease().await;
            let index = self.images.borrow().index;
            if !rejected && guard.is_none() {
                guard = Some(self.liveness.connect(broker, epoch));
            }
            if out.send(Ok(response_to_pb(&result, index, has_lease))).await.is_err() || rejected {
                return;
            }
        }
    }
}
