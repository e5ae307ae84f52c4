//! How far a restore would reach, as the writer of the snapshots knows it.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_log::PartitionKey;
use millrace_metadata::{Image, TopicId};

use crate::bucket::Bucket;
use crate::error::TieringError;
use crate::restore::Inventory;
use crate::snapshots::SnapshotId;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestoreTarget {
    pub snapshot: SnapshotId,
    /// Empty if another process wrote the snapshot.
    ends: Arc<BTreeMap<PartitionKey, i64>>,
}

impl RestoreTarget {
    /// `image` is the metadata that the snapshot restores.
    pub fn new(snapshot: SnapshotId, image: &Image) -> RestoreTarget {
        let mut ends = BTreeMap::new();
        for (key, head) in image.tiering().heads() {
            if image.topic_name(&key.0).is_some_and(|name| image.is_uploaded(name)) {
                // A restore point without a root only skips offsets.
                let covered = head.restore.filter(|point| point.root.is_some());
                ends.insert(*key, covered.map_or(head.end, |point| point.end));
            }
        }
        RestoreTarget { snapshot, ends: ends.into() }
    }

    /// Each partition, with one past its last restored offset. Leaves out those that are damaged in the `current` image.
    pub fn ends(&self, current: &Image, topic: TopicId) -> impl Iterator<Item = (i32, i64)> {
        let all = self.ends.range((topic, 0)..=(topic, i32::MAX));
        all.filter(|(key, _)| current.tiering().damage(**key).is_none()).map(|(key, end)| (key.1, *end))
    }

    /// The target after a snapshot was `written`. A restore prefers an older whole snapshot to a partial one.
    pub async fn after(
        bucket: &dyn Bucket,
        written: RestoreTarget,
        previous: Option<RestoreTarget>,
    ) -> Result<Option<RestoreTarget>, TieringError> {
        if !written.snapshot.is_partial {
            return Ok(Some(written));
        }

        let inventory = Inventory::read(bucket).await?;
        let Some(snapshot) = inventory.and_then(|it| it.by_preference().first().copied()) else { return Ok(None) };
        let known = previous.into_iter().chain([written]).find(|target| target.snapshot == snapshot);
        Ok(Some(known.unwrap_or(RestoreTarget { snapshot, ends: Arc::default() })))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::MemoryBucket;

    const TOPIC: TopicId = TopicId([1; 16]);

    /// Writes a snapshot whose one partition ends at `index`.
    async fn write(
        bucket: &MemoryBucket,
        index: u64,
        is_partial: bool,
        previous: Option<RestoreTarget>,
    ) -> RestoreTarget {
        let snapshot = SnapshotId { incarnation: 0, index, time_ms: 0, is_partial };
        bucket.put_object(&snapshot.name(), Vec::new()).await.unwrap();

        let ends = BTreeMap::from([((TOPIC, 0), index.cast_signed())]).into();
        RestoreTarget::after(bucket, RestoreTarget { snapshot, ends }, previous).await.unwrap().unwrap()
    }

    #[tokio::test]
    async fn a_partial_snapshot_counts_only_without_a_whole_one() {
        let bucket = MemoryBucket::default();
        let whole = write(&bucket, 1, false, None).await;
        assert_eq!(write(&bucket, 2, true, Some(whole.clone())).await, whole);

        let restarted = write(&bucket, 3, true, None).await;
        assert_eq!((restarted.snapshot, restarted.ends(&Image::default(), TOPIC).count()), (whole.snapshot, 0));

        bucket.delete_objects(vec![whole.snapshot.name()]).await.unwrap();
        assert!(write(&bucket, 4, true, Some(whole)).await.ends(&Image::default(), TOPIC).eq([(0, 4)]));
    }
}
