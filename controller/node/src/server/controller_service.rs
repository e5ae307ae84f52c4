//! The `Controller` service: commands, metadata watches, heartbeats and the quorum description.

use std::pin::Pin;

use futures::Stream;
use millrace_metadata::{ApiError, Command, ErrorCode, Reply};
use millrace_rpc::pb::controller_server::Controller as ControllerService;
use millrace_rpc::{command_from_pb, error_to_pb, pb, reply_to_pb};
use tokio::sync::mpsc;
use tonic::{Request, Response, Status, Streaming};

use crate::leader::observers::describe_quorum;
use crate::quorum::describe::quorum_to_pb;
use crate::raft::leadership::leader_term_with_quorum;
use crate::server::{Services, malformed};
use crate::transport::peer_identity::PeerIdentity;
use crate::transport::rpc::stream;

/// Heartbeat responses queued for a slow broker.
const HEARTBEAT_RESPONSES: usize = 2;

type Events<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl ControllerService for Services {
    async fn submit(&self, request: Request<pb::Command>) -> Result<Response<pb::SubmitReply>, Status> {
        let identity = PeerIdentity::of(&request);
        let command: Command = command_from_pb(self.accept(request)?).map_err(malformed)?;
        let allowed = match &identity {
            Some(identity) if !self.authenticator.is_open() => self.authenticator.check(identity, &command),
            _ => Ok(()),
        };
        let result: Result<Reply, ApiError> = match allowed {
            Ok(()) => self.heartbeats.decisions.submit(command).await,
            Err(denied) => Err(denied),
        };
        let (error, reply) = match &result {
            Ok(reply) => (None, Some(reply_to_pb(reply))),
            Err(error) => (Some(error_to_pb(error)), None),
        };
        let index = self.images.borrow().index;
        Ok(Response::new(pb::SubmitReply { error, reply, index }))
    }

    type WatchStream = Events<pb::WatchEvent>;

    async fn watch(&self, request: Request<pb::WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        // No header check: the first event names this cluster, and a watcher of another one disconnects.
        let events = self.watch_server.subscribe(request.get_ref())?;
        Ok(Response::new(Box::pin(stream(events))))
    }

    type AttendStream = Events<pb::HeartbeatStreamReply>;

    async fn attend(&self, request: Request<Streaming<pb::Heartbeat>>) -> Result<Response<Self::AttendStream>, Status> {
        let identity = PeerIdentity::of(&request);
        let requests = self.accept(request)?;
        let (out, responses) = mpsc::channel(HEARTBEAT_RESPONSES);
        tokio::spawn(self.heartbeats.clone().serve(requests, identity, out));
        Ok(Response::new(Box::pin(stream(responses))))
    }

    async fn quorum(&self, request: Request<pb::Blank>) -> Result<Response<pb::QuorumReply>, Status> {
        let pb::Blank {} = self.accept(request)?;
        let reply = match leader_term_with_quorum(&self.raft, self.lease) {
            Some(_) => {
                quorum_to_pb(&describe_quorum(&self.raft, &self.images, &self.activity, &self.heartbeats.liveness))
            }
            None => pb::QuorumReply {
                error: Some(error_to_pb(&ErrorCode::NotController.into())),
                ..pb::QuorumReply::default()
            },
        };
        Ok(Response::new(reply))
    }
}
