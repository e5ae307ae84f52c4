//! The end of an extent row from format 3 on: the file position and checksum of each batch.
//!
//! ```text
//! has journal copies u8 ‖ [class u8 ‖ bucket u32 of the file with the copies] ‖ places
//! place:  slot ‖ CRC32C u32 ‖ [slot of the journal copy]
//! slot:   lead + 1 varint, or only 0 for no slot ‖ distance from the end of the previous slot (zigzag varint)
//! ```

use std::ops::Range;

use super::bucket::BucketId;
use super::codec::{Reader, put_varint, unzigzag, zigzag};
use crate::api::{BatchMeta, RetentionClass};

/// The bytes of a file that belong to one batch: the framing before it, then the batch. The slots of a file never
/// overlap, and those of neighbours touch, so that erasing neighbours makes one hole.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Slot {
    pub start: u64,
    /// Bytes of framing.
    pub lead: u32,
}

impl Slot {
    /// The slot from `start` on of the batch at `position`.
    pub(crate) fn new(start: u64, position: u64) -> Slot {
        Slot { start, lead: (position - start) as u32 }
    }

    /// The position of the batch.
    pub(crate) fn position(self) -> u64 {
        self.start + u64::from(self.lead)
    }

    /// The whole slot of a batch of `size` bytes.
    pub(crate) fn range(self, size: u32) -> Range<u64> {
        self.start..self.position() + u64::from(size)
    }
}

/// Where a batch is in its data file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Place {
    pub slot: Slot,
    /// The CRC32C of the whole batch.
    pub checksum: u32,
    /// A batch that was copied out of a write-once segment is also in that file, and must be erased there too.
    pub journal_copy: Option<Slot>,
}

/// The places of an extent's batches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Places {
    pub of_batches: Vec<Place>,
    /// The bucket of the file with the journal copies. That file has the same number as the extent's.
    pub journal_bucket: Option<BucketId>,
}

impl Places {
    pub(super) fn encode(&self, batches: &[BatchMeta], out: &mut Vec<u8>) {
        out.push(u8::from(self.journal_bucket.is_some()));
        if let Some(bucket) = self.journal_bucket {
            out.push(bucket.class as u8);
            out.extend_from_slice(&bucket.number.to_le_bytes());
        }

        let mut slots = SlotCodec::default();
        let mut copies = SlotCodec::default();
        for (place, batch) in self.of_batches.iter().zip(batches) {
            slots.encode(Some(place.slot), batch.size, out);
            out.extend_from_slice(&place.checksum.to_le_bytes());
            if self.journal_bucket.is_some() {
                copies.encode(place.journal_copy, batch.size, out);
            }
        }
    }

    pub(super) fn decode(reader: &mut Reader<'_>, batches: &[BatchMeta]) -> Option<Places> {
        let mut journal_bucket = None;
        if reader.u8()? != 0 {
            let class = RetentionClass::from_number(reader.u8()?)?;
            journal_bucket = Some(BucketId { class, number: u32::from_le_bytes(reader.take()?) });
        }

        let mut slots = SlotCodec::default();
        let mut copies = SlotCodec::default();
        let mut of_batches = Vec::with_capacity(batches.len());
        for batch in batches {
            let slot = slots.decode(reader, batch.size)??;
            let checksum = u32::from_le_bytes(reader.take()?);
            let journal_copy = if journal_bucket.is_some() { copies.decode(reader, batch.size)? } else { None };
            of_batches.push(Place { slot, checksum, journal_copy });
        }

        Some(Places { of_batches, journal_bucket })
    }
}

/// Codes each slot relative to the previous one.
#[derive(Default)]
struct SlotCodec {
    end: u64,
}

impl SlotCodec {
    fn encode(&mut self, slot: Option<Slot>, size: u32, out: &mut Vec<u8>) {
        let Some(slot) = slot else { return out.push(0) };
        put_varint(out, u64::from(slot.lead) + 1);
        put_varint(out, zigzag(slot.start as i64 - self.end as i64));
        self.end = slot.range(size).end;
    }

    /// `None` if the bytes are malformed.
    fn decode(&mut self, reader: &mut Reader<'_>, size: u32) -> Option<Option<Slot>> {
        let Some(lead) = reader.varint()?.checked_sub(1) else { return Some(None) };
        let start = self.end.checked_add_signed(unzigzag(reader.varint()?)).filter(|start| *start < 1 << 62)?;

        let slot = Slot { start, lead: u32::try_from(lead).ok()? };
        self.end = slot.range(size).end;
        Some(Some(slot))
    }
}
