//! Sequence numbers: 186 bits, written as 56 decimal digits. The KCL's validator decodes the version and the low shard.
//!
//! ```text
//!  185 184 │ 183 │ 182    151 │ 150 133 │ 132 117 │ 116     86 │ 85    36 │ 35  4 │ 3     0
//!  version │ 1   │ created, s │ shard   │ tag     │ epoch      │ position │ shard │ version
//!
//!  185 184 │ 183 │ 182    148 │ 147 116 │ 115 100 │ 99                 36 │ 35  4 │ 3     0
//!  version │ 0   │ created, s │ shard   │ tag     │ position              │ shard │ version
//! ```
//! The epoch is the leader epoch of the record's batch. A record that replaces a truncated one therefore has a higher
//! number than all of the abandoned history, and the KCL does not drop it as a duplicate. Records from before
//! `millrace.version` 22 keep the second layout, whose numbers are lower.
//!
//! The tag distinguishes streams that were created in the same second, so that a KCL checkpoint identifies its stream.
//! A child has a higher shard id than its parents, and therefore higher numbers. The record at offset `o` has position
//! `2o + 1`. The even positions lie between records, so that AT and AFTER agree on a shard's ends and on a continuation.

use std::fmt;

const VERSION: u64 = 2;
const CREATED_MASK: u64 = (1 << 32) - 1;
/// In the upper 64 bits.
const HAS_EPOCH: u64 = 1 << 55;
/// Shards with higher ids are not ordered among each other.
const MAX_ORDERED_SHARD: u32 = (1 << 18) - 1;
const EPOCH_POSITION_MASK: u64 = (1 << 50) - 1;
/// The largest power of ten in 64 bits.
const CHUNK: u128 = 10_000_000_000_000_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SequenceNumber {
    /// When the stream was created, in seconds.
    created: u64,
    tag: u16,
    shard: u32,
    epoch: Option<i32>,
    position: u64,
}

impl SequenceNumber {
    /// Lies just before the record at `offset`.
    pub fn before(created_ms: i64, shard: u32, offset: i64) -> SequenceNumber {
        let created = (created_ms.unsigned_abs() / 1000) & CREATED_MASK;
        SequenceNumber { created, tag: 0, shard, epoch: None, position: 2 * offset.max(0).unsigned_abs() }
    }

    pub fn of_record(created_ms: i64, shard: u32, offset: i64) -> SequenceNumber {
        let before = SequenceNumber::before(created_ms, shard, offset);
        SequenceNumber { position: before.position + 1, ..before }
    }

    #[must_use]
    pub fn tagged(self, tag: u16) -> SequenceNumber {
        SequenceNumber { tag, ..self }
    }

    #[must_use]
    pub fn in_epoch(self, epoch: Option<i32>) -> SequenceNumber {
        SequenceNumber { epoch: epoch.map(|epoch| epoch.max(0)), ..self }
    }

    pub fn epoch(self) -> Option<i32> {
        self.epoch
    }

    /// Whether both numbers come from the same shard of the same stream.
    pub fn shares_shard_with(self, other: SequenceNumber) -> bool {
        SequenceNumber { epoch: other.epoch, position: other.position, ..self } == other
    }

    /// The first offset at this number, or after it.
    pub fn offset(self, after: bool) -> i64 {
        i64::try_from(if after { self.position.div_ceil(2) } else { self.position / 2 }).unwrap_or(i64::MAX)
    }

    /// The upper 64 bits and the lower 128.
    fn bits(self) -> (u64, u128) {
        let shard = u128::from(self.shard);
        let tag = u128::from(self.tag);
        let common = u128::from(self.position) << 36 | shard << 4 | u128::from(VERSION);

        let Some(epoch) = self.epoch else {
            return (
                VERSION << 56 | self.created << 20 | u64::from(self.shard) >> 12,
                shard << 116 | tag << 100 | common,
            );
        };

        let order = u64::from(self.shard.min(MAX_ORDERED_SHARD));
        let high = VERSION << 56 | HAS_EPOCH | self.created << 23 | order << 5 | u64::from(self.tag) >> 11;
        (high, tag << 117 | u128::from(epoch.unsigned_abs()) << 86 | common)
    }

