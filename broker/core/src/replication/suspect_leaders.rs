//! Tracks leaders whose connection just broke. Clients that lost the same leader request metadata at that moment, and
//! some back off for a second if the response still names it. Metadata responses therefore wait for the controller's
//! decision, which takes a fraction of that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use millrace_metadata::{Image, NodeId};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// Measured from the disconnect. About twice the time that it takes to fence a dead broker.
const MAX_WAIT: Duration = Duration::from_millis(500);

/// Brokers that may be dead.
#[derive(Debug, Default)]
pub struct SuspectLeaders {
    since: Mutex<BTreeMap<NodeId, Instant>>,
}

impl SuspectLeaders {
    /// Records that the connection to `leader` broke or was refused.
    pub fn suspect(&self, leader: NodeId) {
        self.since.lock().entry(leader).or_insert_with(Instant::now);
    }

    /// Records that `leader` responded.
    pub fn clear(&self, leader: NodeId) {
        self.since.lock().remove(&leader);
    }

    /// Waits until `affects` is false for every recent suspect, or until the wait times out.
    pub async fn wait_for_election(
        &self,
        images: &watch::Receiver<Arc<Image>>,
        affects: impl Fn(&Image, NodeId) -> bool,
    ) {
        let now = Instant::now();
        let recent: Vec<(NodeId, Instant)> = {
            let since = self.since.lock();
            since.iter().map(|(id, at)| (*id, *at + MAX_WAIT)).filter(|(_, until)| *until > now).collect()
        };
        let Some(until) = recent.iter().map(|(_, until)| *until).max() else {
            return;
        };

        let mut images = images.clone();
        let decided = images.wait_for(|image| !recent.iter().any(|(id, _)| affects(image, *id)));
        // After a timeout the caller responds with the current metadata.
        drop(timeout_at(until, decided).await);
    }
}

#[doc(hidden)]
pub use crate::compat::in_replication_suspect_leaders::*;

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[tokio::test(start_paused = true)]
    async fn waits_for_the_election_until_the_timeout() {
        let suspects = SuspectLeaders::default();
        let (sender, images) = watch::channel(Arc::new(Image::at(1, 1)));
        let undecided = |image: &Image, id: NodeId| image.index == 1 && id == 7;
        let ready = |future: &mut (dyn Future<Output = ()> + Unpin)| future.now_or_never().is_some();
        assert!(ready(&mut Box::pin(suspects.wait_for_election(&images, undecided))), "there are no suspects");
        suspects.suspect(7);
        assert!(
            ready(&mut Box::pin(suspects.wait_for_election(&images, |_, id| id == 8))),
            "the suspect leads no requested partition"
        );
        let mut waiting = Box::pin(suspects.wait_for_election(&images, undecided));
        assert!(!ready(&mut waiting));
        sender.send_replace(Arc::new(Image::at(2, 1)));
        waiting.await;
        sender.send_replace(Arc::new(Image::at(1, 1)));
        suspects.wait_for_election(&images, undecided).await;
        suspects.suspect(7);
        assert!(ready(&mut Box::pin(suspects.wait_for_election(&images, undecided))), "the wait has timed out");
        suspects.clear(7);
        suspects.suspect(7);
        assert!(!ready(&mut Box::pin(suspects.wait_for_election(&images, undecided))));
    }
}
