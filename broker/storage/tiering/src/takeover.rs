//! Makes a copied, restored or superseded cluster the owner of the bucket. Only an operator asks for that, because its
//! sweeps then delete the objects of every other history.

use millrace_log::PartitionKey;
use millrace_metadata::Image;
use millrace_metadata::names::is_service_state;
use millrace_metadata::tiering::{BucketClaim, Damage, HeadUpdate, TieringCommand};

use crate::damage::{self, Losses};
use crate::error::TieringError;
use crate::host::Host;
use crate::{claim, lease, snapshots};

/// A cluster that has written no snapshot for this many upload intervals no longer runs.
pub const SILENT_INTERVALS: i64 = 6;

#[derive(Debug)]
pub struct Plan {
    /// When any cluster last wrote a snapshot, in ms since 1970.
    pub snapshot_ms: Option<i64>,
    /// What the bucket lacks of this cluster's records.
    pub losses: Losses,
    /// Removes the heads of the internal partitions that would wait for those records for good.
    removals: Vec<HeadUpdate>,
    claim: BucketClaim,
    incarnation: u32,
}

impl Plan {
    /// `None` if the cluster is about to claim the bucket, or owns it with neither a dispute nor a loss to accept.
    pub async fn new(host: &impl Host) -> Result<Option<Plan>, TieringError> {
        let bucket = &*host.objects().bucket;
        let Some(claim) = host.image().tiering().claim() else { return Ok(None) };
        let newest = claim::newest_incarnation(bucket).await?;
        let is_new = claim.generation.number == 0 && newest < Some(claim.generation.incarnation);

        let mut is_owner = false;
        match lease::check_owner(host, claim).await {
            Ok(checked) => is_owner = !checked.is_disputed,
            Err(TieringError::Unclaimed) if is_new => return Ok(None),
            Err(error) if error.cause().is_none() => return Err(error),
            Err(_) => check_related(host, claim, newest.unwrap_or(0)).await?,
        }

        let image = host.image();
        if is_owner && image.tiering().heads().all(|(key, _)| removal(&image, *key).is_none()) {
            return Ok(None);
        }

        let mut losses = damage::audit(host.objects(), &image).await?;
        let mut removals = Vec::new();
        for (key, lost) in &mut losses {
            if let Some((update, head)) = removal(&image, *key).zip(image.tiering().head(*key)) {
                *lost = lost.union(Damage { start: head.start, end: head.end });
                removals.push(update);
            }
        }
        if is_owner && removals.is_empty() {
            return Ok(None);
        }

        let unused = claim.generation.incarnation + u32::from(claim.generation.number > 0);
        Ok(Some(Plan {
            snapshot_ms: snapshots::list(bucket).await?.last().map(|id| id.time_ms),
            losses,
            removals,
            claim,
            incarnation: newest.unwrap_or(0).saturating_add(1).max(unused),
        }))
    }

    /// The next round stores the new claim.
    pub async fn run(&self, host: &impl Host, accepts_loss: bool) -> Result<(), TieringError> {
        // This cluster's snapshots would replace those that may still restore the records.
        if !self.losses.is_empty() && !accepts_loss {
            return Err(TieringError::Outdated);
        }
        damage::report(host, &self.losses).await?;

        lease::release(host, self.claim).await?;
        if !self.removals.is_empty() {
            host.submit(TieringCommand::Commit { updates: self.removals.clone() }).await?;
        }

        host.submit(TieringCommand::Reclaim { incarnation: self.incarnation }).await?;
        let is_replaced = host.image().tiering().claim().is_some_and(|claim| claim.token != self.claim.token);
        if is_replaced { Ok(()) } else { Err(TieringError::Interrupted) }
    }
}

/// The update that lets the leader of an internal partition continue with its own log, if it may wait for the bucket.
/// Unlike a tiered topic, such a partition can be neither deleted nor taken out of the bucket.
fn removal(image: &Image, key: PartitionKey) -> Option<HeadUpdate> {
    let (topic, partition) = key;
    let state = image.partition_by_id(key).filter(|state| state.recovering)?;
    let head = image.tiering().head(key).filter(|_| image.topic_name(&topic).is_some_and(is_service_state))?;

    let leader_epoch = state.leader_epoch;
    Some(HeadUpdate { topic, partition, leader_epoch, expected: head.version, generation: None, head: None })
}

/// Fails for the bucket of an unrelated cluster, which may have the same cluster id.
async fn check_related(host: &impl Host, claim: BucketClaim, newest: u32) -> Result<(), TieringError> {
    let bucket = &*host.objects().bucket;
    // Another copy may have taken the same incarnation first.
    let is_unfinished = claim.generation.number == 0 && claim.generation.incarnation > 0;

    for incarnation in [claim.generation.incarnation, newest] {
        let stored = match claim::read(bucket, incarnation).await {
            Ok(Some(stored)) => stored,
            Ok(None) | Err(TieringError::Damaged(_)) => continue,
            Err(error) => return Err(error),
        };
        let has_other_token = incarnation == claim.generation.incarnation && stored.token != claim.token;
        if *stored.cluster_id != *host.image().cluster_id || (has_other_token && !is_unfinished) {
            return Err(TieringError::Foreign(stored.cluster_id));
        }
    }
    Ok(())
}

#[doc(hidden)]
pub use crate::compat::in_takeover::*;
