//! Finds the active controller and sends it commands, retrying when that is safe.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use millrace_metadata::command::ConfigOpKind;
use millrace_metadata::link::LinkCommand;
use millrace_metadata::{ApiError, Command, ErrorCode, Image, Reply};
use millrace_rpc::pb::controller_client::ControllerClient;
use millrace_rpc::{command_to_pb, error_from_pb, pb, reply_from_pb};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Code;
use tonic::transport::Channel;

use crate::client::heartbeat::HeartbeatSession;
use crate::leader::decision_loop::DecisionHandle;
use crate::quorum::describe::{QuorumInfo, quorum_from_pb};
use crate::quorum::leader_info::LeaderInfo;
use crate::raft::{Peer, RaftId};
use crate::transport::dialer::Dialer;
use crate::transport::rpc::{MESSAGE_MAX, addressed, reason};

/// How long a command waits for a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Backoff between attempts; a leader change ends it early.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// Timeout for the active controller's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the local image may take to reach the committed index.
const IMAGE_TIMEOUT: Duration = Duration::from_secs(10);

type Client = ControllerClient<Channel>;

/// A client of whichever node is the active controller.
pub struct ActiveController {
    pub cluster: Arc<str>,
    pub dialer: Dialer,
    pub leader_info: watch::Receiver<LeaderInfo>,
    pub images: watch::Receiver<Arc<Image>>,
    /// The controller in this process, if any.
    pub local: Option<DecisionHandle>,
    /// The highest Raft index that the active controller is known to have applied.
    pub leader_index: Arc<AtomicU64>,
    client: Mutex<Option<(RaftId, Peer, Client)>>,
}

/// The outcome of one attempt.
enum Attempt {
    Completed(Result<Reply, ApiError>),
    /// The command was not executed.
    NotExecuted(ApiError),
    /// The command may have been executed.
    Unknown(ApiError),
}

fn not_controller() -> ApiError {
    ApiError::new(ErrorCode::NotController, "There is no active controller at the moment.")
}

fn unknown(what: impl std::fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::UnknownServerError, what.to_string())
}

fn connection_lost(what: impl std::fmt::Display) -> ApiError {
    let text = format!(
        "The active controller was lost before it responded; the change may or may not have been applied ({what})."
    );
    ApiError::new(ErrorCode::RequestTimedOut, text)
}

fn not_reachable(cause: &str) -> ApiError {
    let text = format!("The active controller cannot be reached ({cause}); nothing was changed.");
    ApiError::new(ErrorCode::RequestTimedOut, text)
}

impl ActiveController {
    pub fn new(
        cluster: Arc<str>,
        dialer: Dialer,
        leader_info: watch::Receiver<LeaderInfo>,
        images: watch::Receiver<Arc<Image>>,
        local: Option<DecisionHandle>,
        leader_index: Arc<AtomicU64>,
    ) -> ActiveController {
        ActiveController { cluster, dialer, leader_info, images, local, leader_index, client: Mutex::new(None) }
    }

    /// A gRPC client for the active controller, if its address is known.
    fn client(&self) -> Option<(RaftId, Client)> {
        let leader_info = self.leader_info.borrow();
        let (id, peer) = leader_info.active()?;
        let mut cached = self.client.lock();
        match &*cached {
            Some((known, at, client)) if *known == id && at == peer => Some((id, client.clone())),
            _ => {
                let client = ControllerClient::new(self.dialer.channel(&peer.host, peer.port)?)
                    .max_decoding_message_size(MESSAGE_MAX)
                    .max_encoding_message_size(MESSAGE_MAX);
                *cached = Some((id, peer.clone(), client.clone()));
                Some((id, client))
            }
        }
    }

    /// Submits the command and returns once the local image reflects it.
    pub async fn submit(&self, command: Command) -> Result<Reply, ApiError> {
        self.submit_retrying(command, LEADER_TIMEOUT).await
    }

