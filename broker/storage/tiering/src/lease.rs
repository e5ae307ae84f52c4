//! Which copy of a cluster owns the bucket.
//!
//! The controller commits a random token, and a broker then creates its object. So metadata that lacks the bucket's newest
//! lease belongs to another history. Two copies draw different tokens for the next sequence number, and one of them wins.
//! The loser may be the original, so it disputes the incarnation. The winner then sweeps nothing until an operator decides.

use futures::TryStreamExt;
use millrace_metadata::tiering::{BucketClaim, BucketLease, TieringCommand};

use crate::bucket::{Bucket, RequestError};
use crate::claim;
use crate::error::TieringError;
use crate::format::lease::{FOLDER, decode, dispute_name, encode, name, parse_name};
use crate::host::Host;

/// A listing that overlaps renewals must still find one of the newest.
const KEPT: usize = 8;
/// A broker that has just started may be a clone, so the original gets this many upload intervals to renew first.
const START_INTERVALS: i64 = 3;
/// Any broker may take a lease that is older than both of these.
const EXPIRY_INTERVALS: i64 = 4;
const MIN_EXPIRY_MS: i64 = 10_000;

/// How the bucket's newest lease relates to the metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stored {
    Earlier,
    Same,
    /// Another history has written it, or the metadata is stale.
    Unknown,
}

/// A bucket that has no lease of another history.
pub(crate) struct Checked {
    /// The lease in the metadata.
    lease: Option<BucketLease>,
    stored: Stored,
    /// Another copy has lost the lease, and may need every object.
    pub is_disputed: bool,
}

async fn list(bucket: &dyn Bucket) -> Result<Vec<String>, TieringError> {
    Ok(bucket.list_objects(FOLDER).try_collect().await?)
}

/// The incarnations and sequence numbers, oldest first.
fn sorted_ids(names: &[String]) -> Vec<(u32, u64)> {
    let mut ids: Vec<_> = names.iter().filter_map(|name| parse_name(name)).collect();
    ids.sort_unstable();
    ids
}

async fn compare(
    bucket: &dyn Bucket,
    newest: Option<(u32, u64)>,
    claim: BucketClaim,
    lease: Option<BucketLease>,
) -> Result<Stored, TieringError> {
    let own = (claim.generation.incarnation, lease.map_or(0, |lease| lease.sequence));
    if newest > Some(own) {
        return Ok(Stored::Unknown);
    }
    let Some(lease) = lease else { return Ok(Stored::Same) };
    if newest < Some(own) {
        return Ok(Stored::Earlier);
    }

    let name = name(own.0, own.1);
    let bytes = bucket.get_object(&name, None).await?.ok_or(TieringError::Interrupted)?;
    let token = decode(&bytes).ok_or(TieringError::Damaged(name))?;
    Ok(if token == lease.token { Stored::Same } else { Stored::Unknown })
}

/// The lease in the metadata, which must still have `claim`.
fn current(host: &impl Host, claim: BucketClaim) -> Result<Option<BucketLease>, TieringError> {
    let image = host.image();
    match image.tiering().claim() {
        Some(current) if current.is_rolled_back => Err(TieringError::AwaitsTakeover),
        Some(current) if current.token == claim.token => Ok(image.tiering().lease()),
        _ => Err(TieringError::Interrupted),
    }
}

/// Releases the claim if the bucket belongs to another history.
pub(crate) async fn check(host: &impl Host, claim: BucketClaim) -> Result<Checked, TieringError> {
    let bucket = &*host.objects().bucket;
    let accepted = current(host, claim)?.map_or(0, |lease| lease.sequence - 1);
    let names = list(bucket).await?;
    let newest = sorted_ids(&names).pop();
    if accepted > 0 && newest < Some((claim.generation.incarnation, accepted)) {
        return Err(TieringError::BucketBehind);
    }

    loop {
        let lease = current(host, claim)?;
        let stored = compare(bucket, newest, claim, lease).await?;
        if stored != Stored::Unknown {
            let is_disputed = names.contains(&dispute_name(claim.generation.incarnation));
            return Ok(Checked { lease, stored, is_disputed });
        }
        if !host.has_leases() {
            return Err(TieringError::AwaitsTakeover);
        }

        // With a claim, this only brings the metadata up to date.
        host.submit(TieringCommand::Begin).await?;
        if current(host, claim)? == lease {
            dispute(host, claim, lease.map_or(claim.token, |lease| lease.token)).await?;
        }
    }
}

/// Stores the dispute and then releases the claim, which is never checked again afterwards.
async fn dispute(host: &impl Host, claim: BucketClaim, token: u64) -> Result<(), TieringError> {
    let name = dispute_name(claim.generation.incarnation);
    match host.objects().bucket.create_object(&name, encode(token).into()).await {
        // A copy that may not write is not meant to own the bucket.
        Ok(_) | Err(RequestError::Denied(_)) => host.submit(TieringCommand::Release { token }).await,
        // Unlike an outage, this stops all eviction. The next check tries again.
        Err(RequestError::Unavailable(_)) => Err(TieringError::AwaitsTakeover),
    }
}

