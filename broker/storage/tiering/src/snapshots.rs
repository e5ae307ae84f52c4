//! Snapshots of the cluster's metadata in the bucket. A restore starts from one, and a sweep from the oldest.
//!
//! ```text
//! name       snapshots/INCARNATION-INDEX-TIME[-partial]      hexadecimal, hexadecimal, decimal
//! snapshot   "millrace-snapshot 1\n" incarnation:u32 generation:u32 partial:u8 count:u32 location* body CRC32C:u32
//! ```

use std::collections::BTreeSet;

use bytes::{Buf, BufMut, Bytes};
use futures::TryStreamExt;
use millrace_metadata::Image;
use millrace_metadata::tiering::{Generation, Location};

use crate::bucket::Bucket;
use crate::error::TieringError;
pub use crate::format::snapshot_id::SnapshotId;
use crate::format::{SNAPSHOT_FOLDER, get_generation, get_location, put_generation, put_location};
use crate::settings::Settings;

const MAGIC: &[u8] = b"millrace-snapshot 1\n";
/// The newest snapshots, which all stay.
const RECENT: usize = 10;
/// Of the older ones, one stays for each such fraction of [`Settings::period_ms`].
const SLOTS: i64 = 24;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshot {
    /// The newest generation of the image.
    pub generation: Generation,
    /// The body has no consistent cut.
    pub is_partial: bool,
    /// The manifests of the image. A sweep needs nothing else, and so needs no key.
    pub roots: Vec<Location>,
    /// What a restore reads. It may reference the manifests of later images of the same incarnation.
    pub body: Bytes,
}

impl Snapshot {
    /// `None` unless the cluster of `image` owns a bucket.
    pub fn of(image: &Image, body: Bytes) -> Option<Snapshot> {
        let claim = image.tiering().claim().filter(|claim| claim.is_open(claim.generation))?;
        let roots = image.tiering().heads().flat_map(|(_, head)| head.roots()).collect();
        Some(Snapshot { generation: claim.generation, is_partial: false, roots, body })
    }

    /// Its id, if the image has the Raft index `index` and was current at `time_ms`.
    pub fn id(&self, index: u64, time_ms: i64) -> SnapshotId {
        SnapshotId { incarnation: self.generation.incarnation, index, time_ms, is_partial: self.is_partial }
    }

    pub fn encode(&self) -> Bytes {
        let mut out = MAGIC.to_vec();
        put_generation(&mut out, self.generation);
        out.put_u8(self.is_partial.into());
        out.put_u32(self.roots.len() as u32);
        for root in &self.roots {
            put_location(&mut out, *root);
        }

        out.put_slice(&self.body);
        out.put_u32(crc_fast::crc32_iscsi(&out));
        out.into()
    }

    /// `None` if the bytes are damaged.
    pub fn decode(bytes: &Bytes) -> Option<Snapshot> {
        let (content, checksum) = bytes.split_last_chunk()?;
        let mut input =
            content.strip_prefix(MAGIC).filter(|_| crc_fast::crc32_iscsi(content).to_be_bytes() == *checksum)?;

        let generation = get_generation(&mut input)?;
        let is_partial = input.try_get_u8().ok().filter(|flag| *flag <= 1)? == 1;
        let roots = (0..input.try_get_u32().ok()?).map(|_| get_location(&mut input)).collect::<Option<_>>()?;
        Some(Snapshot { generation, is_partial, roots, body: bytes.slice_ref(input) })
    }
}

/// Oldest first.
pub async fn list(bucket: &dyn Bucket) -> Result<Vec<SnapshotId>, TieringError> {
    let names: Vec<String> = bucket.list_objects(SNAPSHOT_FOLDER).try_collect().await?;
    let mut ids: Vec<_> = names.iter().filter_map(|name| SnapshotId::parse(name.split_once('/')?.1)).collect();
    ids.sort_unstable();
    Ok(ids)
}

pub async fn read(bucket: &dyn Bucket, id: SnapshotId) -> Result<Snapshot, TieringError> {
    let bytes = bucket.get_object(&id.name(), None).await?.ok_or_else(|| TieringError::Missing(id.name()))?;
    let snapshot = Snapshot::decode(&bytes).filter(|snapshot| snapshot.id(id.index, id.time_ms) == id);
    snapshot.ok_or_else(|| TieringError::Damaged(id.name()))
}

