//! What is different for the only controller of a quorum. Nobody waits for its heartbeats, so that its Raft clock stands
//! still: it would wake an idle node thirty times a second. And nobody could take over, so that it waits for room on a
//! full disk, where one of several gives up its place.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;

use crate::raft::Raft;

/// Whether a controller leads and there is no other one, with or without a vote.
#[derive(Debug, Clone, Default)]
pub struct Alone(Arc<AtomicBool>);

impl Alone {
    pub fn is_so(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Follows the membership until Raft stops or the future is dropped.
    pub async fn follow(self, raft: Raft) {
        let ended = Ended(self);
        let mut metrics = raft.metrics();
        loop {
            let alone = {
                let now = metrics.borrow_and_update();
                now.state == ServerState::Leader && now.membership_config.membership().nodes().count() == 1
            };
            if ended.0.0.swap(alone, Ordering::Relaxed) != alone {
                raft.runtime_config().tick(!alone);
            }
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }
}

/// Whoever waits because the controller is alone gives up when it stops.
struct Ended(Alone);

impl Drop for Ended {
    fn drop(&mut self) {
        self.0.0.store(false, Ordering::Relaxed);
    }
}