/// Returns once `claim` is released. The controller ignores a release that a renewal has overtaken.
pub(crate) async fn release(host: &impl Host, claim: BucketClaim) -> Result<(), TieringError> {
    loop {
        let image = host.image();
        let current = image.tiering().claim().filter(|current| current.token == claim.token);
        if current.ok_or(TieringError::Interrupted)?.is_rolled_back {
            return Ok(());
        }
        host.submit(TieringCommand::Release { token: image.tiering().newest_token().unwrap_or(claim.token) }).await?;
    }
}

/// Succeeds if the bucket's newest claim and lease are of this history.
pub(crate) async fn check_owner(host: &impl Host, claim: BucketClaim) -> Result<Checked, TieringError> {
    claim::verify(&*host.objects().bucket, claim).await?;
    check(host, claim).await
}

/// Whether two copies of a cluster have competed in this incarnation.
pub async fn is_disputed(bucket: &dyn Bucket, incarnation: u32) -> Result<bool, TieringError> {
    Ok(list(bucket).await?.contains(&dispute_name(incarnation)))
}

/// Returns a lease that the bucket has accepted, and that is no older than the current one.
async fn store(host: &impl Host, claim: BucketClaim) -> Result<Option<BucketLease>, TieringError> {
    let Checked { lease, stored, .. } = check(host, claim).await?;
    let Some(lease) = lease.filter(|_| stored == Stored::Earlier) else { return Ok(lease) };

    // Success proves nothing: another history's lease of this name may have expired.
    let name = name(claim.generation.incarnation, lease.sequence);
    host.objects().bucket.create_object(&name, encode(lease.token).into()).await?;

    // Only an accepted lease is renewed.
    let Checked { lease: later, stored, .. } = check(host, claim).await?;
    if stored == Stored::Same || later != Some(lease) { Ok(Some(lease)) } else { Err(TieringError::Missing(name)) }
}

/// Makes this broker the holder. Afterwards no history can own the bucket that lacks the metadata from before the call.
pub async fn renew(host: &impl Host, claim: BucketClaim) -> Result<(), TieringError> {
    let token = store(host, claim).await?.map_or(claim.token, |lease| lease.token);
    if host.has_leases() {
        host.submit(TieringCommand::Renew { token }).await?;
        store(host, claim).await?;
    }
    Ok(())
}

/// Whether the lease was renewed after this broker's start, and so after any copy from which it started.
pub fn is_renewed_since_start(host: &impl Host) -> bool {
    let lease = host.image().tiering().lease();
    !host.has_leases() || lease.is_some_and(|lease| lease.last_broker_epoch >= host.broker_epoch())
}

/// Whether the bucket has such a renewal. Storing it here would also confirm an abandoned copy of the bucket.
pub(crate) async fn confirm(host: &impl Host, claim: BucketClaim) -> Result<bool, TieringError> {
    Ok(is_renewed_since_start(host) && check(host, claim).await?.stored == Stored::Same)
}

/// Measures the age of the lease on one broker's monotonic clock, at most from its start.
#[derive(Debug, Clone, Copy, Default)]
pub struct Timer {
    token: Option<u64>,
    since_ms: i64,
    age_ms: i64,
}

impl Timer {
    pub fn observe(&mut self, host: &impl Host, monotonic_ms: i64) {
        let token = host.image().tiering().newest_token();
        let since_ms = if token == self.token { self.since_ms } else { monotonic_ms };
        *self = Timer { token, since_ms, age_ms: monotonic_ms - since_ms };
    }

    /// Whether this broker should renew the lease and write a snapshot.
    pub fn may_renew(self, host: &impl Host) -> bool {
        let image = host.image();
        let interval_ms = host.settings().upload_interval_ms;

        if claim::maintains_bucket(&image, host.node_id()) {
            image.tiering().lease().is_none()
                || is_renewed_since_start(host)
                || self.age_ms >= interval_ms.saturating_mul(START_INTERVALS)
        } else {
            host.has_leases() && self.age_ms >= interval_ms.saturating_mul(EXPIRY_INTERVALS).max(MIN_EXPIRY_MS)
        }
    }
}

/// Deletes the old leases, several at a time.
pub async fn expire(bucket: &dyn Bucket) -> Result<(), TieringError> {
    let ids = sorted_ids(&list(bucket).await?);
    if ids.len() >= 2 * KEPT {
        bucket.delete_objects(ids[..ids.len() - KEPT].iter().map(|id| name(id.0, id.1)).collect()).await?;
    }
    Ok(())
}
