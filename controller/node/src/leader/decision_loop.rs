//! The decision loop. One task takes all queued commands, decides each on the result of the previous one, and proposes
//! their records as one Raft entry. More commands queue up while that entry commits, so many clients share one fsync.
//! Between batches it fences dead brokers and runs the other `periodic_tasks`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use millrace_metadata::command::Heartbeat;
use millrace_metadata::features::missing_level;
use millrace_metadata::limits::{ELECTIONS_PER_SWEEP_MAX, RECORDS_PER_DECISION_MAX};
use millrace_metadata::{ApiError, Command, ErrorCode, Image, NodeId, Record, Reply};
use millrace_rpc::{encoded_len, record_to_pb};
use millrace_state::{
    Cx, Defaults, Draft, QuorumMember, Rollback, Session, Sessions, advance_operation, balance_leaders, decide_into,
    elect_unclean, remove_expired_tokens,
};
use rand_09::rngs::StdRng;
use tokio::sync::{mpsc, oneshot, watch};

use crate::clock::{Clock, MonotonicClock};
use crate::leader::audit_log::{lines, unclean_elections};
use crate::leader::broker_liveness::{BrokerLiveness, probe};
use crate::leader::periodic_tasks::{PeriodicTasks, Task};
use crate::options::CHECK_INTERVAL_MS;
use crate::quorum::feature_support::FeatureSupport;
use crate::raft::leadership::{has_lease, leader_term, propose};
use crate::raft::log::origin::Origin;
use crate::raft::peer_activity::PeerActivity;
use crate::raft::{Raft, RaftId, controller_id};
use crate::transport::rpc::ENTRY_BYTES_MAX;

/// Capacity of the command queue; further senders wait.
const COMMANDS_MAX: usize = 1024;
/// Commands per Raft entry.
const BATCH_COMMANDS_MAX: usize = 256;
/// Encoded bytes after which a batch takes no further command.
const BATCH_BYTES: usize = 1 << 20;
/// If the loop wakes later than this, broker silence may be due to the controller's own stall.
const STALL_MS: i64 = 1000;

/// A queued command and the channel for its reply.
pub struct PendingCommand {
    pub command: Command,
    /// The controllers' supported features; filled in only for `UpdateFeatures`.
    pub quorum: Vec<QuorumMember>,
    pub responder: oneshot::Sender<Result<Reply, ApiError>>,
}

/// Submits commands to the decision loop in this process.
#[derive(Clone)]
pub struct DecisionHandle {
    commands: mpsc::Sender<PendingCommand>,
    feature_support: FeatureSupport,
    /// This controller's Raft id.
    pub node: RaftId,
}

impl DecisionHandle {
    pub fn new(node: RaftId, feature_support: FeatureSupport) -> (DecisionHandle, mpsc::Receiver<PendingCommand>) {
        let (commands, queue) = mpsc::channel(COMMANDS_MAX);
        (DecisionHandle { commands, feature_support, node }, queue)
    }

    /// Returns once the command's records are committed and in the local image.
    pub async fn submit(&self, command: Command) -> Result<Reply, ApiError> {
        let quorum = match command {
            Command::UpdateFeatures { .. } => self.feature_support.collect().await,
            _ => Vec::new(),
        };
        let (responder, reply) = oneshot::channel();
        self.commands.send(PendingCommand { command, quorum, responder }).await.map_err(|_| shutting_down())?;
        reply.await.map_err(|_| shutting_down())?
    }

    /// Whether a majority has acknowledged this leader within its lease, so that no other leader can exist yet. A
    /// stalled or partitioned leader has no lease.
    pub async fn has_lease(&self) -> bool {
        has_lease(&self.feature_support.raft).await
    }
}

fn shutting_down() -> ApiError {
    ApiError::new(ErrorCode::UnknownServerError, "the controller is shutting down")
}

