//! Head rows: the bounds of a log as of the checkpoint.
//!
//! ```text
//! 'H' ‖ log u64  →  version u8 ‖ class u8 ‖ log start ‖ end ‖ stored end ‖
//!                   stored bytes ‖ counted from ‖ trimmed to ‖ high watermark, unless 0 (i64 each)
//! ```

use super::codec::{Reader, VERSION};
use crate::api::{PlogId, RetentionClass};

/// A `counted_from` that equals no log start offset, and so forces a recount.
pub(crate) const UNCOUNTED: i64 = -1;

/// Bounds of a log as of the checkpoint; journal frames after it change them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Head {
    pub class: RetentionClass,
    pub log_start: i64,
    pub end: i64,
    pub stored_end: i64,
    /// Bytes in RocksDB at or after `counted_from`. Recovery recounts them if that is not the log start offset.
    pub stored_bytes: u64,
    pub counted_from: i64,
    pub trimmed_to: i64,
    pub high_watermark: i64,
}

impl Head {
    pub(crate) fn key(log: PlogId) -> Vec<u8> {
        let mut key = vec![b'H'];
        key.extend_from_slice(&log.to_be_bytes());
        key
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION, self.class as u8];
        let stored_bytes = self.stored_bytes as i64;
        for n in [self.log_start, self.end, self.stored_end, stored_bytes, self.counted_from, self.trimmed_to] {
            out.extend_from_slice(&n.to_le_bytes());
        }
        if self.high_watermark > 0 {
            out.extend_from_slice(&self.high_watermark.to_le_bytes());
        }
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Head> {
        let mut reader = Reader(bytes);
        if reader.u8()? != VERSION {
            return None;
        }

        let class = RetentionClass::from_number(reader.u8()?)?;
        Some(Head {
            class,
            log_start: reader.i64_le()?,
            end: reader.i64_le()?,
            stored_end: reader.i64_le()?,
            stored_bytes: reader.u64_le()?,
            counted_from: reader.i64_le()?,
            trimmed_to: reader.i64_le()?,
            high_watermark: reader.i64_le().unwrap_or(0),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn head_rows_round_trip() {
        let head = Head {
            class: RetentionClass::Forever,
            log_start: 1,
            end: 2,
            stored_end: 3,
            stored_bytes: 4,
            counted_from: 5,
            trimmed_to: 6,
            high_watermark: 7,
        };
        for head in [head, Head { high_watermark: 0, ..head }] {
            assert_eq!(Head::decode(&head.encode()), Some(head));
        }
    }
}
