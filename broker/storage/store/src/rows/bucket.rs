//! Bucket rows: the data files of one column family, and the live bytes of each.
//!
//! ```text
//! 'B' ‖ class u8 ‖ number u32  →  version u8 ‖ sealed u8 ‖ total u64 ‖ live u64 ‖ count varint ‖ files
//! file:  number u64 ‖ total varint ‖ live varint
//! ```

use std::collections::BTreeMap;

use super::codec::{Reader, VERSION, put_varint};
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

    pub(crate) fn of_name(name: &str) -> Option<BucketId> {
        let (class, number) = name.strip_prefix("d.")?.split_once('.')?;
        Some(BucketId { class: RetentionClass::from_number(class.parse().ok()?)?, number: number.parse().ok()? })
    }

    pub(crate) fn key(&self, tag: u8) -> Vec<u8> {
        let mut key = vec![tag, self.class as u8];
        key.extend_from_slice(&self.number.to_be_bytes());
        key
    }

    pub(crate) fn of_key(key: &[u8]) -> Option<BucketId> {
        let mut reader = Reader(key.get(1..)?);
        let class = RetentionClass::from_number(reader.u8()?)?;
        Some(BucketId { class, number: u32::from_be_bytes(reader.take()?) })
    }
}

/// The bytes of all batches in a file, less its holes, and of the live ones, which an extent row references.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct FileBytes {
    pub total: u64,
    pub live: u64,
}

impl FileBytes {
    pub(crate) fn dead(&self) -> u64 {
        self.total - self.live
    }

    pub(crate) fn live_per_mille(&self) -> u64 {
        self.live * 1000 / self.total.max(1)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct BucketRow {
    /// The bucket accepts no more files.
    pub sealed: bool,
    /// By file number: that of the journal segment, or one from [`MERGED`] on.
    pub files: BTreeMap<u64, FileBytes>,
}

/// Represents all files of a bucket whose row was written before rows listed their files.
pub(crate) const UNLISTED: u64 = u64::MAX;
/// Merged files are numbered from here.
pub(crate) const MERGED: u64 = 1 << 63;

impl BucketRow {
    pub(crate) fn total(&self) -> u64 {
        self.files.values().map(|size| size.total).sum()
    }

    pub(crate) fn live(&self) -> u64 {
        self.files.values().map(|size| size.live).sum()
    }

    /// Adds a file that is entirely live.
    pub(crate) fn add(&mut self, file: u64, bytes: u64) {
        self.files.insert(file, FileBytes { total: bytes, live: bytes });
    }

    /// Marks `bytes` of a file as dead.
    pub(crate) fn release(&mut self, file: u64, bytes: u64) {
        if let Some(size) = self.files.get_mut(&file) {
            size.live = size.live.saturating_sub(bytes);
        }
    }

    /// Subtracts a file's new holes.
    pub(crate) fn shrink(&mut self, file: u64, bytes: u64) {
        if let Some(size) = self.files.get_mut(&file) {
            size.total = size.total.saturating_sub(bytes).max(size.live);
        }
    }

    /// The totals precede the file list, so that releases without the list can still read the row.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION, u8::from(self.sealed)];
        out.extend_from_slice(&self.total().to_le_bytes());
        out.extend_from_slice(&self.live().to_le_bytes());
        put_varint(&mut out, self.files.len() as u64);
        for (file, size) in &self.files {
            out.extend_from_slice(&file.to_le_bytes());
            put_varint(&mut out, size.total);
            put_varint(&mut out, size.live);
        }
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<BucketRow> {
        let mut reader = Reader(bytes);
        if reader.u8()? != VERSION {
            return None;
        }

        let sealed = reader.u8()? != 0;
        let sums = FileBytes { total: reader.u64_le()?, live: reader.u64_le()? };
        if reader.0.is_empty() {
            return Some(BucketRow { sealed, files: BTreeMap::from([(UNLISTED, sums)]) });
        }

        let count = reader.varint()?;
        let files = (0..count).map(|_| decode_file(&mut reader)).collect::<Option<_>>()?;
        Some(BucketRow { sealed, files })
    }
}

fn decode_file(reader: &mut Reader<'_>) -> Option<(u64, FileBytes)> {
    Some((reader.u64_le()?, FileBytes { total: reader.varint()?, live: reader.varint()? }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_rows_round_trip() {
        let files =
            BTreeMap::from([(3, FileBytes { total: 900, live: 800 }), (MERGED, FileBytes { total: 7, live: 0 })]);
        for files in [files, BTreeMap::new()] {
            let bucket = BucketRow { sealed: true, files };
            assert_eq!(BucketRow::decode(&bucket.encode()), Some(bucket));
        }
        let id = BucketId { class: RetentionClass::Hour, number: 77 };
        assert_eq!(BucketId::of_key(&id.key(b'B')), Some(id));
    }
}
