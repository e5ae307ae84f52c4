//! The broker's interface to the controllers, through the one in its own process or over the network.

use std::sync::Arc;
use std::time::Duration;

use millrace_metadata::{ApiError, Command, Image, NodeId, Reply};
use tokio::sync::watch;

use crate::client::active_controller::ActiveController;
use crate::client::heartbeat::HeartbeatSession;
use crate::client::metadata_follower::{Remote, RemoteOptions};
use crate::client::voter_change::change_voters;
use crate::controller::Controller;
use crate::error::StartError;
use crate::quorum::describe::QuorumInfo;
use crate::quorum::identify::{Address, identify_all};
use crate::quorum::voter_change::{Change, Kind, NewVoter, VoterId};

/// A broker's handle to the controller quorum.
pub struct ControllerLink {
    route: Route,
}

enum Route {
    Local(Box<Controller>),
    Remote(Box<Remote>),
}

impl ControllerLink {
    /// Uses the controller in this process.
    pub fn local(controller: Controller) -> ControllerLink {
        ControllerLink { route: Route::Local(Box::new(controller)) }
    }

    /// Connects to remote controllers and returns once there is an image. Waits without a timeout, and periodically
    /// logs which controllers are unreachable.
    ///
    /// # Errors
    /// [`StartError::WrongCluster`] if the controllers belong to a different cluster than the configured one.
    pub async fn connect(options: RemoteOptions) -> Result<ControllerLink, StartError> {
        Ok(ControllerLink { route: Route::Remote(Box::new(Remote::connect(options).await?)) })
    }

    fn active(&self) -> &ActiveController {
        match &self.route {
            Route::Local(controller) => controller.active(),
            Route::Remote(remote) => &remote.active,
        }
    }

    /// The cluster's id, 22 characters.
    pub fn cluster_id(&self) -> &str {
        match &self.route {
            Route::Local(controller) => controller.cluster_id(),
            Route::Remote(remote) => &remote.cluster_id,
        }
    }

    /// Watches the latest image, which never regresses, whichever controller supplies it. A slow receiver skips
    /// intermediate images but misses no change.
    pub fn images(&self) -> watch::Receiver<Arc<Image>> {
        self.active().images.clone()
    }

    /// Submits a command to the active controller and returns once its records are committed and in the local image.
    ///
    /// # Errors
    /// `NOT_CONTROLLER` if no leader appeared in time: the command was not executed. `REQUEST_TIMED_OUT` or
    /// `UNKNOWN_SERVER_ERROR`: the outcome is unknown.
    pub async fn submit(&self, command: Command) -> Result<Reply, ApiError> {
        self.active().submit(command).await
    }

    /// As [`ControllerLink::submit`], but retries for `retry_for` instead of 10 s. Zero allows one attempt.
    ///
    /// # Errors
    /// As [`ControllerLink::submit`].
    pub async fn submit_retrying(&self, command: Command, retry_for: Duration) -> Result<Reply, ApiError> {
        self.active().submit_retrying(command, retry_for).await
    }

    /// The active controller's view of the quorum.
    ///
    /// # Errors
    /// `NOT_CONTROLLER` if there is no active controller.
    pub async fn quorum(&self) -> Result<QuorumInfo, ApiError> {
        match self.controller() {
            Some(controller) if controller.is_active() => Ok(controller.quorum()),
            _ => self.active().quorum().await,
        }
    }

    /// The controllers among `nodes` that do not respond at the address that this node would use if they were active.
    pub async fn unreachable_controllers(&self, nodes: &[NodeId]) -> Vec<NodeId> {
        let members = self.active().leader_info.borrow().nodes.clone();
        let asked = members.into_values().filter(|peer| nodes.contains(&peer.controller));
        let addresses: Vec<Address> =
            asked.map(|peer| Address { node: Some(peer.controller), host: peer.host, port: peer.port }).collect();

        let round = identify_all(&self.active().dialer, &addresses).await;
        round.into_iter().filter(|(_, info)| info.is_err()).filter_map(|(address, _)| address.node).collect()
    }

    /// Whether the controller in this process is the only one, so that nothing can commit without it.
    pub fn is_sole_controller(&self) -> bool {
        self.controller().is_some_and(|controller| controller.is_active() && controller.active().is_standalone())
    }

    /// Opens a [`HeartbeatSession`] with the active controller.
    ///
    /// # Errors
    /// `NOT_CONTROLLER` if there is none.
    pub async fn open_heartbeat_session(&self) -> Result<HeartbeatSession, ApiError> {
        self.active().open_heartbeat_session().await
    }

    /// Adds a voter.
    ///
    /// # Errors
    /// As [`Controller::add_voter`].
    pub async fn add_voter(&self, voter: NewVoter, limit: Duration) -> Result<(), ApiError> {
        self.change_voters(Change::add(voter, limit)).await
    }

    /// Removes a voter.
    ///
    /// # Errors
    /// As [`Controller::remove_voter`].
    pub async fn remove_voter(&self, voter: VoterId, limit: Duration) -> Result<(), ApiError> {
        self.change_voters(Change { kind: Kind::Remove(voter), limit }).await
    }

    async fn change_voters(&self, change: Change) -> Result<(), ApiError> {
        change_voters(self.active(), self.controller().map(|controller| &controller.members), change).await
    }

    /// Transfers Raft leadership to another voter, if the controller in this process is the leader.
    pub async fn transfer_leadership(&self) {
        if let Some(controller) = self.controller() {
            controller.hand_over().await;
        }
    }

    /// Returns the cause once the controller in this process fails permanently.
    pub async fn failed(&self) -> String {
        match &self.route {
            Route::Local(controller) => controller.failed().await,
            Route::Remote(_) => std::future::pending().await,
        }
    }

    /// The controller of this process, if there is one.
    pub fn controller(&self) -> Option<&Controller> {
        match &self.route {
            Route::Local(controller) => Some(controller),
            Route::Remote(_) => None,
        }
    }

    /// Disconnects from the controllers, or stops the one in this process.
    pub async fn shutdown(self) {
        match self.route {
            Route::Local(controller) => controller.shutdown().await,
            Route::Remote(remote) => drop(remote),
        }
    }
}
