//! The broker's `/readyz` check, which load balancers and rolling restarts rely on.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt;
use millrace_core::storage::StorageHealth;
use millrace_groups::GroupCoordinator;
use millrace_metadata::{Image, NodeId};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::lifecycle::{BrokerState, LifecycleHandle};
use crate::http::Check;

/// How long a check waits for work that is nearly done, such as taking over a partition.
const CHECK_TIMEOUT: Duration = Duration::from_millis(500);

/// After this time a restarted broker is ready even if it has not caught up: the missing records may be lost.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);

/// The state that readiness depends on.
#[derive(Clone)]
pub struct BrokerReadiness {
    node: NodeId,
    started: Instant,
    /// Whether all replicas have been in the ISR at once since startup.
    caught_up: Arc<AtomicBool>,
    state: watch::Receiver<BrokerState>,
    /// The committed metadata, and the index up to which it is applied.
    images: watch::Receiver<Arc<Image>>,
    served: watch::Receiver<u64>,
    groups: GroupCoordinator,
}

impl BrokerReadiness {
    pub fn of(
        node: NodeId,
        membership: &LifecycleHandle,
        images: watch::Receiver<Arc<Image>>,
        served: watch::Receiver<u64>,
        groups: GroupCoordinator,
    ) -> BrokerReadiness {
        let state = membership.state.clone();
        BrokerReadiness { node, started: Instant::now(), caught_up: Arc::default(), state, images, served, groups }
    }

    /// Combines this check with the storage check.
    pub fn check(self, storage: Arc<StorageHealth>) -> Check {
        Arc::new(move || {
            let intact = storage.check();
            let readiness = self.clone();
            async move { intact.and(readiness.evaluate().await) }.boxed()
        })
    }

    /// Unreachable controllers do not fail the check: all brokers would become unready at once, although they can still
    /// serve.
    async fn evaluate(mut self) -> Result<(), String> {
        if *self.state.borrow() != BrokerState::Active {
            return Err("the active controller has fenced this broker, or it is shutting down".to_owned());
        }

        let index = self.images.borrow().index;
        let served = timeout(CHECK_TIMEOUT, self.served.wait_for(|served| *served >= index)).await;
        if !served.is_ok_and(|served| served.is_ok()) {
            return Err("this broker has not applied the latest metadata yet".to_owned());
        }
        if !self.has_caught_up() {
            return Err("this broker's replicas are not in sync yet".to_owned());
        }

        let loaded = timeout(CHECK_TIMEOUT, self.groups.loaded()).await;
        loaded.map_err(|_| "committed offsets are still loading".to_owned())
    }

    /// A rolling restart must wait for this before it stops the next broker, or partitions could fall below their
    /// minimum ISR.
    fn has_caught_up(&self) -> bool {
        if !self.caught_up.load(Ordering::Relaxed) {
            let image = self.images.borrow().clone();
            let mut partitions = image.topics_by_id().flat_map(|topic| &topic.partitions);
            // A partition without a leader cannot catch up, and a replica being added was never in sync.
            let lagging = partitions.any(|one| {
                let assigned = one.replicas.contains(&self.node) && !one.adding.contains(&self.node);
                assigned && one.has_leader() && !one.isr.contains(&self.node)
            });
            self.caught_up.store(!lagging || self.started.elapsed() > CATCH_UP_TIMEOUT, Ordering::Relaxed);
        }
        self.caught_up.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use millrace_coordinator::Now;
    use millrace_coordinator::memory::MemoryLog;
    use millrace_groups::{Dependencies, GroupSettings};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn readiness_follows_the_current_state() {
        let log = Arc::new(MemoryLog::default());
        let groups = GroupCoordinator::start(Dependencies {
            settings: Arc::new(GroupSettings::default()),
            partitions: 1,
            log: log.clone(),
            clock: Arc::new(|| Now { wall_ms: 0, monotonic_ms: 0 }),
            uuids: Box::new(|| Box::new(rand::random)),
        });
        let (state, state_rx) = watch::channel(BrokerState::Active);
        let (committed, images) = watch::channel(Arc::new(Image::default()));
        let (serving, served) = watch::channel(0);
        let (started, caught_up, groups_here) = (Instant::now(), Arc::default(), groups.clone());
        let readiness =
            BrokerReadiness { node: 1, started, caught_up, state: state_rx, images, served, groups: groups_here };
        let check = readiness.check(Arc::default());
        assert_eq!(check().await, Ok(()));
        state.send_replace(BrokerState::Fenced);
        assert!(check().await.unwrap_err().contains("fenced this broker"));
        state.send_replace(BrokerState::Active);
        committed.send_modify(|image| Arc::make_mut(image).index = 1);
        assert!(check().await.unwrap_err().contains("latest metadata"));
        serving.send_replace(1);
        // The broker takes over the groups of a failed broker.
        log.set_committing(false);
        groups.on_election(0, 1);
        assert!(check().await.unwrap_err().contains("committed offsets"));
        log.set_committing(true);
        assert_eq!(check().await, Ok(()));
    }
}