/// Whether a sweep may have started from a later image than that of `id`, and so have deleted objects that it needs.
pub async fn may_be_swept(bucket: &dyn Bucket, id: SnapshotId) -> Result<bool, TieringError> {
    let oldest = list(bucket).await?.first().copied();
    Ok(oldest.is_some_and(|oldest| (oldest.incarnation, oldest.index) > (id.incarnation, id.index)))
}

/// Stores the snapshot of the image with the Raft index `index`, which was current at `time_ms`.
pub async fn write(
    bucket: &dyn Bucket,
    snapshot: &Snapshot,
    index: u64,
    time_ms: i64,
) -> Result<SnapshotId, TieringError> {
    let id = snapshot.id(index, time_ms);
    bucket.put_object(&id.name(), vec![snapshot.encode()]).await?;
    Ok(id)
}

/// Deletes the snapshots that are older than [`Settings::period_ms`], and thins out the others. `newest` is the one
/// that the caller has just written; it and all later ones stay, and within the period so does the newest whole one.
/// A former owner's last ones age from its successor's first. No sweep runs meanwhile, so a takeover can be undone.
pub async fn expire(bucket: &dyn Bucket, newest: SnapshotId, settings: &Settings) -> Result<(), TieringError> {
    let mut older = list(bucket).await?;
    older.retain(|id| *id < newest);
    let recent_start = older.len().saturating_sub(RECENT);
    let last_whole = older.iter().rposition(|id| !id.is_partial);
    let slot_ms = (settings.period_ms() / SLOTS).max(1);

    let mut handed_over = BTreeSet::new();
    let mut successor = newest;
    for ids in older.chunk_by(|a, b| a.incarnation == b.incarnation).rev() {
        if ids[0].incarnation < successor.incarnation
            && !settings.has_elapsed(settings.period_ms(), successor.time_ms, newest.time_ms)
        {
            handed_over.extend(ids.iter().rfind(|id| !id.is_partial).into_iter().chain(ids.last()).copied());
        }
        successor = ids[0];
    }

    let mut slots = BTreeSet::new();
    let mut expired = Vec::new();
    for (place, id) in older.into_iter().enumerate().filter(|(_, id)| !handed_over.contains(id)) {
        let is_selected = slots.insert((id.incarnation, id.is_partial, id.time_ms / slot_ms))
            || place >= recent_start
            || Some(place) == last_whole;
        if !is_selected || settings.has_elapsed(settings.period_ms(), id.time_ms, newest.time_ms) {
            expired.push(id.name());
        }
    }

    if !expired.is_empty() {
        bucket.delete_objects(expired).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::MemoryBucket;

    async fn add(bucket: &MemoryBucket, index: u64, time_ms: i64, is_partial: bool) -> SnapshotId {
        let snapshot =
            Snapshot { generation: Generation::default(), is_partial, roots: Vec::new(), body: Bytes::new() };
        let id = write(bucket, &snapshot, index, time_ms).await.unwrap();
        assert_eq!(read(bucket, id).await.unwrap(), snapshot);

        expire(bucket, id, &Settings::new(0)).await.unwrap();
        id
    }

    #[tokio::test]
    async fn the_last_snapshot_of_a_former_owner_stays_for_a_period_after_the_takeover() {
        let bucket = MemoryBucket::default();
        let settings = Settings::new(0);
        add(&bucket, 1, 1, false).await;
        let last = add(&bucket, 2, 2, false).await;

        let generation = Generation { incarnation: 1, number: 1 };
        let snapshot = Snapshot { generation, is_partial: false, roots: Vec::new(), body: Bytes::new() };
        for step in 0..=20 {
            let time_ms = settings.period_ms() * (100 + step) / 20;
            expire(&bucket, write(&bucket, &snapshot, 1, time_ms).await.unwrap(), &settings).await.unwrap();
            assert_eq!(list(&bucket).await.unwrap()[0] == last, step < 20, "{step}");
        }
    }

    #[tokio::test]
    async fn the_newest_whole_snapshot_stays_for_the_period() {
        let bucket = MemoryBucket::default();
        add(&bucket, 1, 1, false).await;
        let whole = add(&bucket, 2, 2, false).await;
        for index in 3..40 {
            add(&bucket, index, index.cast_signed(), true).await;
        }
        assert!(list(&bucket).await.unwrap().contains(&whole));
        assert!(!may_be_swept(&bucket, whole).await.unwrap());

        let last = add(&bucket, 40, Settings::new(0).period_ms() + 40, true).await;
        assert_eq!(list(&bucket).await.unwrap(), [last]);
        assert!(may_be_swept(&bucket, whole).await.unwrap());
    }
}
