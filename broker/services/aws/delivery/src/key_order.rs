//! Reads a topic in the order of its keys. In a stream, a shard is read only after its parents.

use std::collections::BTreeSet;
use std::sync::Arc;

use millrace_client::leader::{Fetched, Read};
use millrace_client::position::BatchEpochs;
use millrace_frontend::cluster::ClusterError;
use millrace_kinesis::{Run, ShardId, Shards, document_key};
use millrace_metadata::{Image, TopicImage};
use parking_lot::Mutex;

use crate::topic::Topic;

/// For the reads of one topic.
#[derive(Default)]
pub struct KeyOrder {
    /// With the version of the stream's document.
    shards: Mutex<Option<(u64, Arc<Shards>)>>,
    /// Closed shards whose last offsets an unclean election removed, below `millrace.version` 22.
    truncated: Mutex<BTreeSet<u32>>,
}

/// Records of one shard, or of one partition of a plain topic.
pub struct Ordered {
    /// Its `end_offset` is that of the partition.
    pub fetched: Fetched,
    pub epochs: BatchEpochs,
    /// The records continue only a position that is confirmed in this epoch.
    pub leader_epoch: Option<i32>,
    pub shard: Option<(Arc<Shards>, ShardId)>,
    /// The end of a closed shard.
    pub shard_end: Option<i64>,
}

impl KeyOrder {
    fn shards(&self, image: &Image, topic: &TopicImage) -> Option<Arc<Shards>> {
        let version = image.documents().get(&document_key(&topic.name))?.version;
        let mut known = self.shards.lock();
        if known.as_ref().is_none_or(|(known, _)| *known != version) {
            *known = Shards::of(image, topic).map(|shards| (version, Arc::new(shards)));
        }
        known.as_ref().map(|(_, shards)| shards.clone())
    }

    /// `None` until the shard is closed.
    pub fn end_of(&self, topic: &Topic, shard: ShardId) -> Option<i64> {
        let image = topic.cluster.image();
        self.shards(&image, &*topic.image_in(&image).ok()?)?.run(shard)?.end_offset
    }

    /// Reads once. `delivered` returns the first offset of a partition that has not been passed on.
    ///
    /// Returns `None` while the partition must wait for a parent shard or for resharding.
    pub async fn read(
        &self,
        topic: &Topic,
        partition: i32,
        read: Read,
        delivered: impl Fn(i32) -> i64,
    ) -> Result<Option<Ordered>, ClusterError> {
        // Resharding bumps the leader epoch, so a route from the same image cannot read past a shard's unknown end.
        let image = topic.cluster.image();
        let stored = topic.image_in(&image)?;
        let route = topic.cluster.route(&stored, partition);
        let leader_epoch = route.epoch();
        let Some(shards) = self.shards(&image, &stored) else {
            let (fetched, epochs) = route.read_with_epochs(read).await?;
            return Ok(Some(Ordered { fetched, epochs, leader_epoch, shard: None, shard_end: None }));
        };

        shards.confirm(&topic.cluster, partition, &route).await?;

        let Some(run) = shards.next_run(partition, read.from, |run| self.is_finished(run, &delivered)) else {
            return Ok(None);
        };

        let (mut fetched, epochs) = route.read_with_epochs(read).await?;
        if let Some(end) = run.end_offset {
            fetched.records.retain(|record| record.offset < end);
            fetched.next_offset = fetched.next_offset.min(end);
            if fetched.next_offset == read.from && route.log_end().await? <= read.from {
                self.truncated.lock().extend(run.shard.map(|id| id.0));
            }
        }
        Ok(Some(Ordered {
            fetched,
            epochs,
            leader_epoch,
            shard: run.shard.map(|id| (shards, id)),
            shard_end: run.end_offset,
        }))
    }

    fn is_finished(&self, run: &Run, delivered: impl Fn(i32) -> i64) -> bool {
        run.end_offset.is_some_and(|end| delivered(run.partition) >= end)
            || run.shard.is_some_and(|id| self.truncated.lock().contains(&id.0))
    }
}
