//! The `Quorum` service: identification, bootstrap, voter changes, and the failure detector's stream.

use std::pin::Pin;

use futures::Stream;
use millrace_metadata::features::ranges;
use millrace_rpc::pb::quorum_server::Quorum as QuorumService;
use millrace_rpc::{error_to_pb, pb};
use openraft::async_runtime::watch::WatchReceiver;
use tonic::{Request, Response, Status};

use crate::quorum::identify::PeerInfo;
use crate::quorum::voter_change::{Change, Kind};
use crate::raft::controller_id;
use crate::server::Services;
use crate::transport::peer_identity::{PeerIdentity, require_node};

/// This controller's identity and view of the quorum, and its current term.
fn peer_info(services: &Services) -> (PeerInfo, u64) {
    let metrics = services.raft.metrics();
    let metrics = metrics.borrow_watched();
    let membership = metrics.membership_config.membership();
    let nodes: std::collections::BTreeMap<_, _> = membership.nodes().map(|(id, peer)| (*id, peer.clone())).collect();

    let peer_info = PeerInfo {
        node: controller_id(metrics.id),
        dir: services.dir,
        cluster_id: services.cluster.to_string(),
        configured_cluster_id: String::new(),
        pristine: metrics.last_log_index.is_none() && metrics.current_term == 0,
        may_be_rolled_back: services.vote_gate.may_be_rolled_back(),
        voters: membership.voter_ids().collect(),
        nodes,
        leader: metrics.current_leader,
        last: services.log.last(),
        features: ranges(services.features),
        levels: services.images.borrow().features.clone(),
    };

    (peer_info, metrics.current_term)
}

#[tonic::async_trait]
impl QuorumService for Services {
    async fn identify(&self, _: Request<pb::Blank>) -> Result<Response<pb::IdentifyResponse>, Status> {
        let (peer_info, term) = peer_info(self);
        Ok(Response::new(peer_info.to_pb(term)))
    }

    async fn found(&self, request: Request<pb::BootstrapRequest>) -> Result<Response<pb::Blank>, Status> {
        // A retry: the bootstrapping controller missed the first response.
        if request.get_ref().cluster_id == *self.cluster {
            return Ok(Response::new(pb::Blank {}));
        }
        Err(Status::permission_denied(format!("it belongs to cluster {}", self.cluster)))
    }

    async fn change(&self, request: Request<pb::QuorumChange>) -> Result<Response<pb::QuorumChangeReply>, Status> {
        let identity = PeerIdentity::of(&request);
        let change = Change::from_pb(self.accept(request)?).map_err(|e| Status::invalid_argument(e.to_string()))?;
        if let Kind::Observe(peer) | Kind::Replace(peer) = &change.kind {
            require_node(identity.as_ref(), peer.controller)?;
        }
        let changed = self.members.change(change).await;
        Ok(Response::new(pb::QuorumChangeReply { error: changed.err().map(|e| error_to_pb(&e)) }))
    }

    type PulseStream = Pin<Box<dyn Stream<Item = Result<pb::Blank, Status>> + Send>>;

    async fn pulse(&self, request: Request<pb::Blank>) -> Result<Response<Self::PulseStream>, Status> {
        let pb::Blank {} = self.accept(request)?;
        let mut stopping = self.stopping.clone();
        let until_stop = futures::stream::once(async move {
            // Nothing is ever sent; shutdown drops the sender.
            drop(stopping.changed().await);
            Err(Status::unavailable("the controller is shutting down"))
        });
        Ok(Response::new(Box::pin(until_stop)))
    }
}
