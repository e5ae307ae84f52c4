//! Turns the source's batches into this log's, in the buffer of the response.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use millrace_metadata::link::PRODUCER_ID_SHIFT;
use millrace_records::batch::{NO_LEADER_EPOCH, set_offset_and_epoch, set_producer_id};
use millrace_records::{BatchHeader, BatchView, legacy};

use super::failure::{CopyError, CopyFailure};

/// Whole batches with this leader's epoch and shifted producer ids.
pub(super) struct Adopted {
    pub bytes: Bytes,
    /// The base offset of the first batch.
    pub first_offset: i64,
    /// The source's leader epoch of the last batch.
    pub last_source_epoch: i32,
    /// Whether compaction has removed a record, from the fetch offset on.
    pub has_gap: bool,
}

/// `None` if `records` have no whole batch. `fetched` reaches from the fetch offset to the source's high watermark, and
/// this log ends at `end`.
pub(super) fn adopt(
    records: BytesMut,
    fetched: Range<i64>,
    end: i64,
    leader_epoch: i32,
) -> Result<Option<Adopted>, CopyError> {
    let from = fetched.start;
    let mut records = legacy::up_convert(records).map_err(|error| CopyError::invalid(from, error))?;
    let Some(first_offset) = BatchView::new(&records).map(|first| first.base_offset()) else { return Ok(None) };
    if first_offset < end {
        return Err(CopyFailure::Diverged { offset: end }.into());
    }

    let mut next_offset = first_offset.min(from);
    let mut last_source_epoch = NO_LEADER_EPOCH;
    let mut has_gap = false;
    let mut rest = &mut records[..];

    while !rest.is_empty() {
        let size = BatchView::new(rest).and_then(|batch| batch.size());
        let batch = size.and_then(|size| rest.split_off_mut(..size));
        let batch = batch.ok_or_else(|| CopyError::invalid(next_offset, "it is smaller than its header"))?;

        let header = adopt_batch(batch, leader_epoch).map_err(|cause| CopyError::invalid(next_offset, cause))?;
        let offsets = i64::from(header.last_offset_delta) + 1;
        let after =
            header.base_offset.checked_add(offsets).filter(|_| offsets > 0 && header.base_offset >= next_offset);
        let after = after.ok_or_else(|| CopyError::invalid(next_offset, "its offsets are out of order"))?;

        // The checksum does not cover the base offset. Without a gap, a batch may be newer than the high watermark.
        if header.base_offset > next_offset.max(fetched.end) {
            return Err(CopyError::invalid(next_offset, "it begins after the source's end"));
        }

        has_gap |= header.base_offset > next_offset || i64::from(header.count) < offsets;
        last_source_epoch = header.leader_epoch;
        next_offset = after;
    }

    Ok(Some(Adopted { bytes: records.freeze(), first_offset, last_source_epoch, has_gap }))
}

/// Returns the header as the source sent it.
fn adopt_batch(batch: &mut [u8], leader_epoch: i32) -> Result<BatchHeader, &'static str> {
    let view = BatchView::new(batch).filter(BatchView::crc_matches).ok_or("its checksum is wrong")?;
    let header = view.header();

    if view.has_producer_id() {
        set_producer_id(
            batch,
            header.producer_id.checked_add(PRODUCER_ID_SHIFT).ok_or("its producer id is too large")?,
        );
    }
    set_offset_and_epoch(batch, header.base_offset, leader_epoch);

    Ok(header)
}
