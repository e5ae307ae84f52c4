//! Decides before each round whether a broker may upload and evict.

use futures::TryStreamExt;
use millrace_metadata::tiering::{BucketClaim, Generation, TieringCommand};

use crate::error::TieringError;
use crate::format::DATA_FOLDER;
use crate::host::Host;
use crate::status::{Activity, Status};
use crate::{claim, damage, lease};

/// What one broker process has verified.
#[derive(Debug, Clone, Copy, Default)]
pub struct Ownership {
    is_confirmed: bool,
}

impl Ownership {
    /// Whether the bucket has accepted a lease of this running history, no later check has contradicted that, and
    /// the controller knows of every root that this broker has found to be lost.
    pub fn allows_eviction(self) -> bool {
        self.is_confirmed
    }

    /// Returns the generation for new objects, or `None` while the bucket is being claimed.
    pub async fn check(&mut self, host: &impl Host, status: &Status) -> Result<Option<Generation>, TieringError> {
        let verified = verify(host).await;
        match &verified {
            Ok(Some(claim)) => self.confirm(host, *claim, status).await?,
            Err(TieringError::Bucket(_)) => {}
            Ok(None) | Err(_) => self.is_confirmed = false,
        }
        Ok(verified?.map(|claim| claim.generation))
    }

    async fn confirm(&mut self, host: &impl Host, claim: BucketClaim, status: &Status) -> Result<(), TieringError> {
        if !self.is_confirmed && !lease::confirm(host, claim).await? {
            return Ok(());
        }

        if host.has_leases() {
            // This broker's last run may have uploaded to another copy of the bucket.
            let limit = if self.is_confirmed { 1 } else { usize::MAX };
            match damage::has_lost_root(host, limit).await {
                Ok(false) => {}
                Ok(true) => {
                    self.is_confirmed = false;
                    damage::report(host, &damage::audit_readable(host.objects(), &host.image()).await?.losses).await?;
                }
                // A nearly full disk evicts during an outage.
                Err(TieringError::Bucket(_)) if self.is_confirmed => {}
                // S3 also denies reads of archived objects, and of those whose KMS key is gone. The uploads continue.
                Err(error) => {
                    self.is_confirmed = false;
                    status.fail(Activity::Eviction, &error, host.now_ms());
                    return Ok(());
                }
            }
        }

        status.clear(Activity::Eviction);
        self.is_confirmed = true;
        Ok(())
    }
}

async fn verify(host: &impl Host) -> Result<Option<BucketClaim>, TieringError> {
    let bucket = &*host.objects().bucket;
    let image = host.image();
    let maintains_bucket = claim::maintains_bucket(&image, host.node_id());

    if let Some(claim) = image.tiering().claim().filter(|claim| maintains_bucket && !claim.is_rolled_back)
        && let Some(command) = claim::advance(bucket, &image.cluster_id, claim, &host.settings(), host.now_ms()).await?
    {
        host.submit(command).await?;
    }

    let Some(claim) = host.image().tiering().claim() else { return Ok(None) };
    match claim::verify(bucket, claim).await {
        Ok(()) | Err(TieringError::Unclaimed) if claim.generation.number == 0 => Ok(None),
        Ok(()) => lease::check(host, claim).await.map(|_| Some(claim)),
        // The controller and new brokers must know that the bucket no longer keeps this cluster's records.
        Err(TieringError::Superseded) if host.has_leases() => {
            // Without a controller, the next check repeats it.
            drop(lease::release(host, claim).await);
            Err(TieringError::Superseded)
        }
        Err(TieringError::AwaitsTakeover) if matches!(claim::is_superseded(bucket, claim).await, Ok(true)) => {
            Err(TieringError::Superseded)
        }
        Err(error @ (TieringError::Unclaimed | TieringError::AwaitsTakeover)) if maintains_bucket => {
            if start_over(host, claim).await? { Ok(None) } else { Err(error) }
        }
        Err(error) => Err(error),
    }
}

/// Takes one step towards claiming an empty prefix, if the cluster has no uploaded records. Returns false otherwise.
async fn start_over(host: &impl Host, claim: BucketClaim) -> Result<bool, TieringError> {
    let bucket = &*host.objects().bucket;
    let image = host.image();
    if image.tiering().heads().any(|(_, head)| head.roots().next().is_some())
        || claim::newest_incarnation(bucket).await?.is_some()
        || bucket.list_objects(DATA_FOLDER).try_next().await?.is_some()
    {
        return Ok(false);
    }

    // The release ends all commits, so the next step sees the final heads.
    let command = if claim.is_rolled_back {
        TieringCommand::Reclaim { incarnation: claim.generation.incarnation + 1 }
    } else if host.has_leases() {
        TieringCommand::Release { token: image.tiering().newest_token().unwrap_or(claim.token) }
    } else {
        return Ok(false);
    };
    host.submit(command).await?;
    Ok(true)
}
