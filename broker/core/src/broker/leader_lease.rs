//! Detects stale leadership. A broker that was paused or partitioned from the controllers still acts as leader after
//! clients have learned of its successor. Before it sends a response that a client would take for data loss, it waits
//! for the active controller's next heartbeat response.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::Broker;

/// Time allowed for a heartbeat response and for applying the image that it names.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A lease lasts for the session timeout divided by this, and at most [`MAX_LEASE`].
const LEASE_DIVISOR: u32 = 3;
/// The controller closes the connection of a broker that has been unresponsive for this long, and fences it.
const MAX_LEASE: Duration = Duration::from_secs(2);

/// The last heartbeat response: the image at `index` contains all metadata that was committed before `at`.
#[derive(Debug, Clone, Copy)]
pub struct LeaderLease {
    pub at: Instant,
    pub index: u64,
    /// Whether the heartbeat connection is still open. The controller fences a broker shortly after it closes.
    pub connected: bool,
}

impl LeaderLease {
    /// The state before the first heartbeat response.
    pub fn channel() -> watch::Sender<LeaderLease> {
        watch::Sender::new(LeaderLease { at: Instant::now(), index: 0, connected: false })
    }
}

impl Broker {
    /// Returns true once this broker has applied all metadata that was committed before the call, or false on timeout,
    /// as during a network partition. Waits for the next regular heartbeat, unless this node is the only controller.
    pub async fn confirm_metadata_current(&self) -> bool {
        let called_at = Instant::now();
        let heartbeat = u64::try_from(self.config.current().heartbeat_interval_ms).unwrap_or_default();
        let mut lease = self.lease.clone();
        let mut served = self.applied_index.clone();

        let current = async {
            let index = if self.controller.is_sole_controller() {
                self.controller.images().borrow().index
            } else {
                lease.wait_for(|lease| lease.at > called_at).await.ok()?.index
            };
            served.wait_for(|served| *served >= index).await.ok().map(|_| ())
        };

        let limit = Duration::from_millis(heartbeat) + RESPONSE_TIMEOUT;
        tokio::time::timeout(limit, current).await.is_ok_and(|current| current.is_some())
    }

    /// Whether the lease holds, so that no other broker can have accepted writes for a partition that this one leads.
    /// Never waits. False means "unknown". `README.md` has the argument and its gaps.
    pub fn has_lease(&self) -> bool {
        let lease = *self.lease.borrow();
        let session = u64::try_from(self.config.current().session_timeout_ms).unwrap_or_default();
        let duration = (Duration::from_millis(session) / LEASE_DIVISOR).min(MAX_LEASE);
        let known = self.controller.images().borrow().index.max(lease.index);
        lease.connected && lease.at.elapsed() < duration && *self.applied_index.borrow() >= known
    }
}
