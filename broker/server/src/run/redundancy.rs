//! The part of readiness that protects the other nodes. A rollout or a disruption budget stops the next node as soon
//! as this one is ready.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use millrace_config::LiveConfig;
use millrace_controller::{Controller, ControllerLink};
use millrace_core::Broker;
use millrace_core::broker::PEER_TIMEOUT;
use millrace_core::service_hooks::readiness::Readiness;
use millrace_metadata::{Image, NodeId};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use super::rebuild::{Rebuild, outside_isr};
use crate::http::Check;
use crate::stop_check::{partitions, peers, view_of_voters};

/// How long a check waits for other brokers.
const CHECK_TIMEOUT: Duration = Duration::from_millis(400);

#[derive(Debug, thiserror::Error)]
enum NotReady {
    #[error("shutting down")]
    Stopping,
    #[error("this controller does not vote yet; if that lasts, its log names the remedy")]
    NoVote,
    #[error("{0}")]
    Damaged(String),
    #[error("this broker's replicas are not in sync yet")]
    OutOfSync,
    #[error("the replicas of a replaced directory are not in sync yet; keep the disks of the other brokers")]
    Rebuilding,
    #[error("the other brokers have not reached this one at its advertised address yet")]
    NotReached,
    #[error("readiness.rollout.delay.ms has not passed yet")]
    Delayed,
    #[error("a rollout must wait, because node {0} may not stop; `millrace cluster can-stop {0}` says why")]
    NextNeeded(NodeId),
    #[error("a rollout must wait, because there is no active controller")]
    NoController,
}

/// With `readiness.rollout.delay.ms`, holds a rollout at this node until the next one may stop.
struct Rollout {
    node: NodeId,
    started: Instant,
    delay: Option<Duration>,
    has_passed: AtomicBool,
}

impl Rollout {
    fn new(config: &LiveConfig) -> Rollout {
        let delay_ms = config.broker_number("readiness.rollout.delay.ms").and_then(|ms| u64::try_from(ms).ok());
        Rollout {
            node: config.current().node_id,
            started: Instant::now(),
            delay: delay_ms.map(Duration::from_millis),
            has_passed: AtomicBool::new(false),
        }
    }

    /// `None` without the setting, and once the rollout has passed this node.
    fn pending_delay(&self) -> Option<Duration> {
        self.delay.filter(|_| !self.has_passed.load(Ordering::Relaxed))
    }

    async fn check(&self, controller: &ControllerLink, broker: Option<&Broker>) -> Result<(), NotReady> {
        let Some(delay) = self.pending_delay() else { return Ok(()) };
        if self.started.elapsed() < delay {
            return Err(NotReady::Delayed);
        }

        let mut view = view_of_voters(controller).await;
        if view.unknown_quorum.is_some() {
            return Err(NotReady::NoController);
        }

        let mut others: Vec<NodeId> = Vec::new();
        if controller.controller().is_some() {
            others.extend(view.voters.iter().filter(|id| **id != self.node));
        }
        if let Some(broker) = broker {
            others.extend(peers(broker));
            view.partitions = partitions(&broker.image(), &broker.config);
        }

        // This node counts too, because a peer that has already stopped is no risk any more.
        view.absent.extend(controller.images().borrow().brokers_in_maintenance());
        view.absent.remove(&self.node);
        if let Some(needed) = others.into_iter().chain([self.node]).find(|id| view.wait_reason(*id).is_some()) {
            return Err(NotReady::NextNeeded(needed));
        }

        self.has_passed.store(true, Ordering::Relaxed);
        Ok(())
    }
}

fn check_vote(link: &ControllerLink) -> Result<(), NotReady> {
    if link.controller().is_some_and(Controller::awaits_vote) { Err(NotReady::NoVote) } else { Ok(()) }
}

/// The check of a dedicated controller. It does not keep a stopped one alive.
pub fn controller_check(link: &Arc<ControllerLink>, config: &LiveConfig) -> Check {
    let link = Arc::downgrade(link);
    let rollout = Arc::new(Rollout::new(config));

    Arc::new(move || {
        let checked = check_controller(link.clone(), rollout.clone());
        checked.map(|result| result.map_err(|why| why.to_string())).boxed()
    })
}

async fn check_controller(link: Weak<ControllerLink>, rollout: Arc<Rollout>) -> Result<(), NotReady> {
    let link = link.upgrade().ok_or(NotReady::Stopping)?;
    check_vote(&link)?;
    rollout.check(&link, None).await
}

pub struct BrokerRedundancy {
    broker: Weak<Broker>,
    rollout: Rollout,
    rebuild: Arc<Rebuild>,
    /// Whether the other brokers have reached this one since its start.
    is_reached: watch::Sender<bool>,
    is_checked: Notify,
    /// Whether the last check found a replica out of sync.
    was_copying: AtomicBool,
}

