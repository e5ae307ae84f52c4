//! What a controller is started with, and why it may refuse.

use std::path::PathBuf;
use std::sync::Arc;

use millrace_metadata::scram::ScramUser;
use millrace_metadata::{Image, NodeId};
use millrace_state::Defaults;
use tokio::sync::watch;

use crate::clock::Clock;
use crate::error::StartError;
use crate::raft::Raft;
use crate::raft::config::FETCH_TIMEOUT_MS;
use crate::transport::address_book::Places;
use crate::transport::dialer::Dialer;
use crate::transport::endpoints::Whereabouts;
use crate::transport::peer_auth::{Door, Security};
use crate::transport::security::{NodeAuthorizer, NodeSasl, NodeTls};

/// A voter as `controller.quorum.voters` names it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct VoterAddress {
    pub node_id: NodeId,
    pub host: String,
    pub port: u16,
}

/// A look at the sessions at least this often.
pub const LOOK_MS: i64 = 500;

/// Settings of what the active controller does unasked. Times in ms.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DutyOptions {
    /// How long a broker whose connection broke may take to come back.
    pub suspicion_grace_ms: i64,
    /// How often leaderships go back to preferred leaders (`leader.imbalance.check.interval.seconds`); `None`: never
    /// (`auto.leader.rebalance.enable`).
    pub balance_every_ms: Option<i64>,
    /// How often leaderless partitions are looked for whose topic allows unclean elections
    /// (`unclean.leader.election.interval.ms`).
    pub unclean_every_ms: i64,
    /// How often expired delegation tokens are looked for (`delegation.token.expiry.check.interval.ms`).
    pub tokens_every_ms: i64,
    /// How often the operation under way is looked after.
    pub operations_every_ms: i64,
}

impl Default for DutyOptions {
    fn default() -> Self {
        DutyOptions {
            suspicion_grace_ms: 200,
            balance_every_ms: Some(300_000),
            unclean_every_ms: 300_000,
            tokens_every_ms: 3_600_000,
            operations_every_ms: LOOK_MS,
        }
    }
}

/// Settings of one controller.
#[derive(Clone)]
pub struct ControllerOptions {
    /// `node.id`.
    pub node_id: NodeId,
    /// Directory of the metadata log; created if it is missing.
    pub dir: PathBuf,
    /// The cluster to belong to; a random id on the first start if it is not given.
    pub cluster_id: Option<String>,
    /// The node was part of a cluster before. If it has no others to ask it must find its metadata: begun anew, the
    /// cluster would know no topic.
    pub continues: bool,
    pub defaults: Defaults,
    /// SCRAM users that a new cluster begins with; no others are made of them.
    pub first_users: Vec<ScramUser>,
    /// `controller.quorum.voters`: where each voter is, this one among them. A new quorum is made of them.
    pub voters: Vec<VoterAddress>,
    /// `controller.quorum.bootstrap.servers`, used if `voters` is empty: a new quorum is made of the controllers that
    /// answer there, if this one is among them. Both empty: this node alone.
    pub bootstrap: Vec<(String, u16)>,
    /// A controller that is no voter of the quorum that it finds becomes one by itself.
    pub auto_join: bool,
    /// Host and port that others are told, where `voters` and `bootstrap` do not say it.
    pub advertised: Option<(String, u16)>,
    /// Where other controllers and brokers reach this one; needed with other voters only.
    pub listener: Option<Arc<std::net::TcpListener>>,
    /// The listener's TLS, also for connections to other controllers; `None`: plain text.
    pub tls: Option<Arc<dyn NodeTls>>,
    pub sasl: Option<Arc<dyn NodeSasl>>,
    pub authorizer: Option<Arc<dyn NodeAuthorizer>>,
    /// The output of [`crate::export_metadata`]. A new cluster begins with this metadata.
    pub restored: Option<Arc<[u8]>>,
    /// `controller.quorum.fetch.timeout.ms`: after so much silence of the leader a voter campaigns, at the latest.
    pub fetch_timeout_ms: u64,
    /// After so much silence a broker is fenced.
    pub broker_session_timeout_ms: i64,
    /// What the active controller does unasked.
    pub duties: DutyOptions,
    pub clock: Clock,
    /// Seed of the ids that decisions need; random in production.
    pub seed: u64,
}

impl ControllerOptions {
    /// Whether this controller has no others to look for.
    pub(crate) fn is_alone(&self) -> bool {
        match self.voters.as_slice() {
            [] => self.bootstrap.is_empty(),
            [voter] => voter.node_id == self.node_id,
            _ => false,
        }
    }

    /// Whether there must be metadata already.
    pub(crate) fn must_find(&self) -> bool {
        self.continues && self.restored.is_none() && self.is_alone()
    }

    /// Host and port at which others reach this controller, if it has any.
    pub(crate) fn place(&self) -> Option<(String, u16)> {
        let named = self.voters.iter().find(|v| v.node_id == self.node_id).map(|v| (v.host.clone(), v.port));
        named.or_else(|| self.advertised.clone())
    }

    /// Where the settings say that controllers are, and how this one connects to them.
    pub(crate) fn places(&self) -> Places {
        let named = self.voters.iter().map(|v| (v.node_id, (v.host.clone(), v.port))).collect();
        Places { named, dialer: self.dialer() }
    }

    /// Who comes in at the listener; `None`: everybody, in plain text.
    pub(crate) fn door(&self, quorum: Option<(Raft, watch::Receiver<Arc<Image>>)>) -> Option<Arc<Door>> {
        let security = Security { tls: self.tls.clone(), sasl: self.sasl.clone(), authorizer: self.authorizer.clone() };
        let is_open = security.tls.is_none() && security.sasl.is_none() && security.authorizer.is_none();
        let bootstrap = self.bootstrap.iter().map(|(host, _)| host.clone()).collect();
        let alone = self.is_alone().then_some(self.node_id);
        (!is_open)
            .then(|| Arc::new(Door::new(security, Whereabouts { places: self.places(), quorum, bootstrap, alone })))
    }

    fn dialer(&self) -> Dialer {
        let host = self.place().map(|(host, _)| host).unwrap_or_default();
        Dialer::new(self.tls.clone(), self.node_id, host).with_sasl(self.sasl.clone())
    }

    pub(crate) fn missing(&self) -> StartError {
        StartError::Missing { dir: self.dir.display().to_string() }
    }

    /// The settings of a controller on its own, with the operating system's clock and randomness.
    pub fn new(node_id: NodeId, dir: impl Into<PathBuf>) -> ControllerOptions {
        let since_1970 = || std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        ControllerOptions {
            node_id,
            dir: dir.into(),
            cluster_id: None,
            continues: false,
            defaults: Defaults::default(),
            first_users: Vec::new(),
            voters: Vec::new(),
            bootstrap: Vec::new(),
            auto_join: false,
            advertised: None,
            listener: None,
            tls: None,
            sasl: None,
            authorizer: None,
            restored: None,
            fetch_timeout_ms: FETCH_TIMEOUT_MS,
            broker_session_timeout_ms: 3000,
            duties: DutyOptions::default(),
            clock: Arc::new(move || since_1970().map_or(0, |d| i64::try_from(d.as_millis()).unwrap_or(i64::MAX))),
            seed: rand::random(),
        }
    }
}
