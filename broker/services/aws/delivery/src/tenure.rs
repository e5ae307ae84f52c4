//! One broker's ownership of a delivery. The version of the progress document fences a former owner.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use millrace_frontend::cluster::{Cluster, ClusterError, parse, put};
use millrace_metadata::document::ABSENT;
use millrace_metadata::{Image, NodeId};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const RETRY_BACKOFF: Duration = Duration::from_millis(250);
const REJECTION_BACKOFF: Duration = Duration::from_secs(10);

/// How long a planned stop waits for a write to the metadata. The last nodes of a cluster have no controller.
pub const HANDOVER_WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// The broker that runs a delivery, in one of its incarnations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    pub broker: NodeId,
    pub epoch: i64,
}

impl Owner {
    pub fn is_live(self, image: &Image) -> bool {
        image.broker(self.broker).is_some_and(|broker| broker.epoch == self.epoch && broker.is_active())
    }
}

/// The part of a progress document that every broker follows.
#[derive(Deserialize)]
pub(crate) struct Ownership {
    /// Differs between a deleted delivery and a successor of the same name.
    #[serde(default, rename = "stream_id")]
    pub id: String,
    pub owner: Option<Owner>,
}

/// Another broker has taken over, or the delivery is deleted.
#[derive(Debug)]
pub struct Deposed;

pub struct Tenure {
    cluster: Cluster,
    /// Of the progress document.
    key: String,
    owner: Owner,
    /// The version that this owner loaded or last stored.
    version: AtomicU64,
    /// The last version that is known to name this owner.
    confirmed: AtomicU64,
    /// Cancelled at a planned stop. The delivery then completes its requests in flight, stores its progress and returns.
    pub handover: CancellationToken,
}

impl Tenure {
    pub(crate) fn new(
        cluster: Cluster,
        key: String,
        owner: Owner,
        version: u64,
        handover: CancellationToken,
    ) -> Tenure {
        Tenure { cluster, key, owner, version: version.into(), confirmed: ABSENT.into(), handover }
    }

    /// Stores the progress. It retries until the outcome is known, and calls `on_rejection` if that may take long.
    /// Calls must not overlap.
    pub async fn store(&self, progress: &impl Serialize, on_rejection: impl Fn()) -> Result<(), Deposed> {
        let change = put(&self.key, self.version.load(Ordering::Relaxed), progress).map_err(|_| Deposed)?;
        loop {
            match self.cluster.alter(vec![change.clone()]).await {
                Ok(()) => break,
                Err(ClusterError::Conflict) => return Err(Deposed),
                Err(ClusterError::Rejected(error)) => {
                    tracing::warn!(document = self.key, "failed to store a delivery's progress: {}", error.message);
                    on_rejection();
                    sleep(REJECTION_BACKOFF).await;
                }
                Err(_) => sleep(RETRY_BACKOFF).await,
            }
        }

        self.version.store(change.version, Ordering::Relaxed);
        Ok(())
    }

    /// Returns once this broker is known to own the delivery still. Call it before a request whose order matters: after
    /// a pause or a partition, the request would repeat old records behind those of the next owner.
    pub async fn confirm(&self) {
        let mut images = self.cluster.images();
        loop {
            self.cluster.confirm_current().await;
            if self.is_owner(&images.borrow_and_update()) {
                return;
            }
            // The scheduler ends the delivery if another broker takes it.
            if images.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    fn is_owner(&self, image: &Image) -> bool {
        let Some(document) = image.documents().get(&self.key).filter(|_| self.owner.is_live(image)) else {
            return false;
        };
        if document.version == self.confirmed.load(Ordering::Relaxed) {
            return true;
        }

        let is_owner = parse::<Ownership>(document).is_ok_and(|ownership| ownership.owner == Some(self.owner));
        if is_owner {
            self.confirmed.store(document.version, Ordering::Relaxed);
        }
        is_owner
    }
}
