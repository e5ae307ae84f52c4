//! Batch rows, the only rows in buckets. The file number comes first, so that files never overlap.
//!
//! ```text
//! file u64 ‖ log u64 ‖ last offset i64  →  the record batch
//! ```

use crate::api::PlogId;

pub(crate) fn data_key(file: u64, log: PlogId, last_offset: i64) -> [u8; 24] {
    let mut key = [0; 24];
    key[..8].copy_from_slice(&file.to_be_bytes());
    key[8..16].copy_from_slice(&log.to_be_bytes());
    key[16..].copy_from_slice(&last_offset.to_be_bytes());
    key
}
