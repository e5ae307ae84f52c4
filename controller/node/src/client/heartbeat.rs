//! A broker's presence at the active controller: one stream that carries its heartbeats, and whose end says that it is
//! gone.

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

use crate::leader::decision_loop::Asker;
use crate::leader::heartbeat::unexpected;
use crate::quorum::leader_info::Standing;
use crate::raft::RaftId;
use crate::transport::rpc::{addressed, stream};

/// Heartbeats and answers that wait: one is under way at a time.
const QUEUE: usize = 2;
/// How long a stream may take to open.
const OPEN_WAIT: Duration = Duration::from_secs(2);
/// How long the active controller may take to answer a heartbeat before another one is looked for.
const BEAT_WAIT: Duration = Duration::from_secs(2);

/// A broker at the active controller.
pub struct Attendance {
    way: Way,
    standings: watch::Receiver<Standing>,
}

/// The active controller's answer to a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Heard {
    /// What it thinks of this broker.
    pub state: HeartbeatState,
    /// An image of this index shows all that was agreed before the answer. `None` if the controller was not sure that
    /// no other one had taken over.
    pub agreed: Option<u64>,
}

enum Way {
    Local(Asker, watch::Receiver<Arc<Image>>),
    Remote {
        at: RaftId,
        out: mpsc::Sender<pb::Heartbeat>,
        answers: Box<Streaming<pb::AttendReply>>,
        newest: Arc<AtomicU64>,
    },
}

fn gone(what: impl std::fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::NotController, format!("The active controller went away: {what}."))
}

impl Attendance {
    /// At the controller of this process.
    pub fn local(
        asker: Asker,
        images: watch::Receiver<Arc<Image>>,
        standings: watch::Receiver<Standing>,
    ) -> Attendance {
        Attendance { way: Way::Local(asker, images), standings }
    }

    /// At another one.
    pub async fn open(
        mut client: ControllerClient<Channel>,
        (cluster, at): (&str, RaftId),
        standings: watch::Receiver<Standing>,
        newest: Arc<AtomicU64>,
    ) -> Result<Attendance, ApiError> {
        let (out, beats) = mpsc::channel(QUEUE);
        let opening = client.attend(addressed(stream(beats), cluster, at));
        let opened = tokio::time::timeout(OPEN_WAIT, opening).await.map_err(|_| gone("no answer in time"))?;
        let answers = Box::new(opened.map_err(|status| gone(status.message()))?.into_inner());
        Ok(Attendance { way: Way::Remote { at, out, answers, newest }, standings })
    }

    /// Reports, and learns what the controller thinks of this broker.
    ///
    /// # Errors
    /// `STALE_BROKER_EPOCH` if the broker must register again. With any error this attendance has ended.
    pub async fn beat(&mut self, beat: Heartbeat) -> Result<Heard, ApiError> {
        let answered = async {
            match &mut self.way {
                Way::Local(asker, images) => {
                    let reply = asker.ask(Command::BrokerHeartbeat(beat)).await?;
                    let sure = asker.is_sure().await;
                    Ok((reply, sure.then(|| images.borrow().index)))
                }
                Way::Remote { out, answers, newest, .. } => {
                    out.send(heartbeat_to_pb(beat).ok_or_else(unexpected)?).await.map_err(|_| gone("closed"))?;
                    let answer = answers.message().await.map_err(|status| gone(status.message()))?;
                    let answer = answer.ok_or_else(|| gone("it stopped"))?;
                    newest.fetch_max(answer.index, Ordering::Relaxed);
                    let agreed = answer.sure.then_some(answer.index);
                    Ok((answer_from_pb(answer)?, agreed))
                }
            }
        };
        let answered: Result<(Reply, Option<u64>), ApiError> =
            tokio::time::timeout(BEAT_WAIT, answered).await.map_err(|_| gone("no answer in time"))?;
        match answered? {
            (Reply::BrokerHeartbeat(state), agreed) => Ok(Heard { state: state?, agreed }),
            _ => Err(unexpected()),
        }
    }

    /// Returns when the controller went away, or another one leads. Between heartbeats only.
    pub async fn ended(&mut self) {
        let at = match &self.way {
            Way::Local(asker, _) => asker.node,
            Way::Remote { at, .. } => *at,
        };
        let deposed = self.standings.wait_for(|s| s.leader.is_some_and(|leader| leader != at));
        match &mut self.way {
            Way::Local(..) => drop(deposed.await),
            Way::Remote { answers, .. } => {
                tokio::select! {
                    // Nothing is due: whatever comes means that the stream is of no use any more.
                    _ = answers.message() => {}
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

fn answer_from_pb(answer: pb::AttendReply) -> Result<Reply, ApiError> {
    if let Some(error) = answer.error {
        return Err(error_from_pb(error).unwrap_or_else(|_| unexpected()));
    }
    let kind = answer.reply.map(pb::reply::Kind::Heartbeat);
    reply_from_pb(pb::Reply { kind }).map_err(|_| unexpected())
}
