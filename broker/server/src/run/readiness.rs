//! Whether clients can rely on this broker, which is what `/readyz` tells: others may route them by it, and wait with the
//! next broker of a rolling restart.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt;
use millrace_core::storage::StorageHealth;
use millrace_groups::GroupCoordinator;
use millrace_metadata::{Image, NodeId};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::lifecycle::{Membership, Standing};
use crate::http::Check;

/// How long an answer waits for what is nearly done: each new leadership takes a moment.
const PATIENCE: Duration = Duration::from_millis(500);

/// How long a broker that was away may take to catch up, before it counts as ready all the same: what it lacks may be lost.
const CATCH_UP: Duration = Duration::from_secs(600);

/// What it depends on.
#[derive(Clone)]
pub struct Fitness {
    node: NodeId,
    begun: Instant,
    /// Since its start all its replicas were in sync once.
    caught_up: Arc<AtomicBool>,
    standing: watch::Receiver<Standing>,
    /// What is agreed, and how far it is served.
    images: watch::Receiver<Arc<Image>>,
    served: watch::Receiver<u64>,
    groups: GroupCoordinator,
}

impl Fitness {
    pub fn of(
        (node, membership): (NodeId, &Membership),
        (images, served): (watch::Receiver<Arc<Image>>, watch::Receiver<u64>),
        groups: GroupCoordinator,
    ) -> Fitness {
        let standing = membership.standing.clone();
        Fitness { node, begun: Instant::now(), caught_up: Arc::default(), standing, images, served, groups }
    }

    /// For `/readyz`.
    pub fn check(self, storage: Arc<StorageHealth>) -> Check {
        Arc::new(move || {
            let (intact, fitness) = (storage.check(), self.clone());
            async move { intact.and(fitness.look().await) }.boxed()
        })
    }

    /// Silence of the controllers is no reason: all brokers would fall out of use at once, which can do without them.
    async fn look(mut self) -> Result<(), String> {
        if *self.standing.borrow() != Standing::Active {
            return Err("the active controller does not let this broker take part".to_owned());
        }
        let index = self.images.borrow().index;
        let served = timeout(PATIENCE, self.served.wait_for(|served| *served >= index)).await;
        if !served.is_ok_and(|served| served.is_ok()) {
            return Err("partitions that this broker leads are not served yet".to_owned());
        }
        if !self.has_caught_up() {
            return Err("replicas here are not in sync yet".to_owned());
        }
        let loaded = timeout(PATIENCE, self.groups.loaded()).await;
        loaded.map_err(|_| "committed offsets are still being read".to_owned())
    }
}

impl Fitness {
    /// Whoever restarts brokers one after the other must not take the next one before: with both away, partitions could
    /// have too few replicas in sync.
    fn has_caught_up(&self) -> bool {
        if !self.caught_up.load(Ordering::Relaxed) {
            let image = self.images.borrow().clone();
            let mut partitions = image.topics_by_id().flat_map(|topic| &topic.partitions);
            // Without a leader there is nobody to catch up with, and a new replica was not in sync before either.
            let lacks = partitions.any(|one| {
                let held = one.replicas.contains(&self.node) && !one.adding.contains(&self.node);
                held && one.has_leader() && !one.isr.contains(&self.node)
            });
            self.caught_up.store(!lacks || self.begun.elapsed() > CATCH_UP, Ordering::Relaxed);
        }
        self.caught_up.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use millrace_groups::memory::MemoryLog;
    use millrace_groups::{GroupSettings, Now, Parts};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_broker_is_as_fit_as_it_is_at_the_moment() {
        let log = Arc::new(MemoryLog::default());
        let groups = GroupCoordinator::start(Parts {
            settings: Arc::new(GroupSettings::default()),
            partitions: 1,
            log: log.clone(),
            clock: Arc::new(|| Now { wall_ms: 0, steady_ms: 0 }),
            uuids: Box::new(|| Box::new(rand::random)),
        });
        let (standing, standings) = watch::channel(Standing::Active);
        let (agreed, images) = watch::channel(Arc::new(Image::default()));
        let (serving, served) = watch::channel(0);
        let (begun, caught_up, groups_here) = (Instant::now(), Arc::default(), groups.clone());
        let fitness = Fitness { node: 1, begun, caught_up, standing: standings, images, served, groups: groups_here };
        let check = fitness.check(Arc::default());
        assert_eq!(check().await, Ok(()));
        standing.send_replace(Standing::Fenced);
        assert!(check().await.unwrap_err().contains("does not let this broker take part"));
        standing.send_replace(Standing::Active);
        agreed.send_modify(|image| Arc::make_mut(image).index = 1);
        assert!(check().await.unwrap_err().contains("not served yet"));
        serving.send_replace(1);
        // It takes over groups of a broker that was lost.
        log.commit(false);
        groups.lead(0, 1);
        assert!(check().await.unwrap_err().contains("committed offsets"));
        log.commit(true);
        assert_eq!(check().await, Ok(()));
    }
}
