//! Chooses the snapshot that a restore reads, and checks its manifests.

use std::cmp::Reverse;

use futures::{StreamExt, stream};
use millrace_metadata::Image;
use millrace_metadata::names::is_service_state;

use crate::bucket::Bucket;
use crate::claim::{self, StoredClaim};
use crate::damage::Losses;
use crate::error::TieringError;
use crate::objects::Objects;
use crate::producers::load_state;
use crate::snapshots::{self, SnapshotId};

const CONCURRENT_ROOTS: usize = 64;

/// What the bucket has for a restore.
#[derive(Debug)]
pub struct Inventory {
    /// The newest incarnation.
    pub incarnation: u32,
    /// Its claim; `None` if that is missing or damaged.
    pub claim: Option<StoredClaim>,
    /// Oldest first.
    pub snapshots: Vec<SnapshotId>,
}

impl Inventory {
    /// `None` if no cluster has used the bucket.
    pub async fn read(bucket: &dyn Bucket) -> Result<Option<Inventory>, TieringError> {
        let Some(incarnation) = claim::newest_incarnation(bucket).await? else { return Ok(None) };
        let claim = match claim::read(bucket, incarnation).await {
            Err(TieringError::Damaged(_)) => None,
            claim => claim?,
        };

        let mut snapshots = snapshots::list(bucket).await?;
        snapshots.retain(|id| id.incarnation <= incarnation);
        Ok(Some(Inventory { incarnation, claim, snapshots }))
    }

    /// The snapshot from which the newest incarnation was restored.
    fn origin(&self) -> Option<SnapshotId> {
        SnapshotId::parse(self.claim.as_ref()?.snapshot.as_deref()?)
    }

    /// The claim and the snapshot of a restore whose cluster has not written a snapshot yet.
    pub fn unfinished_restore(&self) -> Option<(&StoredClaim, SnapshotId)> {
        let has_started = self.snapshots.iter().any(|id| id.incarnation == self.incarnation);
        self.claim.as_ref().zip(self.origin()).filter(|_| !has_started)
    }

    /// The snapshots of the newest history, the best first: whole ones before partial ones, and then by age. Those that an
    /// earlier incarnation wrote after the restored one are abandoned.
    pub fn by_preference(&self) -> Vec<SnapshotId> {
        let origin = self.origin();

        let mut snapshots = self.snapshots.clone();
        snapshots.retain(|id| {
            id.incarnation == self.incarnation
                || origin.is_some_and(|origin| id.incarnation == origin.incarnation && *id <= origin)
        });
        snapshots.sort_by_key(|id| {
            let incarnation = if Some(*id) == origin { self.incarnation } else { id.incarnation };
            Reverse((incarnation, !id.is_partial, *id))
        });
        snapshots
    }
}

/// The partitions of `image`, as `topic-index`, that no leader can serve because a root or a producer state is lost.
pub async fn unreadable_partitions(objects: &Objects, image: &Image) -> Result<Vec<String>, TieringError> {
    let roots = image.tiering().heads().flat_map(|(key, head)| head.roots().map(|root| (*key, root)));
    let reads = stream::iter(roots).map(async |(key, root)| (key, load_state(objects, Some(root)).await));
    let mut reads = reads.buffered(CONCURRENT_ROOTS);
    let mut unreadable = Vec::new();

    while let Some(((topic, index), state)) = reads.next().await {
        match state {
            Ok(_) => {}
            Err(error) if error.unreadable_object().is_some() => {
                unreadable.extend(image.topic_by_id(&topic).map(|topic| format!("{}-{index}", topic.name)));
            }
            Err(error) => return Err(error),
        }
    }

    unreadable.dedup();
    Ok(unreadable)
}

/// The partitions, as `topic-index`, whose first leader must download records that are among the `losses`.
pub fn blocked_partitions(image: &Image, losses: &Losses) -> Vec<String> {
    let mut names = Vec::new();
    for (key, damage) in losses {
        let Some((topic, head)) = image.topic_by_id(&key.0).zip(image.tiering().head(*key)) else { continue };
        // Without a cut or a link, the last block tells which transactions are open.
        let has_cut = head.restore.is_some_and(|restore| restore.root.is_some());
        let first_needed = if has_cut || topic.is_read_only() { head.end } else { head.end - 1 };

        if is_service_state(&topic.name) || damage.end > first_needed {
            names.push(format!("{}-{}", topic.name, key.1));
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(incarnation: u32, index: u64, is_partial: bool) -> SnapshotId {
        SnapshotId { incarnation, index, time_ms: 0, is_partial }
    }

    #[test]
    fn a_whole_snapshot_of_the_newest_history_comes_first() {
        let origin = id(0, 5, false);
        let claim = StoredClaim { snapshot: Some(origin.to_string()), ..StoredClaim::default() };
        let snapshots = vec![id(0, 4, false), origin, id(0, 6, false), id(0, 7, true)];
        let mut inventory = Inventory { incarnation: 1, claim: Some(claim), snapshots };
        assert_eq!(inventory.unfinished_restore().unwrap().1, origin);

        inventory.snapshots.extend([id(1, 1, false), id(1, 2, true)]);
        assert_eq!(inventory.unfinished_restore(), None);
        let expected = [id(1, 1, false), origin, id(1, 2, true), id(0, 4, false)];
        assert_eq!(inventory.by_preference(), expected);

        // A takeover names no snapshot.
        inventory.claim = Some(StoredClaim::default());
        assert_eq!(inventory.by_preference(), [id(1, 1, false), id(1, 2, true)]);
    }
}