pub struct DecisionLoop {
    pub raft: Raft,
    pub commands: mpsc::Receiver<PendingCommand>,
    pub images: watch::Receiver<Arc<Image>>,
    pub defaults: Defaults,
    pub sessions: Sessions,
    pub liveness: Arc<BrokerLiveness>,
    pub activity: Arc<PeerActivity>,
    pub tasks: PeriodicTasks,
    pub rng: StdRng,
    /// Measures broker sessions.
    pub clock: MonotonicClock,
    /// Measures the lifetime of delegation tokens.
    pub wall_clock: Clock,
    /// The last term in which this controller was active.
    pub last_led_term: u64,
    /// Whether this controller currently believes that it is active.
    pub is_leader: bool,
    /// Counts the unclean leader elections decided here.
    pub unclean_elections: Arc<AtomicU64>,
    /// Set until this controller has been active.
    pub origin: Option<Origin>,
}

type Replies = Vec<(oneshot::Sender<Result<Reply, ApiError>>, Reply)>;

impl DecisionLoop {
    /// Runs until every handle is dropped.
    pub async fn run(mut self) {
        loop {
            let now_ms = self.clock.now_ms();
            let wake_ms = if self.is_leader {
                self.tasks.wake_ms(&self.sessions, &self.liveness, now_ms)
            } else {
                now_ms + CHECK_INTERVAL_MS
            };

            tokio::select! {
                // Process queued heartbeats before expiring sessions.
                biased;
                pending = self.commands.recv() => match pending {
                    Some(first) => self.process(first).await,
                    None => return,
                },
                () = self.liveness.changed() => {}
                changed = self.images.changed() => if changed.is_err() {
                    return;
                },
                () = tokio::time::sleep_until(self.clock.at(wake_ms)) => {}
            }

            self.compensate_for_stall(wake_ms);
            let image = self.leader_image().await;
            self.is_leader = image.is_some();
            if let Some(image) = image {
                self.run_due_task(image).await;
            }
        }
    }

    /// Extends all sessions after a stall: no heartbeat is processed while the process is paused or a commit is
    /// pending.
    fn compensate_for_stall(&mut self, wake_ms: i64) {
        let late_ms = self.clock.now_ms() - wake_ms;
        if late_ms > STALL_MS {
            self.sessions.extend_all(late_ms);
        }
    }

    async fn process(&mut self, first: PendingCommand) {
        match self.leader_image().await {
            Some(image) => self.commit_batch(image, first).await,
            None => drop(first.responder.send(Err(ErrorCode::NotController.into()))),
        }
    }

    /// The image to decide on, if this node is the leader. A new leader knows what its predecessors committed only
    /// after it has applied the first entry of its own term.
    async fn leader_image(&mut self) -> Option<Arc<Image>> {
        let term = leader_term(&self.raft)?;
        let image = Arc::clone(&self.images.borrow());
        if image.term != term || image.cluster_id.is_empty() {
            return None;
        }
        if self.last_led_term != term {
            let before = std::mem::replace(&mut self.last_led_term, term);
            self.on_elected(&image, before);
        }

        let Some(origin) = &self.origin else { return Some(image) };
        if origin.may_be_rolled_back() {
            self.begin_new_history(&image).await.ok()?;
        }
        self.origin.take()?.record();
        Some(Arc::clone(&self.images.borrow())).filter(|image| image.term == term)
    }

    /// Runs before any decision, because the cluster may have continued after its directories were copied.
    async fn begin_new_history(&self, image: &Image) -> Result<(), ApiError> {
        let rollback = Rollback::new(&image.cluster_id, (self.wall_clock)());
        let mut records = Vec::from_iter(image.topics().flat_map(|topic| rollback.records(image, topic)));
        tracing::info!(partitions = records.len(), "the metadata log is a copy; skipping leader epochs");
        tokio::time::sleep(rollback.delay(&records)).await;

        if let Some(mut claim) = image.tiering().claim() {
            claim.is_rolled_back = true;
            records.insert(0, Record::BucketClaim(Box::new(claim)));
        }

        for entry in records.chunks(RECORDS_PER_DECISION_MAX) {
            propose(&self.raft, image.term, entry.to_vec()).await?;
        }
        Ok(())
    }

