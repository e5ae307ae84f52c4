//! The `Controller` service: commands, metadata watches, heartbeats and the quorum description.

use std::pin::Pin;
use std::sync::Arc;

use futures::Stream;
use millrace_metadata::{ApiError, Command, ErrorCode, Reply};
use millrace_rpc::pb::controller_server::Controller as ControllerService;
use millrace_rpc::{command_from_pb, error_to_pb, pb, reply_to_pb};
use tokio::sync::mpsc;
use tonic::{Request, Response, Status, Streaming};

use crate::leader::observers::add_observers;
use crate::quorum::describe::{quorum_info, quorum_to_pb};
use crate::raft::leadership::leading_term;
use crate::server::{Serving, malformed};
use crate::transport::peer_identity::Badge;
use crate::transport::rpc::stream;

/// Answers to heartbeats that wait for a slow broker.
const ANSWERS: usize = 2;

type Events<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl ControllerService for Serving {
    async fn submit(&self, request: Request<pb::Command>) -> Result<Response<pb::SubmitReply>, Status> {
        let badge = Badge::of(&request);
        let command: Command = command_from_pb(self.accept(request)?).map_err(malformed)?;
        let allowed = match (&self.door, &badge) {
            (Some(door), Some(badge)) => door.check(badge, &command),
            _ => Ok(()),
        };
        let answer: Result<Reply, ApiError> = match allowed {
            Ok(()) => self.reception.asker.ask(command).await,
            Err(refused) => Err(refused),
        };
        let (error, reply) = match &answer {
            Ok(reply) => (None, Some(reply_to_pb(reply))),
            Err(error) => (Some(error_to_pb(error)), None),
        };
        let index = self.images.borrow().index;
        Ok(Response::new(pb::SubmitReply { error, reply, index }))
    }

    type WatchStream = Events<pb::WatchEvent>;

    async fn watch(&self, request: Request<pb::WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        // Whoever looks for another cluster hears the name of this one first, and leaves.
        let events = self.teller.tell(request.get_ref())?;
        Ok(Response::new(Box::pin(stream(events))))
    }

    type AttendStream = Events<pb::AttendReply>;

    async fn attend(&self, request: Request<Streaming<pb::Heartbeat>>) -> Result<Response<Self::AttendStream>, Status> {
        let badge = Badge::of(&request);
        let beats = self.accept(request)?;
        let (out, answers) = mpsc::channel(ANSWERS);
        tokio::spawn(self.reception.clone().serve(beats, badge, out));
        Ok(Response::new(Box::pin(stream(answers))))
    }

    async fn quorum(&self, request: Request<pb::Blank>) -> Result<Response<pb::QuorumReply>, Status> {
        let pb::Blank {} = self.accept(request)?;
        let reply = match leading_term(&self.raft) {
            Some(_) => {
                let mut quorum = quorum_info(&self.raft, &self.images, &self.contacts);
                let image = Arc::clone(&self.images.borrow());
                add_observers(&mut quorum, &image, &self.reception.presence, self.contacts.now_ms());
                quorum_to_pb(&quorum)
            }
            None => pb::QuorumReply {
                error: Some(error_to_pb(&ErrorCode::NotController.into())),
                ..pb::QuorumReply::default()
            },
        };
        Ok(Response::new(reply))
    }
}
