//! Deletes the delivered records of a delivery stream's own topics.

use std::time::{Duration, Instant};

use millrace_client::position::Position;
use millrace_delivery::topic::Topic;
use millrace_frontend::cluster::{ClusterError, Route};

use crate::record::now_ms;

/// If a DirectPut topic has this setting, its records stay for so long after their arrival, for other readers.
const KEEP_CONFIG: &str = "delete.retention.ms";
/// How often records that were kept are deleted.
const INTERVAL: Duration = Duration::from_secs(60);
/// Without an active controller, a deletion takes effect but gets no response. Deliveries must go on.
const DELETION_WAIT: Duration = Duration::from_secs(2);

/// For the topic of a DirectPut stream.
#[derive(Default)]
pub struct Retention {
    /// When to look for kept records that are due. `None` at the start.
    next_check: Option<Instant>,
}

impl Retention {
    /// Deletes the records before the offset `delivered`, unless they are kept.
    pub async fn release(&mut self, topic: &Topic, delivered: Position) {
        self.next_check = Some(Instant::now() + INTERVAL);
        match first_kept(topic).await {
            Ok(Some(kept)) => delete_before(topic, Position { offset: kept.min(delivered.offset), ..delivered }).await,
            Ok(None) => delete_before(topic, delivered).await,
            Err(error) => tracing::debug!(%error, "failed to find the records to keep"),
        }
    }

    /// Only a topic that keeps records has any to delete between deliveries.
    pub async fn release_if_due(&mut self, topic: &Topic, delivered: Position) {
        if self.next_check.is_none_or(|at| at <= Instant::now()) && keep_ms(topic).is_some() {
            self.release(topic, delivered).await;
        }
    }
}

fn keep_ms(topic: &Topic) -> Option<i64> {
    let name = &topic.image().ok()?.name;
    topic.cluster.image().topic_config(name)?.get(KEEP_CONFIG)?.trim().parse().ok()
}

async fn first_kept(topic: &Topic) -> Result<Option<i64>, ClusterError> {
    let Some(keep_ms) = keep_ms(topic) else { return Ok(None) };
    let since = now_ms().saturating_sub(keep_ms).max(0);
    topic.request(0, |route: Route| async move { route.offset_at(since).await }).await
}

/// These topics have one partition. After a failure, the next call deletes the records.
pub async fn delete_before(topic: &Topic, end: Position) {
    let deletion = topic.request(0, |route: Route| async move {
        // The records that have replaced truncated ones are not delivered yet.
        route.delete_before(route.confirm(end).await?.offset).await
    });
    if let Ok(Err(error)) = tokio::time::timeout(DELETION_WAIT, deletion).await {
        tracing::debug!(%error, "failed to delete delivered records");
    }
}