    /// Gives every broker a full session to reconnect, and probes their endpoints. The previous leader is the
    /// exception: its silence since its last append, which caused the election, counts against its session.
    fn on_elected(&mut self, image: &Arc<Image>, previous_term: u64) {
        let now_ms = self.clock.now_ms();
        self.sessions.clear();
        self.liveness.reset();

        let me = controller_id(*self.raft.node_id());
        let silent =
            self.activity.leader_after(previous_term).map(|(leader, silence)| (controller_id(leader), silence));
        for broker in image.live_brokers() {
            let silence = match silent {
                Some((id, silence)) if id == broker.id && id != me => silence,
                _ => Duration::ZERO,
            };
            self.sessions.assume_alive(broker.id, broker.epoch, now_ms, silence);
            // The first leader since this process started: the whole cluster was probably down.
            if previous_term == 0 && silent.is_none() {
                self.sessions.suspect(broker.id);
            }
        }

        self.tasks.start(now_ms);
        tracing::info!(term = self.last_led_term, "this node is the active controller");
        tokio::spawn(probe(Arc::clone(image), me, Arc::clone(&self.liveness)));
    }

    async fn commit_batch(&mut self, image: Arc<Image>, first: PendingCommand) {
        let mut draft = Draft::new((*image).clone()).with_full_dirs(&self.sessions);
        let mut replies: Replies = Vec::new();
        let mut next = Some(first);
        let mut requested = false;
        let mut bytes = 0;

        while let Some(pending) = next {
            requested |= !matches!(pending.command, Command::BrokerHeartbeat(_));
            let before = draft.len();
            let reply = self.decide(&mut draft, &pending.command, &pending.quorum);
            bytes += encoded_bytes(&draft.records()[before..]);
            replies.push((pending.responder, reply));
            let has_capacity =
                replies.len() < BATCH_COMMANDS_MAX && draft.len() < RECORDS_PER_DECISION_MAX && bytes < BATCH_BYTES;
            next = if has_capacity { self.commands.try_recv().ok() } else { None };
        }

        let committed = if draft.is_empty() && requested {
            // A no-op reply needs the lease: without it, another leader may have changed the state.
            if has_lease(&self.raft).await { Ok(()) } else { Err(ErrorCode::NotController.into()) }
        } else if bytes > ENTRY_BYTES_MAX {
            Err(ApiError::new(
                ErrorCode::PolicyViolation,
                format!(
                    "The change takes {bytes} bytes of metadata; the limit is {ENTRY_BYTES_MAX}. Split the request."
                ),
            ))
        } else {
            self.commit(&image, draft, requested).await
        };

        for (responder, reply) in replies {
            // The change stands even if the client has stopped waiting.
            drop(responder.send(committed.clone().map(|()| reply)));
        }
    }

