//! Contents rows: the extents that were written to a data file.
//!
//! ```text
//! 'S' ‖ class u8 ‖ bucket u32 ‖ file u64  →  (log u64 ‖ base offset i64)…
//! ```

use super::bucket::BucketId;
use super::codec::Reader;
use crate::api::PlogId;

pub(crate) fn contents_key(bucket: BucketId, file: u64) -> Vec<u8> {
    let mut key = bucket.key(b'S');
    key.extend_from_slice(&file.to_be_bytes());
    key
}

/// An extent is identified by the base offset of its first batch when it was written.
pub(crate) fn encode_contents(contents: &[(PlogId, i64)]) -> Vec<u8> {
    contents.iter().flat_map(|(log, base)| [log.to_le_bytes(), base.to_le_bytes()]).flatten().collect()
}

pub(crate) fn decode_contents(bytes: &[u8]) -> Vec<(PlogId, i64)> {
    let mut reader = Reader(bytes);
    std::iter::from_fn(|| Some((reader.u64_le()?, reader.i64_le()?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contents_rows_round_trip() {
        let contents = vec![(1, 2), (3, 4)];
        assert_eq!(decode_contents(&encode_contents(&contents)), contents);
    }
}
