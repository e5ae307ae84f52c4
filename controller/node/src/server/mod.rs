//! What this controller serves: Raft to its peers, commands to brokers and other controllers.

mod controller_service;
pub mod metadata_stream;
mod quorum_service;
mod raft_service;

use std::sync::Arc;
use std::time::Duration;

use millrace_metadata::features::Feature;
use millrace_metadata::{DirId, Image};
use millrace_rpc::DecodeError;
use millrace_rpc::pb::controller_server::ControllerServer;
use millrace_rpc::pb::quorum_server::QuorumServer;
use millrace_rpc::pb::raft_server::RaftServer;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tonic::transport::Server;
use tonic::{Request, Status};

use crate::leader::heartbeat::Reception;
use crate::quorum::membership::Members;
use crate::raft::log::Log;
use crate::raft::peer_activity::Contacts;
use crate::raft::{Raft, RaftId};
use crate::server::metadata_stream::Teller;
use crate::transport::address_book::Places;
use crate::transport::dialer::{PING_EVERY, PING_WAIT};
use crate::transport::peer_auth::{Door, serve_at};
use crate::transport::rpc::{CLUSTER_KEY, MESSAGE_MAX, NODE_KEY, check_protocol};

/// Calls of one connection that are served at the same time.
const CALLS_PER_CONNECTION: usize = 256;

/// What the services work on.
#[derive(Clone)]
pub struct Serving {
    pub raft: Raft,
    pub cluster: Arc<str>,
    pub me: RaftId,
    pub reception: Reception,
    pub teller: Teller,
    pub images: watch::Receiver<Arc<Image>>,
    pub dir: DirId,
    pub contacts: Arc<Contacts>,
    pub members: Members,
    pub places: Places,
    pub log: Log,
    /// What this software supports.
    pub features: &'static [Feature],
    /// How long a voter keeps its word to a leader that is silent.
    pub lease: Duration,
    /// Who comes in; `None`: everybody.
    pub door: Option<Arc<Door>>,
    /// Its sender is dropped when the controller stops.
    pub stopping: watch::Receiver<()>,
}

/// Serves until the sender of `stop` is dropped.
pub async fn serve(serving: Serving, listener: TcpListener, mut stop: watch::Receiver<()>) {
    let raft = RaftServer::new(serving.clone()).max_decoding_message_size(MESSAGE_MAX);
    let controller = ControllerServer::new(serving.clone()).max_decoding_message_size(MESSAGE_MAX);
    let door = serving.door.clone();
    let quorum = QuorumServer::new(serving);
    let server = Server::builder()
        .concurrency_limit_per_connection(CALLS_PER_CONNECTION)
        .tcp_nodelay(true)
        .http2_keepalive_interval(Some(PING_EVERY))
        .http2_keepalive_timeout(Some(PING_WAIT));
    let mut server = server;
    let router = server.add_service(raft).add_service(controller).add_service(quorum);
    let stopped = async {
        // Nothing is ever sent.
        stop.changed().await.ok();
    };
    if let Err(error) = serve_at(router, (listener, door), stopped).await {
        tracing::error!(%error, "the controller's listener stopped");
    }
}

fn malformed(error: DecodeError) -> Status {
    Status::invalid_argument(error.to_string())
}

impl Serving {
    /// The message, if it is meant for this node of this cluster.
    pub fn accept<T>(&self, request: Request<T>) -> Result<T, Status> {
        let metadata = request.metadata();
        let cluster = metadata.get(CLUSTER_KEY).and_then(|v| v.to_str().ok());
        if cluster != Some(&*self.cluster) {
            return Err(Status::permission_denied(format!("this is cluster {}", self.cluster)));
        }
        let node = metadata.get(NODE_KEY).and_then(|v| v.to_str().ok()).and_then(|v| v.parse().ok());
        if node != Some(self.me) {
            return Err(Status::permission_denied(format!("this is node {}", self.me)));
        }
        check_protocol(metadata)?;
        Ok(request.into_inner())
    }
}