    /// Proposes the draft's records. `audit`: a request caused them, so they are logged.
    async fn commit(&self, image: &Image, draft: Draft, audit: bool) -> Result<(), ApiError> {
        if draft.is_empty() {
            return Ok(());
        }

        let records = draft.into_records();
        if let Some((name, level)) = missing_level(&image.features, &records) {
            // A bug in the state machine. Once committed, these records would permanently stop every older node.
            let text =
                format!("This change requires {name} at level {level}, but the cluster runs at {}.", image.level(name));
            tracing::error!(name, level, "dropped a decision whose records require a higher feature level");
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, text));
        }

        let unclean = unclean_elections(image, &records);
        let audit_lines = if audit { lines(image, &records) } else { Vec::new() };
        propose(&self.raft, image.term, records).await?;
        for line in audit_lines.iter() {
            tracing::info!("{line}");
        }
        if !unclean.is_empty() {
            tracing::info!("unclean leader elections, which can lose records: {}", unclean.join(", "));
        }
        self.unclean_elections.fetch_add(unclean.len() as u64, Ordering::Relaxed);
        Ok(())
    }

    fn decide(&mut self, draft: &mut Draft, command: &Command, quorum: &[QuorumMember]) -> Reply {
        let now_ms = self.clock.now_ms();
        let reply = decide_into(draft, command, &mut self.cx(quorum));

        match (command, &reply) {
            (Command::RegisterBroker { registration, .. }, Reply::RegisterBroker(Ok(registered))) => {
                self.renew_session(registration.id, registered.epoch, 0, now_ms);
            }
            (
                Command::BrokerHeartbeat(Heartbeat { broker, broker_epoch, applied, full_dirs, .. }),
                Reply::BrokerHeartbeat(Ok(_)),
            ) => {
                self.renew_session(*broker, *broker_epoch, *applied, now_ms);
                self.sessions.set_full_dirs(*broker, full_dirs);
            }
            (Command::UnregisterBroker { broker }, Reply::UnregisterBroker(Ok(()))) => self.sessions.remove(*broker),
            _ => {}
        }

        reply
    }

    fn renew_session(&mut self, broker: NodeId, broker_epoch: i64, applied: u64, now_ms: i64) {
        self.liveness.record_heartbeat(broker, broker_epoch, applied);
        self.sessions.record_heartbeat(broker, Session { broker_epoch, last_heartbeat_ms: now_ms, applied });
    }

    fn cx<'a>(&'a mut self, quorum: &'a [QuorumMember]) -> Cx<'a> {
        let now_ms = self.clock.now_ms();
        let wall_ms = (self.wall_clock)();
        let me = controller_id(*self.raft.node_id());
        let DecisionLoop { rng, defaults, sessions, .. } = self;
        Cx { me, now_ms, wall_ms, rng, defaults, sessions, quorum }
    }

    /// Runs at most one task that is due.
    async fn run_due_task(&mut self, image: Arc<Image>) {
        let now_ms = self.clock.now_ms();
        let Some(task) = self.tasks.next(&self.sessions, &self.liveness, now_ms) else { return };
        let mut draft = Draft::new((*image).clone()).with_full_dirs(&self.sessions);
        match task {
            Task::Fence { broker, epoch, session_expired } => self.fence(&mut draft, broker, epoch, session_expired),
            Task::Balance => balance_leaders(&mut draft, &self.defaults),
            Task::ElectUnclean => elect_unclean(&mut draft, &self.defaults),
            Task::RemoveTokens => remove_expired_tokens(&mut draft, (self.wall_clock)()),
            Task::Advance => advance_operation(&mut draft, &mut self.cx(&[])),
        }

        let records = draft.len();
        if records >= ELECTIONS_PER_SWEEP_MAX {
            self.tasks.reschedule_now(task, now_ms);
        }

        match self.commit(&image, draft, false).await {
            Ok(()) if records > 0 => tracing::info!(?task, records, "completed a periodic task"),
            Ok(()) => {}
            Err(error) => {
                tracing::info!(?task, %error, "failed to commit a periodic task");
                if let Task::Fence { broker, epoch, .. } = task {
                    // If this controller stays active, it retries after another session timeout. A restarted broker
                    // need not wait for that.
                    self.sessions.assume_alive(broker, epoch, now_ms, Duration::ZERO);
                }
            }
        }
    }

    fn fence(&mut self, draft: &mut Draft, broker: NodeId, epoch: i64, session_expired: bool) {
        if self.sessions.get(broker).is_some_and(|s| s.broker_epoch == epoch) {
            self.sessions.remove(broker);
        }

        let live = draft.image().broker(broker).is_some_and(|b| b.epoch == epoch && !b.fenced);
        if live {
            let reason = if session_expired { "its session expired" } else { "its connection broke" };
            tracing::info!(broker, reason, "the broker is fenced");
            for other in self.liveness.suspects() {
                self.sessions.suspect(other);
            }
            self.decide(draft, &Command::FenceBroker { broker, broker_epoch: epoch }, &[]);
        }
    }
}

fn encoded_bytes(records: &[Record]) -> usize {
    /// The tag and length in front of each record.
    const FRAMING: usize = 6;
    records.iter().map(|record| encoded_len(&record_to_pb(record)) + FRAMING).sum()
}