impl BrokerRedundancy {
    pub fn new(broker: &Arc<Broker>, rebuild: Arc<Rebuild>) -> Arc<BrokerRedundancy> {
        let redundancy = Arc::new(BrokerRedundancy {
            broker: Arc::downgrade(broker),
            rollout: Rollout::new(&broker.config),
            rebuild,
            is_reached: watch::Sender::new(false),
            is_checked: Notify::new(),
            was_copying: AtomicBool::new(false),
        });

        broker.hooks.readiness.get_or_init(|| redundancy.clone());
        redundancy
    }

    /// Asks the other brokers after each check, until none fails to connect. That can take longer than a check may.
    pub async fn ask_peers(self: Arc<Self>) {
        while !*self.is_reached.borrow() {
            self.is_checked.notified().await;
            let Some(broker) = self.broker.upgrade() else { return };

            let reports = join_all(peers(&broker).into_iter().map(|peer| fails_to_reach(&broker, peer))).await;
            self.is_reached.send_replace(!reports.contains(&true));
        }
    }

    /// Extends the check of whether the broker is `serving`.
    pub fn check(self: Arc<Self>, serving: Check) -> Check {
        Arc::new(move || {
            let redundancy = self.clone();
            let serving = serving();

            Box::pin(async move {
                serving.await?;
                redundancy.evaluate().await.map_err(|why| why.to_string())
            })
        })
    }

    async fn evaluate(&self) -> Result<(), NotReady> {
        let broker = self.broker.upgrade().ok_or(NotReady::Stopping)?;
        self.check_without_exemption(&broker)?;

        let Err(why) = self.check_replicas(&broker).await else { return Ok(()) };
        if is_exempt(&broker).await { Ok(()) } else { Err(why) }
    }

    /// The conditions that hold for the exempt broker too.
    fn check_without_exemption(&self, broker: &Broker) -> Result<(), NotReady> {
        check_vote(&broker.controller)?;

        // Whoever replaces disks would go on to discard the only complete copy.
        if self.rebuild.is_running(&broker.image()) {
            return Err(NotReady::Rebuilding);
        }

        // Health checks rely on this to report the damage of a single node.
        if self.rollout.delay.is_none() {
            broker.storage.check().map_err(NotReady::Damaged)?;
        }
        Ok(())
    }

    async fn check_replicas(&self, broker: &Broker) -> Result<(), NotReady> {
        broker.storage.check().map_err(NotReady::Damaged)?;

        // A copy does not become complete when its leader stops. After a stop of all brokers, however, the first ones
        // are ready without a leader, because the last may be started only then.
        let image = broker.image();
        let was_copying = self.was_copying.load(Ordering::Relaxed);
        let is_copying = outside_isr(&image, broker.node_id).any(|partition| was_copying || partition.has_leader());
        self.was_copying.store(is_copying, Ordering::Relaxed);
        if is_copying {
            return Err(NotReady::OutOfSync);
        }

        self.is_checked.notify_one();
        let mut is_reached = self.is_reached.subscribe();
        if timeout(CHECK_TIMEOUT, is_reached.wait_for(|is_reached| *is_reached)).await.is_err() {
            return Err(NotReady::NotReached);
        }

        self.rollout.check(&broker.controller, Some(broker)).await
    }
}

impl Readiness for BrokerRedundancy {
    fn declines_exemption(&self) -> bool {
        self.broker.upgrade().is_none_or(|broker| self.check_without_exemption(&broker).is_err())
    }

    fn holds_rollout(&self) -> bool {
        self.rollout.pending_delay().is_some()
    }
}

/// One broker stays ready, so that a Service or a load balancer keeps an address. It is the first of
/// [`exemption_order`] that does not decline, and if possible holds no rollout. One that does not respond may be ready.
async fn is_exempt(broker: &Broker) -> bool {
    let mut last_resort = None;
    for candidate in exemption_order(&broker.image()) {
        let Some(report) = broker.report_of(candidate).await else { return false };
        if report.declines_exemption {
            continue;
        }
        if !report.holds_rollout {
            return candidate == broker.node_id;
        }
        last_resort.get_or_insert(candidate);
    }
    last_resort == Some(broker.node_id)
}

/// The brokers that are in sync come first, and then those that registered first. A broker that has just restarted and
/// is still copying is therefore the last.
fn exemption_order(image: &Image) -> Vec<NodeId> {
    let mut brokers: Vec<_> = image.live_brokers().collect();
    brokers.sort_by_cached_key(|broker| (outside_isr(image, broker.id).next().is_some(), broker.epoch));
    brokers.into_iter().map(|broker| broker.id).collect()
}

/// False if the peer does not respond, or has no report. The ISR covers the connections to it.
async fn fails_to_reach(broker: &Broker, peer: NodeId) -> bool {
    let response = timeout(PEER_TIMEOUT * 2, broker.ask_peer(peer, vec![broker.node_id])).await;
    matches!(response, Ok(Ok(Some(report))) if !report.unreachable.is_empty())
}
