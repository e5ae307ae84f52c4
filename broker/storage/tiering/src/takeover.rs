//! Makes a copied, restored or superseded cluster the owner of the bucket. Only an operator asks for that, because its
//! sweeps then delete the objects of every other history.

use millrace_metadata::tiering::{BucketClaim, TieringCommand};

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
    claim: BucketClaim,
    incarnation: u32,
}

impl Plan {
    /// `None` if the cluster owns the bucket without a dispute, or is about to claim it.
    pub async fn new(host: &impl Host) -> Result<Option<Plan>, TieringError> {
        let bucket = &*host.objects().bucket;
        let Some(claim) = host.image().tiering().claim() else { return Ok(None) };
        let newest = claim::newest_incarnation(bucket).await?;
        let is_new = claim.generation.number == 0 && newest < Some(claim.generation.incarnation);

        match lease::check_owner(host, claim).await {
            Ok(checked) if checked.is_disputed => {}
            Ok(_) => return Ok(None),
            Err(TieringError::Unclaimed) if is_new => return Ok(None),
            Err(error) if error.cause().is_none() => return Err(error),
            Err(_) => check_related(host, claim, newest.unwrap_or(0)).await?,
        }

        let unused = claim.generation.incarnation + u32::from(claim.generation.number > 0);
        Ok(Some(Plan {
            snapshot_ms: snapshots::list(bucket).await?.last().map(|id| id.time_ms),
            losses: damage::audit(host.objects(), &host.image()).await?,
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
        host.submit(TieringCommand::Reclaim { incarnation: self.incarnation }).await?;
        let is_replaced = host.image().tiering().claim().is_some_and(|claim| claim.token != self.claim.token);
        if is_replaced { Ok(()) } else { Err(TieringError::Interrupted) }
    }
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
