//! Watches the idle partitions that cannot wait at their leaders, with one request to each leader.

use std::collections::BTreeMap;
use std::time::Duration;

use millrace_delivery::topic::Topic;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// Of one mapping.
#[derive(Default)]
pub struct IdlePartitions {
    /// With each reader's offset. Dropping the sender wakes the reader.
    waiting: Mutex<BTreeMap<i32, (i64, oneshot::Sender<()>)>>,
}

impl IdlePartitions {
    /// Returns once the partition may not end at `offset`, and after `limit` at the latest.
    pub async fn wait(&self, partition: i32, offset: i64, limit: Duration) {
        let (sender, woken) = oneshot::channel();
        self.waiting.lock().insert(partition, (offset, sender));

        let _ = timeout(limit, woken).await;
    }

    pub async fn poll(&self, topic: &Topic) {
        let partitions: Vec<i32> = self.waiting.lock().keys().copied().collect();
        let Ok(image) = topic.image() else { return };

        let ends = topic.cluster.stable_ends(&image, &partitions).await;
        self.waiting
            .lock()
            .retain(|partition, (offset, sender)| !sender.is_closed() && ends.get(partition) == Some(offset));
    }
}
