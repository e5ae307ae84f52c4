//! Compares the copy's last batch with the source's batch at its last offset.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use millrace_metadata::link::PRODUCER_ID_SHIFT;
use millrace_records::batch::NO_LEADER_EPOCH;
use millrace_records::{Batch, Batches, DecodeError, OwnedRecord, decompression_limit, legacy};

use super::failure::{CopyError, CopyFailure};

/// The source does not contradict the copy's last batch.
pub(super) struct Match {
    /// The source's leader epoch of that batch, or −1 if compaction has removed it.
    pub epoch: i32,
    /// False if compaction has left nothing to compare.
    pub is_proven: bool,
}

#[derive(PartialEq, Eq)]
enum Similarity {
    Same,
    Different,
    Unknown,
}

/// `None` if `records` has no whole batch.
pub(super) fn compare(tail: &Bytes, mut records: BytesMut, end: i64) -> Result<Option<Match>, CopyError> {
    let offset = end - 1;

    // Later messages of an old format must not join the first one's batch.
    let first_len = legacy::entries(&records).next().map_or(0, <[u8]>::len);
    records.truncate(first_len);
    let records = legacy::up_convert(records).map_err(|error| CopyError::invalid(offset, error))?;
    let Some(source) = first_batch(records.freeze(), offset)? else { return Ok(None) };
    if source.view().base_offset() >= end {
        return Ok(Some(Match { epoch: NO_LEADER_EPOCH, is_proven: false }));
    }

    let copy = first_batch(tail.clone(), offset)?;
    let similarity = match copy {
        Some(copy) => similarity(&copy, &source).map_err(|error| CopyError::invalid(offset, error))?,
        None => Similarity::Unknown,
    };
    if source.view().last_offset() >= end || similarity == Similarity::Different {
        return Err(CopyFailure::Diverged { offset }.into());
    }

    Ok(Some(Match { epoch: source.view().leader_epoch(), is_proven: similarity == Similarity::Same }))
}

fn first_batch(bytes: Bytes, offset: i64) -> Result<Option<Batch>, CopyError> {
    Batches::new(bytes).next().transpose().map_err(|error| CopyError::invalid(offset, error))
}

/// Either cleaner may have removed records, so only those that both batches have count.
fn similarity(copy: &Batch, source: &Batch) -> Result<Similarity, DecodeError> {
    let ours = copy.view().header();
    let theirs = source.view().header();

    // An empty batch without a producer may be one that a leader of the copy wrote.
    if ours.count == 0 && ours.producer_id < 0 {
        return Ok(Similarity::Unknown);
    }

    let shift = if theirs.producer_id >= 0 { PRODUCER_ID_SHIFT } else { 0 };
    let is_same_writer = theirs.producer_id.checked_add(shift) == Some(ours.producer_id)
        && theirs.producer_epoch == ours.producer_epoch
        && theirs.base_sequence == ours.base_sequence
        && source.view().is_control() == copy.view().is_control();
    if !is_same_writer {
        return Ok(Similarity::Different);
    }

    let copied: BTreeMap<i64, OwnedRecord> = decode(copy)?.into_iter().map(|record| (record.offset, record)).collect();
    let mut similarity = if ours.producer_id >= 0 { Similarity::Same } else { Similarity::Unknown };
    for record in decode(source)? {
        match copied.get(&record.offset) {
            Some(copied) if *copied == record => similarity = Similarity::Same,
            Some(_) => return Ok(Similarity::Different),
            None => {}
        }
    }
    Ok(similarity)
}

/// A batch that expands beyond the limit is compared by its header alone.
fn decode(batch: &Batch) -> Result<Vec<OwnedRecord>, DecodeError> {
    match batch.records(decompression_limit(batch.view().bytes().len(), 0)) {
        Err(DecodeError::LimitExceeded) => Ok(Vec::new()),
        records => records,
    }
}
