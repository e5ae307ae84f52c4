//! Snapshots of the cluster's metadata in the bucket. A restore starts from one, and a sweep from the oldest.
//!
//! ```text
//! name       snapshots/INCARNATION-INDEX-TIME      hexadecimal, hexadecimal, decimal
//! snapshot   "millrace-snapshot 1\n" incarnation:u32 generation:u32 count:u32 location* body CRC32C:u32
//! ```

use std::collections::BTreeSet;
use std::fmt;

use bytes::{Buf, BufMut, Bytes};
use futures::TryStreamExt;
use millrace_metadata::Image;
use millrace_metadata::tiering::{Generation, Location};

use crate::bucket::Bucket;
use crate::error::TieringError;
use crate::format::{get_generation, get_location, put_generation, put_location};
use crate::settings::Settings;

pub(crate) const FOLDER: &str = "snapshots";
const MAGIC: &[u8] = b"millrace-snapshot 1\n";
/// The newest snapshots, which all stay.
const RECENT: usize = 10;
/// Of the older ones, one stays for each such fraction of [`Settings::period_ms`].
const SLOTS: i64 = 24;

/// Ordered by the age of the metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotId {
    pub incarnation: u32,
    /// The Raft index of the image.
    pub index: u64,
    /// In ms since 1970.
    pub time_ms: i64,
}

impl fmt::Display for SnapshotId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}-{:016x}-{}", self.incarnation, self.index, self.time_ms)
    }
}

impl SnapshotId {
    pub fn parse(text: &str) -> Option<SnapshotId> {
        let (incarnation, rest) = text.split_once('-')?;
        let (index, time_ms) = rest.split_once('-')?;
        let id = SnapshotId {
            incarnation: u32::from_str_radix(incarnation, 16).ok()?,
            index: u64::from_str_radix(index, 16).ok()?,
            time_ms: time_ms.parse().ok()?,
        };
        (id.to_string() == text && id.time_ms >= 0).then_some(id)
    }

    fn name(self) -> String {
        format!("{FOLDER}/{self}")
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshot {
    /// The newest generation of the image.
    pub generation: Generation,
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
        Some(Snapshot { generation: claim.generation, roots, body })
    }

    pub fn encode(&self) -> Bytes {
        let mut out = MAGIC.to_vec();
        put_generation(&mut out, self.generation);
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
        let roots = (0..input.try_get_u32().ok()?).map(|_| get_location(&mut input)).collect::<Option<_>>()?;
        Some(Snapshot { generation, roots, body: bytes.slice_ref(input) })
    }
}

/// Oldest first.
pub async fn list(bucket: &dyn Bucket) -> Result<Vec<SnapshotId>, TieringError> {
    let names: Vec<String> = bucket.list(FOLDER).try_collect().await?;
    let mut ids: Vec<_> = names.iter().filter_map(|name| SnapshotId::parse(name.split_once('/')?.1)).collect();
    ids.sort_unstable();
    Ok(ids)
}

pub async fn read(bucket: &dyn Bucket, id: SnapshotId) -> Result<Snapshot, TieringError> {
    let bytes = bucket.get(&id.name(), None).await?.ok_or_else(|| TieringError::Missing(id.name()))?;
    let snapshot = Snapshot::decode(&bytes).filter(|snapshot| snapshot.generation.incarnation == id.incarnation);
    snapshot.ok_or_else(|| TieringError::Damaged(id.name()))
}

/// Stores the snapshot of the image with the Raft index `index`, which was current at `time_ms`.
pub async fn write(
    bucket: &dyn Bucket,
    snapshot: &Snapshot,
    index: u64,
    time_ms: i64,
) -> Result<SnapshotId, TieringError> {
    let id = SnapshotId { incarnation: snapshot.generation.incarnation, index, time_ms };
    bucket.put(&id.name(), vec![snapshot.encode()]).await?;
    Ok(id)
}

/// Deletes the snapshots that are older than [`Settings::period_ms`], and thins out the others. `newest` is the one
/// that the caller has just written; it and all later ones stay.
pub async fn expire(bucket: &dyn Bucket, newest: SnapshotId, settings: &Settings) -> Result<(), TieringError> {
    let mut older = list(bucket).await?;
    older.retain(|id| *id < newest);
    let recent_start = older.len().saturating_sub(RECENT);
    let slot_ms = (settings.period_ms() / SLOTS).max(1);

    let mut slots = BTreeSet::new();
    let mut expired = Vec::new();
    for (place, id) in older.into_iter().enumerate() {
        let is_selected = slots.insert((id.incarnation, id.time_ms / slot_ms)) || place >= recent_start;
        if !is_selected || newest.time_ms - id.time_ms > settings.period_ms() {
            expired.push(id.name());
        }
    }

    if !expired.is_empty() {
        bucket.delete(expired).await?;
    }
    Ok(())
}
