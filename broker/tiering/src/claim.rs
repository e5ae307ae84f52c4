//! Which cluster owns the bucket. Each incarnation of a cluster creates one object, `claims/INCARNATION`, and only
//! the newest may write and delete. Claims are never deleted.

use std::collections::BTreeSet;

use futures::TryStreamExt;
use millrace_metadata::tiering::{BucketClaim, Generation, TieringCommand};
use serde::{Deserialize, Serialize};

use crate::bucket::Bucket;
use crate::error::TieringError;
use crate::settings::Settings;
use crate::snapshots;

const FOLDER: &str = "claims";
/// A cluster that has written no snapshot for this many upload intervals no longer runs.
pub const SILENT_INTERVALS: i64 = 6;

/// The JSON of a claim.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredClaim {
    pub cluster_id: String,
    /// [`BucketClaim::token`]
    pub token: u64,
    /// The snapshot from which this incarnation was restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot: Option<String>,
    /// The brokers on which that restore placed the replicas.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub brokers: BTreeSet<i32>,
    /// When that restore began, in ms since 1970; otherwise 0.
    #[serde(default)]
    pub restored_ms: i64,
}

fn name(incarnation: u32) -> String {
    format!("{FOLDER}/{incarnation:08x}")
}

pub async fn read(bucket: &dyn Bucket, incarnation: u32) -> Result<Option<StoredClaim>, TieringError> {
    let name = name(incarnation);
    let Some(bytes) = bucket.get(&name, None).await? else { return Ok(None) };
    serde_json::from_slice(&bytes).map(Some).map_err(|_| TieringError::Damaged(name))
}

/// Does nothing if the incarnation is taken; [`read`] tells by whom.
pub async fn create(bucket: &dyn Bucket, incarnation: u32, claim: &StoredClaim) -> Result<(), TieringError> {
    let name = name(incarnation);
    let json = serde_json::to_vec(claim).map_err(|_| TieringError::Damaged(name.clone()))?;
    bucket.create(&name, json.into()).await?;
    Ok(())
}

pub async fn newest_incarnation(bucket: &dyn Bucket) -> Result<Option<u32>, TieringError> {
    let names: Vec<String> = bucket.list(FOLDER).try_collect().await?;
    Ok(names.iter().filter_map(|name| u32::from_str_radix(name.rsplit('/').next()?, 16).ok()).max())
}

async fn check_token(bucket: &dyn Bucket, claim: BucketClaim) -> Result<(), TieringError> {
    match read(bucket, claim.generation.incarnation).await? {
        Some(stored) if stored.token == claim.token => Ok(()),
        Some(stored) => Err(TieringError::Foreign(stored.cluster_id)),
        None => Err(TieringError::Unclaimed),
    }
}

/// Succeeds if the cluster may write to the bucket and delete from it.
pub async fn verify(bucket: &dyn Bucket, claim: BucketClaim) -> Result<(), TieringError> {
    if claim.is_rolled_back {
        return Err(TieringError::AwaitsTakeover);
    }

    check_token(bucket, claim).await?;
    match read(bucket, claim.generation.incarnation + 1).await? {
        Some(_) => Err(TieringError::Superseded),
        None => Ok(()),
    }
}

/// The next step in the life of the claim, if one is due. `now_ms` is wall-clock time.
pub async fn advance(
    bucket: &dyn Bucket,
    cluster_id: &str,
    claim: BucketClaim,
    settings: &Settings,
    now_ms: i64,
) -> Result<Option<TieringCommand>, TieringError> {
    let generation = claim.generation;
    if claim.is_rolled_back {
        return take_over(bucket, claim, settings, now_ms).await.map(Some);
    }

    if generation.number == 0 {
        let stored = StoredClaim { cluster_id: cluster_id.to_owned(), token: claim.token, ..StoredClaim::default() };
        create(bucket, generation.incarnation, &stored).await?;
        verify(bucket, claim).await?;
    } else if now_ms - claim.opened_ms < settings.generation_ms() {
        return Ok(None);
    }
    Ok(Some(TieringCommand::OpenGeneration { generation: Generation { number: generation.number + 1, ..generation } }))
}

/// A backup that is restored beside its running cluster must not take the bucket from it.
async fn take_over(
    bucket: &dyn Bucket,
    claim: BucketClaim,
    settings: &Settings,
    now_ms: i64,
) -> Result<TieringCommand, TieringError> {
    let newest = newest_incarnation(bucket).await?;
    let is_unwritten =
        claim.generation.number == 0 && newest.is_none_or(|newest| newest < claim.generation.incarnation);
    if !is_unwritten {
        check_token(bucket, claim).await?;
    }

    let written_ms = snapshots::list(bucket).await?.iter().map(|snapshot| snapshot.time_ms).max();
    if written_ms.is_some_and(|written_ms| now_ms - written_ms < SILENT_INTERVALS * settings.upload_interval_ms) {
        return Err(TieringError::AwaitsTakeover);
    }
    Ok(TieringCommand::Reclaim { incarnation: newest.map_or(claim.generation.incarnation, |newest| newest + 1) })
}
