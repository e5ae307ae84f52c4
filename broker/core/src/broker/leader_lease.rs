//! Whether what this broker believes is still so. One that slept, or that is cut off from the controllers, goes on
//! believing that it leads, while others lead and clients have heard of it from them. Where a client would take the
//! mistake for a loss of records, it is worth to wait for the active controller's next word.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::Broker;

/// How long the active controller's answer to a heartbeat, and the image that it speaks of, may take.
const ANSWER_WAIT: Duration = Duration::from_secs(2);

/// This part of a session, and no more than [`TRUST_MAX`], the active controller's last word is good for.
const TRUST_SHARE: u32 = 3;
/// A broker that stands still is given up when it has not answered its controller for as long: its connection is closed.
const TRUST_MAX: Duration = Duration::from_secs(2);

/// An image of this index shows everything that was agreed before this moment.
#[derive(Debug, Clone, Copy)]
pub struct Agreed {
    pub at: Instant,
    pub index: u64,
    /// Whether the connection still stands over which the active controller said so. A broker without one is fenced a
    /// moment later.
    pub attended: bool,
}

impl Agreed {
    /// Nothing is known yet.
    pub fn nothing() -> watch::Sender<Agreed> {
        watch::Sender::new(Agreed { at: Instant::now(), index: 0, attended: false })
    }
}

impl Broker {
    /// True once this broker serves what was agreed before the call; false if it did not hear of it in time, as when it
    /// is cut off. Waits for a heartbeat that is due anyway, and not at all where nobody else can decide anything.
    pub async fn is_current(&self) -> bool {
        let asked = Instant::now();
        let heartbeat = u64::try_from(self.config.current().heartbeat_interval_ms).unwrap_or_default();
        let (mut agreed, mut served) = (self.agreed.clone(), self.served.clone());
        let current = async {
            let index = match self.controller.decides_alone() {
                true => self.controller.images().borrow().index,
                false => agreed.wait_for(|agreed| agreed.at > asked).await.ok()?.index,
            };
            served.wait_for(|served| *served >= index).await.ok().map(|_| ())
        };
        let limit = Duration::from_millis(heartbeat) + ANSWER_WAIT;
        tokio::time::timeout(limit, current).await.is_ok_and(|current| current.is_some())
    }

    /// Whether no other broker can have taken writes yet for what this one believes to lead. Costs nothing; false says
    /// only that it is not known. Why it holds, and what it leaves open, stands in `README.md`.
    pub fn is_trusted(&self) -> bool {
        let agreed = *self.agreed.borrow();
        let session = u64::try_from(self.config.current().session_timeout_ms).unwrap_or_default();
        let trust = (Duration::from_millis(session) / TRUST_SHARE).min(TRUST_MAX);
        let known = self.controller.images().borrow().index.max(agreed.index);
        agreed.attended && agreed.at.elapsed() < trust && *self.served.borrow() >= known
    }
}