    /// `None` unless the text is a number in this layout.
    pub fn parse(text: &str) -> Option<SequenceNumber> {
        let mut limbs = [0_u64; 3];
        for digit in text.chars() {
            let mut carry = u128::from(digit.to_digit(10)?);
            for limb in limbs.iter_mut().rev() {
                let product = u128::from(*limb) * 10 + carry;
                *limb = product as u64;
                carry = product >> 64;
            }
            if carry > 0 {
                return None;
            }
        }

        let high = limbs[0];
        let low = u128::from(limbs[1]) << 64 | u128::from(limbs[2]);
        let shard = (low >> 4) as u32;
        let position = (low >> 36) as u64;

        let number = if high & HAS_EPOCH == 0 {
            SequenceNumber {
                created: high >> 20 & CREATED_MASK,
                tag: (low >> 100) as u16,
                shard,
                epoch: None,
                position,
            }
        } else {
            SequenceNumber {
                created: high >> 23 & CREATED_MASK,
                tag: (high << 11) as u16 | (low >> 117) as u16,
                shard,
                epoch: Some(((low >> 86) as u32).cast_signed() & i32::MAX),
                position: position & EPOCH_POSITION_MASK,
            }
        };
        (number.bits() == (high, low)).then_some(number)
    }
}

impl fmt::Display for SequenceNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (high, low) = self.bits();
        let mut limbs = [high, (low >> 64) as u64, low as u64];
        let mut next_chunk = || {
            limbs.iter_mut().fold(0, |remainder, limb| {
                let dividend = remainder << 64 | u128::from(*limb);
                *limb = (dividend / CHUNK) as u64;
                dividend % CHUNK
            }) as u64
        };

        let last = next_chunk();
        let middle = next_chunk();
        let first = next_chunk();
        write!(f, "{first}{middle:019}{last:019}")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn numbers_sort_by_shard_epoch_and_offset_after_those_without_an_epoch() {
        let ascending = [
            (0, None, 0),
            (7, None, 1 << 48),
            (0, Some(0), 0),
            (0, Some(0), 1 << 48),
            (0, Some(1), 0),
            (0, Some(i32::MAX), 5),
            (1, Some(0), 0),
            (u32::MAX, Some(0), 0),
        ];
        let texts = ascending.map(|(shard, epoch, offset)| {
            let number = SequenceNumber::of_record(1_800_000_000_000, shard, offset).tagged(0xFEDC).in_epoch(epoch);
            assert_eq!(SequenceNumber::parse(&number.to_string()), Some(number));
            number.to_string()
        });

        assert!(texts.iter().all(|text| text.len() == 56) && texts.is_sorted_by(|a, b| a < b), "{texts:?}");
    }

    proptest! {
        #[test]
        fn text_round_trips_and_sorts_by_shard_then_offset(a: (u32, u32), b: (u32, u32), tag: u16, created in 0..1_i64 << 45) {
            let text = |(shard, offset): (u32, u32)| SequenceNumber::of_record(created, shard, i64::from(offset) << 30).tagged(tag).to_string();
            prop_assert_eq!(text(a).len(), 56);
            prop_assert_eq!(text(a).cmp(&text(b)), a.cmp(&b));
            let parsed = SequenceNumber::parse(&text(a)).unwrap();
            let start = SequenceNumber::before(created, a.0, 0);
            prop_assert!(parsed.shares_shard_with(start.tagged(tag)) && !parsed.shares_shard_with(start.tagged(!tag)));
            prop_assert_eq!((parsed.offset(false), parsed.offset(true)), (i64::from(a.1) << 30, (i64::from(a.1) << 30) + 1));
        }
    }

    #[test]
    fn other_numbers_are_rejected() {
        for text in ["", "0", "12x", &"9".repeat(56), &"9".repeat(129)] {
            assert_eq!(SequenceNumber::parse(text), None, "{text}");
        }
    }
}