    /// As [`ActiveController::submit`], with no retry after `retry_for`.
    pub async fn submit_retrying(&self, command: Command, retry_for: Duration) -> Result<Reply, ApiError> {
        let deadline = Instant::now() + retry_for;
        // A later attempt must not report that the command was never executed.
        let mut unknown_outcome = None;
        let mut leader_info = self.leader_info.clone();

        loop {
            leader_info.borrow_and_update();
            let error = match self.attempt(&command).await {
                Attempt::Completed(result) => return result,
                Attempt::NotExecuted(error) => error,
                Attempt::Unknown(error) if is_idempotent(&command) => unknown_outcome.insert(error).clone(),
                Attempt::Unknown(error) => return Err(error),
            };
            if Instant::now() >= deadline {
                return Err(unknown_outcome.unwrap_or(error));
            }

            if let Ok(Err(_)) = tokio::time::timeout(RETRY_BACKOFF, leader_info.changed()).await {
                return Err(unknown("the controller is shutting down"));
            }
        }
    }

    async fn attempt(&self, command: &Command) -> Attempt {
        let leader = self.leader_info.borrow().leader;
        // Skip a deposed local controller: it may still be blocked on an earlier proposal.
        if let Some(decisions) = self.local.as_ref().filter(|local| leader.is_none_or(|id| id == local.node)) {
            match decisions.submit(command.clone()).await {
                // The command was not executed here, so another controller may execute it.
                Err(error) if error.code == ErrorCode::NotController => {}
                result => return Attempt::Completed(result),
            }
        }
        let Some((id, mut client)) = self.client() else {
            return Attempt::NotExecuted(not_controller());
        };
        if needs_probe(command)
            && let Err(error) = self.probe(id, &mut client).await
        {
            return Attempt::NotExecuted(error);
        }

        let sent = client.submit(addressed(command_to_pb(command), &self.cluster, id));
        let result = tokio::select! {
            result = tokio::time::timeout(RESPONSE_TIMEOUT, sent) => result,
            () = self.deposed(id) => return Attempt::Unknown(connection_lost("the leader changed")),
        };
        match result {
            Ok(Ok(response)) => self.handle_response(response.into_inner()).await,
            // Rejected before execution: the address now belongs to another node.
            Ok(Err(status)) if status.code() == Code::PermissionDenied => Attempt::NotExecuted(not_controller()),
            Ok(Err(status)) => Attempt::Unknown(connection_lost(status.message())),
            Err(_) => Attempt::Unknown(connection_lost("the request timed out")),
        }
    }

    /// Checks that controller `id` responds and has a majority. An open connection proves neither.
    async fn probe(&self, id: RaftId, client: &mut Client) -> Result<(), ApiError> {
        let sent = client.quorum(addressed(pb::Blank {}, &self.cluster, id));
        let result = tokio::select! {
            result = tokio::time::timeout(RESPONSE_TIMEOUT, sent) => result,
            () = self.deposed(id) => return Err(not_controller()),
        };

        match result {
            Ok(Ok(response)) if response.get_ref().error.is_none() => Ok(()),
            Ok(Ok(_)) => Err(not_controller()),
            Ok(Err(status)) => Err(not_reachable(&reason(&status))),
            Err(_) => Err(not_reachable("no response")),
        }
    }

    async fn handle_response(&self, response: pb::SubmitReply) -> Attempt {
        if let Some(error) = response.error {
            let error = error_from_pb(error).unwrap_or_else(unknown);
            let not_executed = error.code == ErrorCode::NotController;
            return if not_executed { Attempt::NotExecuted(error) } else { Attempt::Completed(Err(error)) };
        }

        self.leader_index.fetch_max(response.index, Ordering::Relaxed);
        let mut images = self.images.clone();
        let applied = images.wait_for(|image| image.index >= response.index);
        if !matches!(tokio::time::timeout(IMAGE_TIMEOUT, applied).await, Ok(Ok(_))) {
            let text = "The change is committed, but this node has not applied it yet.";
            return Attempt::Completed(Err(ApiError::new(ErrorCode::RequestTimedOut, text)));
        }

        let reply = response.reply.ok_or_else(|| unknown("the active controller sent no reply"));
        Attempt::Completed(reply.and_then(|reply| reply_from_pb(reply).map_err(unknown)))
    }

    /// Whether this process is the only member of the quorum.
    pub fn is_standalone(&self) -> bool {
        let leader_info = self.leader_info.borrow();
        self.local.as_ref().is_some_and(|local| leader_info.nodes.keys().eq([&local.node]))
    }

