//! The way to the other controllers. Every call names the cluster and the node that it is meant for, so that an
//! address that was given to another node does not answer.

use std::fmt::Display;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use millrace_metadata::Image;
use millrace_rpc::pb::raft_client::RaftClient;
use millrace_rpc::{DecodeError, pb};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::v2::RaftNetworkV2;
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::raft::codec::{snapshot_meta_to_pb, vote_from_pb, vote_to_pb};
use crate::raft::log::Log;
use crate::raft::messages::{append_to_pb, appended_from_pb, transfer_to_pb, vote_request_to_pb, voted_from_pb};
use crate::raft::peer_activity::Contacts;
use crate::raft::{Peer, RaftId, Snapshot, Types, Vote, snapshot};
use crate::transport::address_book::Places;
use crate::transport::rpc::{MESSAGE_MAX, addressed};

/// How long a controller may take to make entries durable. Sent again before that, they would only cost more.
const APPEND_WAIT: Duration = Duration::from_secs(2);
/// Between two attempts to reach another controller: one that comes back waits for this until it is caught up.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Makes the connections of one controller.
pub struct Network {
    pub cluster: Arc<str>,
    pub places: Places,
    pub contacts: Arc<Contacts>,
    pub log: Log,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Connection;

    async fn new_client(&mut self, target: RaftId, peer: &Peer) -> Connection {
        let (host, port) = self.places.of(peer);
        let client = self.places.dialer.channel(host, port).map(|channel| {
            RaftClient::new(channel).max_decoding_message_size(MESSAGE_MAX).max_encoding_message_size(MESSAGE_MAX)
        });
        let contacts = Arc::clone(&self.contacts);
        Connection { cluster: Arc::clone(&self.cluster), target, client, contacts, log: self.log.clone() }
    }
}

/// The way to one other controller.
pub struct Connection {
    cluster: Arc<str>,
    target: RaftId,
    client: Option<RaftClient<Channel>>,
    contacts: Arc<Contacts>,
    log: Log,
}

fn unreachable(why: impl Display) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::from_string(why))
}

fn malformed(error: DecodeError) -> RPCError<Types> {
    RPCError::Network(NetworkError::new(&error))
}

async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, RPCError<Types>> {
    match tokio::time::timeout(limit, call).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(unreachable(status)),
        Err(_) => Err(unreachable("no answer in time")),
    }
}

impl Connection {
    fn parts<T>(&mut self, message: T) -> Result<(&mut RaftClient<Channel>, Request<T>), RPCError<Types>> {
        let request = addressed(message, &self.cluster, self.target);
        let client = self.client.as_mut().ok_or_else(|| unreachable("the controller has no usable address"))?;
        Ok((client, request))
    }
}

impl RaftNetworkV2<Types> for Connection {
    type SnapshotData = Arc<Image>;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        let sent = request.entries.last().map(|e| e.log_id).or(request.prev_log_id);
        let (sent_ms, end) = (self.contacts.now_ms(), self.log.last_id());
        let limit = if request.entries.is_empty() { option.hard_ttl() } else { option.soft_ttl().max(APPEND_WAIT) };
        let (client, request) = self.parts(append_to_pb(&request))?;
        let answer = appended_from_pb(within(limit, client.append(request)).await?).map_err(malformed)?;
        let whole = sent >= end && matches!(answer, AppendEntriesResponse::Success);
        self.contacts.answered(self.target, sent_ms, whole);
        Ok(answer)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let (client, request) = self.parts(vote_request_to_pb(&request))?;
        voted_from_pb(within(option.soft_ttl(), client.vote(request)).await?).map_err(malformed)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let (client, request) = self.parts(vote_request_to_pb(&request))?;
        voted_from_pb(within(option.soft_ttl(), client.pre_vote(request)).await?).map_err(malformed)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let chunks = chunks(&vote, &snapshot);
        let (client, request) = self.parts(futures::stream::iter(chunks))?;
        let sent = within(option.soft_ttl(), client.snapshot(request));
        tokio::select! {
            response = sent => {
                let vote = response?.vote.ok_or(DecodeError::Unknown("vote")).map_err(malformed)?;
                Ok(SnapshotResponse::new(vote_from_pb(&vote)))
            }
            closed = cancel => Err(StreamingError::Closed(closed)),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RETRY_PAUSE)))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let (client, request) = self.parts(transfer_to_pb(&request))?;
        within(option.soft_ttl(), client.transfer_leader(request)).await?;
        Ok(Ok(()))
    }
}

fn chunks(vote: &Vote, snapshot: &Snapshot) -> Vec<pb::SnapshotChunk> {
    let image = &snapshot.snapshot;
    let head = pb::SnapshotChunk {
        vote: Some(vote_to_pb(vote)),
        meta: Some(snapshot_meta_to_pb(&snapshot.meta)),
        index: image.index,
        term: image.term,
        ..pb::SnapshotChunk::default()
    };
    let body = snapshot::chunks(image).map(|records| pb::SnapshotChunk { records, ..pb::SnapshotChunk::default() });
    let end = pb::SnapshotChunk { last: true, ..pb::SnapshotChunk::default() };
    std::iter::once(head).chain(body).chain([end]).collect()
}
