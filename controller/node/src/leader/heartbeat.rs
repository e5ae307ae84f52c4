//! Serves the heartbeat stream of one broker. The end of the stream makes the broker a suspect.

use std::sync::Arc;

use millrace_metadata::{ApiError, Command, ErrorCode, Image, Reply};
use millrace_rpc::{command_from_pb, error_to_pb, pb, reply_to_pb};
use tokio::sync::{mpsc, watch};
use tonic::{Status, Streaming};

use crate::leader::broker_liveness::{Presence, Stay};
use crate::leader::decision_loop::Asker;
use crate::transport::peer_identity::{Badge, must_be};

pub type Answers = mpsc::Sender<Result<pb::AttendReply, Status>>;

pub fn unexpected() -> ApiError {
    ApiError::new(ErrorCode::UnknownServerError, "The active controller gave an unexpected answer.")
}

fn answer_to_pb(answer: &Result<Reply, ApiError>, index: u64, sure: bool) -> pb::AttendReply {
    let error = |error: &ApiError| pb::AttendReply { error: Some(error_to_pb(error)), reply: None, index, sure: false };
    match answer {
        Ok(Reply::BrokerHeartbeat(Err(refused))) | Err(refused) => error(refused),
        Ok(reply) => match reply_to_pb(reply).kind {
            Some(pb::reply::Kind::Heartbeat(reply)) => pb::AttendReply { error: None, reply: Some(reply), index, sure },
            _ => error(&unexpected()),
        },
    }
}

/// What receiving brokers needs.
#[derive(Clone)]
pub struct Reception {
    pub asker: Asker,
    pub presence: Arc<Presence>,
    pub images: watch::Receiver<Arc<Image>>,
    /// Its sender is dropped when the controller stops.
    pub stopping: watch::Receiver<()>,
}

impl Reception {
    /// Serves one broker's stream to its end, which is the first refusal at the latest.
    pub async fn serve(mut self, mut beats: Streaming<pb::Heartbeat>, badge: Option<Badge>, out: Answers) {
        let mut stay: Option<Stay> = None;
        loop {
            let beat = tokio::select! {
                beat = beats.message() => beat,
                _ = self.stopping.changed() => return,
            };
            let Ok(Some(beat)) = beat else { return };
            let command = command_from_pb(pb::Command { kind: Some(pb::command::Kind::Heartbeat(beat)) });
            let Ok(Command::BrokerHeartbeat(beat)) = command else {
                drop(out.send(Err(Status::invalid_argument("this is no heartbeat"))).await);
                return;
            };
            let (broker, epoch) = (beat.broker, beat.broker_epoch);
            if let Err(stranger) = must_be(badge.as_ref(), broker) {
                drop(out.send(Err(stranger)).await);
                return;
            }
            let answer = self.asker.ask(Command::BrokerHeartbeat(beat)).await;
            let refused = !matches!(answer, Ok(Reply::BrokerHeartbeat(Ok(_))));
            // In this order: the image is at least as new as what the controller is sure of.
            let sure = !refused && self.asker.is_sure().await;
            let index = self.images.borrow().index;
            if !refused && stay.is_none() {
                stay = Some(self.presence.come(broker, epoch));
            }
            if out.send(Ok(answer_to_pb(&answer, index, sure))).await.is_err() || refused {
                return;
            }
        }
    }
}
