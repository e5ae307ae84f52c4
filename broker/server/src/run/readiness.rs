//! The part of `/readyz` that says whether the broker serves its clients.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use millrace_groups::GroupCoordinator;
use millrace_metadata::Image;
use tokio::sync::watch;
use tokio::time::timeout;

use super::lifecycle::{BrokerState, LifecycleHandle};
use crate::http::Check;

/// How long a check waits for work that is nearly done, such as taking over a partition.
const CHECK_TIMEOUT: Duration = Duration::from_millis(500);

/// The state that readiness depends on.
#[derive(Clone)]
pub struct BrokerReadiness {
    state: watch::Receiver<BrokerState>,
    /// The committed metadata, and the index up to which it is applied.
    images: watch::Receiver<Arc<Image>>,
    served: watch::Receiver<u64>,
    groups: GroupCoordinator,
}

impl BrokerReadiness {
    pub fn of(
        membership: &LifecycleHandle,
        images: watch::Receiver<Arc<Image>>,
        served: watch::Receiver<u64>,
        groups: GroupCoordinator,
    ) -> BrokerReadiness {
        let state = membership.state.clone();
        BrokerReadiness { state, images, served, groups }
    }

    pub fn check(self) -> Check {
        Arc::new(move || self.clone().evaluate().boxed())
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

        let loaded = timeout(CHECK_TIMEOUT, self.groups.loaded()).await;
        loaded.map_err(|_| "committed offsets are still loading".to_owned())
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
        let readiness = BrokerReadiness { state: state_rx, images, served, groups: groups.clone() };
        let check = readiness.check();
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