    /// Returns when a node other than `id` becomes the leader.
    async fn deposed(&self, id: RaftId) {
        let mut leader_info = self.leader_info.clone();
        if leader_info.wait_for(|s| s.leader.is_some_and(|leader| leader != id)).await.is_err() {
            // No more leader updates will arrive; the caller has its own timeout.
            std::future::pending::<()>().await;
        }
    }

    /// Fetches the quorum description from the active controller.
    pub async fn quorum(&self) -> Result<QuorumInfo, ApiError> {
        let (id, mut client) = self.client().ok_or_else(not_controller)?;
        let request = client.quorum(addressed(pb::Blank {}, &self.cluster, id));
        let result = tokio::time::timeout(IMAGE_TIMEOUT, request).await.map_err(|_| not_controller())?;
        let reply = result.map_err(|_| not_controller())?.into_inner();
        match reply.error {
            Some(error) => Err(error_from_pb(error).unwrap_or_else(unknown)),
            None => quorum_from_pb(reply).map_err(unknown),
        }
    }

    /// Opens a heartbeat session with the active controller.
    ///
    /// # Errors
    /// `NOT_CONTROLLER` if there is none.
    pub async fn open_heartbeat_session(&self) -> Result<HeartbeatSession, ApiError> {
        let local_leader = {
            let leader_info = self.leader_info.borrow();
            self.local.as_ref().filter(|local| leader_info.leader == Some(local.node))
        };
        if let Some(local) = local_leader {
            return Ok(HeartbeatSession::local(local.clone(), self.images.clone(), self.leader_info.clone()));
        }
        let (id, client) = self.client().ok_or_else(not_controller)?;
        let leader_index = Arc::clone(&self.leader_index);
        HeartbeatSession::open(client, &self.cluster, id, self.leader_info.clone(), leader_index).await
    }
}

/// A command that can be sent only once must not go to a controller that is already dead or partitioned. Partition
/// leaders resolve an unknown outcome themselves, and save the round trip.
fn needs_probe(command: &Command) -> bool {
    !is_idempotent(command) && !matches!(command, Command::AlterPartition { .. })
}

/// Whether the command can be retried after an unknown outcome.
fn is_idempotent(command: &Command) -> bool {
    match command {
        Command::CreateTopics { validate_only, .. }
        | Command::CreatePartitions { validate_only, .. }
        | Command::UpdateFeatures { validate_only, .. } => *validate_only,
        Command::AlterConfigs { changes, .. } => {
            changes.iter().flat_map(|c| &c.ops).all(|op| matches!(op.op, ConfigOpKind::Set | ConfigOpKind::Delete))
        }
        // A retry would find no credential to delete.
        Command::AlterScram { deletions, .. } => deletions.is_empty(),
        // A retry may leak a block of producer ids, which is harmless.
        Command::AllocateProducerIds { .. }
        | Command::RegisterBroker { .. }
        | Command::BrokerHeartbeat(_)
        | Command::FenceBroker { .. }
        | Command::RegisterController(_)
        | Command::CreateAcls { .. }
        | Command::AlterClientQuotas { .. }
        | Command::AlterDocuments { .. }
        | Command::ReportLogs { .. }
        | Command::Tiering { .. }
        | Command::AssignReplicasToDirs { .. } => true,
        // A retry of these would report a conflict with the first attempt.
        Command::Link { command, validate_only, .. } => {
            *validate_only || !matches!(command, LinkCommand::Alter { .. } | LinkCommand::Delete { .. })
        }
        Command::DeleteTopics { .. }
        | Command::ElectLeaders { .. }
        | Command::AlterPartitionReassignments { .. }
        | Command::UnregisterBroker { .. }
        // A retry would report no deleted ACLs.
        | Command::DeleteAcls { .. }
        // A retry would create a second token, or miss the expired one.
        | Command::DelegationToken(_)
        // A retry would create a second revision or operation.
        | Command::Configuration { .. }
        | Command::Operation { .. }
        // The partition leader must learn that the outcome is unknown.
        | Command::AlterPartition { .. } => false,
    }
}
