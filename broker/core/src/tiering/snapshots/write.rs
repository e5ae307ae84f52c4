//! Encodes one snapshot and stores it.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use millrace_controller::{check_metadata_size, encode_metadata};
use millrace_metadata::Image;
use millrace_security::encryption::MasterKeys;
use millrace_tiering::cut::{self, Ends, Restorable};
use millrace_tiering::restore_target::RestoreTarget;
use millrace_tiering::snapshots::{self, Snapshot};
use millrace_tiering::{Activity, Host, TieringError, claim, lease};

use super::credentials::without_credentials;
use crate::backup::SnapshotBody;
use crate::tiering::context::Context;

/// A committed offset that is further beyond a partition's last known end is a client's mistake.
const MAX_UNSEEN_RECORDS: i64 = 1 << 32;

pub struct Written {
    pub is_partial: bool,
    /// Why a restore would lack something.
    pub warnings: Vec<String>,
}

/// Stores the snapshot of `image`, which was current at `time_ms`. `None` if that is no longer allowed. Blocks.
/// `unreported` has a lower bound for the end of each partition whose leader did not report.
pub async fn write(
    cx: &Context,
    image: &Image,
    unreported: Ends,
    mut restorable: Restorable,
    time_ms: i64,
) -> Result<Option<Written>, TieringError> {
    let bucket = &*cx.tiering.objects.bucket;
    let Some((claim, snapshot)) = image.tiering().claim().zip(Snapshot::of(image, Bytes::new())) else {
        return Ok(None);
    };
    let snapshot = Snapshot { is_partial: restorable.is_partial, ..snapshot };
    let id = snapshot.id(image.index, time_ms);

    claim::verify(bucket, claim).await?;
    // Sweeps trust the snapshots, so all of them must belong to one history.
    lease::renew(cx, claim).await?;
    if snapshots::may_be_swept(bucket, id).await? {
        return Ok(None);
    }

    // A restore must not assign their offsets again.
    let previous = if unreported.is_empty() { None } else { newest_image(cx, id.incarnation).await? };
    for (key, consumed) in unreported {
        let kept = previous.as_ref().map_or(0, |previous| cut::restored_end(previous, key));
        restorable.keep_end(key, kept, time_ms);
        if consumed - cut::restored_end(&restorable.image, key) <= MAX_UNSEEN_RECORDS {
            restorable.keep_end(key, consumed, time_ms);
        }
    }

    let (body, warnings) = encode(cx, &mut restorable, &id.to_string());
    snapshots::write(bucket, &Snapshot { body, ..snapshot }, image.index, time_ms).await?;
    cx.tiering.snapshot_ms.store(time_ms, Ordering::Relaxed);
    // It may delete the previous target. If it fails, a restore still reads the new snapshot.
    let expired = snapshots::expire(bucket, id, &cx.tiering.settings()).await;

    let previous = cx.tiering.restore_target.lock().clone();
    let target = RestoreTarget::after(bucket, RestoreTarget::new(id, &restorable.image), previous).await?;
    *cx.tiering.restore_target.lock() = target;

    cx.tiering.status.record(Activity::Expiry, &expired.and(lease::expire(bucket).await), cx.now_ms());
    Ok(Some(Written { is_partial: id.is_partial, warnings }))
}

/// What the newest snapshot restores that this broker can read.
async fn newest_image(cx: &Context, incarnation: u32) -> Result<Option<Image>, TieringError> {
    let bucket = &*cx.tiering.objects.bucket;
    let key_file = cx.broker.config.current().aws.secret_keys.clone();
    let keys = key_file.and_then(|path| MasterKeys::load(&path).ok()).unwrap_or_default();

    // A restored cluster has the ends of its origin in its heads. One that took the bucket over has none.
    let is_restored = claim::read(bucket, incarnation).await?.is_some_and(|claim| claim.snapshot.is_some());
    let oldest = if is_restored { incarnation } else { 0 };

    for id in snapshots::list(bucket).await?.into_iter().rev().filter(|id| id.incarnation >= oldest) {
        let snapshot = match snapshots::read(bucket, id).await {
            Err(TieringError::Missing(_) | TieringError::Damaged(_) | TieringError::Denied(_)) => continue,
            read => read?,
        };
        if let Ok((body, _)) = SnapshotBody::open(&snapshot.body, &keys, &id.to_string()) {
            return Ok(body.image());
        }
    }
    Ok(None)
}

/// Returns the body and the warnings. Unless the body is encrypted, it has no credentials, and the topics that need
/// them leave `restorable`.
fn encode(cx: &Context, restorable: &mut Restorable, name: &str) -> (Bytes, Vec<String>) {
    let Restorable { image, incomplete, .. } = restorable;
    let upload_interval_ms = cx.tiering.settings().upload_interval_ms;
    let mut body = SnapshotBody { incomplete: incomplete.clone(), upload_interval_ms, ..SnapshotBody::default() };
    let mut warnings = Vec::new();

    // Read each time, because keys are rotated without a restart.
    let key_file = cx.broker.config.current().aws.secret_keys.clone();
    let keys = key_file.ok_or("secrets.keys.location is not set".to_owned()).and_then(|path| MasterKeys::load(&path));
    let encrypted = keys.and_then(|keys| {
        body.metadata = encode_metadata(image, Some);
        body.encrypt(&keys, name)
    });

    let bytes = encrypted.unwrap_or_else(|why| {
        (body.metadata, body.omitted) = without_credentials(image);
        if let Some(first) = body.omitted.first() {
            let count = body.omitted.len();
            warnings.push(format!("it was written without {count} credential(s), including {first}, because {why}"));
        }
        body.to_plain()
    });

    warnings.extend(check_metadata_size(body.metadata.len()).err().map(|error| error.message));
    (bytes, warnings)
}
