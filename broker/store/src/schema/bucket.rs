//! Bucket rows: the data files of one column family, and the live bytes of each.
//!
//! ```text
//! 'B' ‖ class u8 ‖ number u32  →  version u8 ‖ sealed u8 ‖ total u64 ‖ live u64 ‖ count varint ‖ files
//! file:  number u64 ‖ total varint ‖ live varint
//! ```

use std::collections::BTreeMap;

use super::codec::{Parts, VERSION, put_varint};
use crate::api::RetentionClass;

/// Names a data column family.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct BucketId {
    pub class: RetentionClass,
    pub number: u32,
}

/// A data file by bucket and number.
pub(crate) type FileId = (BucketId, u64);

impl BucketId {
    pub(crate) fn name(&self) -> String {
        format!("d.{}.{}", self.class as u8, self.number)
    }

    pub(crate) fn key(&self, tag: u8) -> Vec<u8> {
        let mut key = vec![tag, self.class as u8];
        key.extend_from_slice(&self.number.to_be_bytes());
        key
    }

    pub(crate) fn of_key(key: &[u8]) -> Option<BucketId> {
        let mut parts = Parts(key.get(1..)?);
        let class = RetentionClass::from_number(parts.u8()?)?;
        Some(BucketId { class, number: u32::from_be_bytes(parts.take()?) })
    }
}

/// Bytes of the batches in a file, and of those that can be reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Share {
    pub total: u64,
    pub live: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct BucketRow {
    /// Takes no more data.
    pub sealed: bool,
    /// Its files by the number that their keys start with: that of a journal segment, or one from [`MERGED`] on.
    pub files: BTreeMap<u64, Share>,
}

/// Stands for all files of a bucket whose row was written before there was a list of them.
pub(crate) const UNLISTED: u64 = u64::MAX;
/// Files made of what is left of others have numbers from here on.
pub(crate) const MERGED: u64 = 1 << 63;

impl BucketRow {
    pub(crate) fn total(&self) -> u64 {
        self.files.values().map(|share| share.total).sum()
    }

    pub(crate) fn live(&self) -> u64 {
        self.files.values().map(|share| share.live).sum()
    }

    /// Adds a file of which everything can be reached.
    pub(crate) fn add(&mut self, file: u64, bytes: u64) {
        self.files.insert(file, Share { total: bytes, live: bytes });
    }

    /// Notes that `bytes` in a file can no longer be reached.
    pub(crate) fn release(&mut self, file: u64, bytes: u64) {
        if let Some(share) = self.files.get_mut(&file) {
            share.live = share.live.saturating_sub(bytes);
        }
    }

    /// The sums come first and the list last: versions without a list read the sums and leave it out.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION, u8::from(self.sealed)];
        out.extend_from_slice(&self.total().to_le_bytes());
        out.extend_from_slice(&self.live().to_le_bytes());
        put_varint(&mut out, self.files.len() as u64);
        for (file, share) in &self.files {
            out.extend_from_slice(&file.to_le_bytes());
            put_varint(&mut out, share.total);
            put_varint(&mut out, share.live);
        }
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<BucketRow> {
        let mut parts = Parts(bytes);
        if parts.u8()? != VERSION {
            return None;
        }
        let sealed = parts.u8()? != 0;
        let sums = Share { total: u64::from_le_bytes(parts.take()?), live: u64::from_le_bytes(parts.take()?) };
        if parts.0.is_empty() {
            return Some(BucketRow { sealed, files: BTreeMap::from([(UNLISTED, sums)]) });
        }
        let count = parts.varint()?;
        let mut next =
            || Some((u64::from_le_bytes(parts.take()?), Share { total: parts.varint()?, live: parts.varint()? }));
        let files = (0..count).map(|_| next()).collect::<Option<_>>()?;
        Some(BucketRow { sealed, files })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_rows_round_trip() {
        let files = BTreeMap::from([(3, Share { total: 900, live: 800 }), (MERGED, Share { total: 7, live: 0 })]);
        for files in [files, BTreeMap::new()] {
            let bucket = BucketRow { sealed: true, files };
            assert_eq!(BucketRow::decode(&bucket.encode()), Some(bucket));
        }
        let id = BucketId { class: RetentionClass::Hour, number: 77 };
        assert_eq!(BucketId::of_key(&id.key(b'B')), Some(id));
    }
}
