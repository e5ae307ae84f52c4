//! Limits how much work runs at a time. One caller's backlog waits apart from the other callers.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub struct Workers {
    all: Arc<Semaphore>,
    per_caller: usize,
    callers: Mutex<HashMap<Arc<str>, Weak<Semaphore>>>,
}

/// The right to work, until it is dropped.
pub struct Worker {
    _shared: Option<OwnedSemaphorePermit>,
    _own: Option<OwnedSemaphorePermit>,
}

impl Workers {
    /// One caller may have three quarters of `total`, rounded up.
    pub fn new(total: usize) -> Workers {
        Workers { all: Arc::new(Semaphore::new(total)), per_caller: total - total / 4, callers: Mutex::default() }
    }

    pub async fn acquire(&self, caller: &Arc<str>) -> Worker {
        let own = self.share_of(caller).acquire_owned().await.ok();
        Worker { _shared: self.all.clone().acquire_owned().await.ok(), _own: own }
    }

    fn share_of(&self, caller: &Arc<str>) -> Arc<Semaphore> {
        let mut callers = self.callers.lock();
        if let Some(share) = callers.get(caller).and_then(Weak::upgrade) {
            return share;
        }

        let share = Arc::new(Semaphore::new(self.per_caller));
        callers.retain(|_, share| share.strong_count() > 0);
        callers.insert(caller.clone(), Arc::downgrade(&share));
        share
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_caller_does_not_wait_for_the_backlog_of_another() {
        let workers = Workers::new(2);
        let started = Mutex::new(String::new());
        let work = async |caller: &str| {
            let _worker = workers.acquire(&caller.into()).await;
            started.lock().push_str(caller);
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        };

        join_all(["a", "a", "a", "a", "a", "a", "b"].map(work)).await;
        assert!(started.lock()[..4].contains('b'), "{started:?}");
    }
}
