//! Which cluster owns the bucket. Each incarnation of a cluster creates one object, `claims/INCARNATION`, and only
//! the newest may write and delete. Claims are never deleted.

use std::collections::BTreeSet;

use futures::TryStreamExt;
use millrace_metadata::tiering::{BucketClaim, Generation, TieringCommand};
use millrace_metadata::{Image, NodeId};
use serde::{Deserialize, Serialize};

use crate::bucket::Bucket;
use crate::error::TieringError;
use crate::settings::Settings;
use crate::snapshots;

const FOLDER: &str = "claims";
const PROBE: &str = "if-none-match-probe";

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

/// Whether the broker does what the cluster needs once: the claim, the snapshots, the sweeps, and the refresh of
/// partitions without a leader. It does no harm if two brokers believe that.
pub fn maintains_bucket(image: &Image, broker: NodeId) -> bool {
    let lease = image.tiering().lease();
    // One that has started after the last renewal would have to wait.
    let first = image.brokers().filter(|candidate| candidate.is_active()).min_by_key(|candidate| {
        lease.map(|lease| (candidate.epoch > lease.last_broker_epoch, candidate.id != lease.holder))
    });
    first.is_some_and(|first| first.id == broker)
}

fn name(incarnation: u32) -> String {
    format!("{FOLDER}/{incarnation:08x}")
}

pub async fn read(bucket: &dyn Bucket, incarnation: u32) -> Result<Option<StoredClaim>, TieringError> {
    let name = name(incarnation);
    let Some(bytes) = bucket.get_object(&name, None).await? else { return Ok(None) };
    serde_json::from_slice(&bytes).map(Some).map_err(|_| TieringError::Damaged(name))
}

/// Does nothing if the incarnation is taken; [`read`] tells by whom.
pub async fn create(bucket: &dyn Bucket, incarnation: u32, claim: &StoredClaim) -> Result<(), TieringError> {
    // The server may ignore the condition.
    if read(bucket, incarnation).await?.is_none() {
        let name = name(incarnation);
        let json = serde_json::to_vec(claim).map_err(|_| TieringError::Damaged(name.clone()))?;
        bucket.create_object(&name, json.into()).await?;
    }
    Ok(())
}

/// The newest that has a claim or a snapshot. Claims can be lost.
pub async fn newest_incarnation(bucket: &dyn Bucket) -> Result<Option<u32>, TieringError> {
    let names: Vec<String> = bucket.list_objects(FOLDER).try_collect().await?;
    let claimed = names.iter().filter_map(|name| u32::from_str_radix(name.rsplit('/').next()?, 16).ok()).max();
    Ok(claimed.max(snapshots::list(bucket).await?.last().map(|id| id.incarnation)))
}

/// Stores a new claim, and probes the server's conditional writes.
async fn establish(bucket: &dyn Bucket, cluster_id: &str, claim: BucketClaim) -> Result<(), TieringError> {
    let incarnation = claim.generation.incarnation;
    let stored = StoredClaim { cluster_id: cluster_id.to_owned(), token: claim.token, ..StoredClaim::default() };
    if newest_incarnation(bucket).await? < Some(incarnation) {
        create(bucket, incarnation, &stored).await?;
    }
    verify(bucket, claim).await?;
    probe_conditions(bucket).await
}

/// Creates one object twice, which the server must refuse.
pub(crate) async fn probe_conditions(bucket: &dyn Bucket) -> Result<(), TieringError> {
    for _ in 0..2 {
        if !bucket.create_object(PROBE, PROBE.into()).await? {
            return Ok(());
        }
    }
    Err(TieringError::IgnoresConditions)
}

pub(crate) async fn check_token(bucket: &dyn Bucket, claim: BucketClaim) -> Result<(), TieringError> {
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
    if is_superseded(bucket, claim).await? { Err(TieringError::Superseded) } else { Ok(()) }
}

pub(crate) async fn is_superseded(bucket: &dyn Bucket, claim: BucketClaim) -> Result<bool, TieringError> {
    Ok(read(bucket, claim.generation.incarnation + 1).await?.is_some())
}

/// The command that opens the next generation, if that is due. `now_ms` is wall-clock time.
pub async fn advance(
    bucket: &dyn Bucket,
    cluster_id: &str,
    claim: BucketClaim,
    settings: &Settings,
    now_ms: i64,
) -> Result<Option<TieringCommand>, TieringError> {
    let generation = claim.generation;
    if claim.is_rolled_back {
        return Err(TieringError::AwaitsTakeover);
    }

    if generation.number == 0 {
        establish(bucket, cluster_id, claim).await?;
    } else if !settings.has_elapsed(settings.generation_ms(), claim.opened_ms, now_ms) {
        return Ok(None);
    }
    Ok(Some(TieringCommand::OpenGeneration { generation: Generation { number: generation.number + 1, ..generation } }))
}
