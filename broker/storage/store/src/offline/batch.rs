//! Recovers a batch from bytes that failed the checksum of their SST block or journal frame.

use bytes::Bytes;
use crc_fast::crc32_iscsi;

use crate::api::{BatchMeta, RetentionClass};
use crate::crc;
use crate::journal::frame::{BATCH_CRC_AT, BATCH_EPOCH_AT, BATCH_HEADER};

/// The attributes of a marker: transactional and control, without and with LogAppendTime.
const MARKER_ATTRIBUTES: [&[u8]; 2] = [&[0, 0x30], &[0, 0x38]];

/// The batch that `meta` describes, if `copies` determine it.
pub(super) fn recover(meta: BatchMeta, class: RetentionClass, copies: &[Bytes]) -> Option<Bytes> {
    let prefix = unchecked_prefix(meta);
    let candidates = copies.iter().filter(|copy| copy.len() == meta.size as usize && copy.len() >= BATCH_HEADER);

    // A truncated batch can have the same key and size, but another leader epoch.
    let distances = candidates.clone().map(|copy| crc::differing_bytes(copy, &prefix));
    let nearest = distances.min().filter(|nearest| *nearest <= 1)?;
    let candidates = candidates.filter(|copy| crc::differing_bytes(copy, &prefix) == nearest);
    let mut verified = candidates.filter_map(|copy| verify([&prefix[..], &copy[BATCH_CRC_AT..]].concat(), class));

    // A damaged key can give the batch of another log this key.
    let batch = verified.next()?;
    if verified.all(|other| other == batch) { Some(batch) } else { None }
}

/// Whether [`recover`] had to change a byte of the CRC or of what it covers.
pub(super) fn is_corrected(batch: &[u8], copies: &[Bytes]) -> bool {
    copies.iter().all(|copy| copy.get(BATCH_CRC_AT..) != batch.get(BATCH_CRC_AT..))
}

/// The fields that the batch CRC does not cover: base offset, length, leader epoch and magic.
fn unchecked_prefix(meta: BatchMeta) -> Vec<u8> {
    let length = meta.size.saturating_sub(BATCH_EPOCH_AT as u32);
    [&meta.base_offset.to_be_bytes()[..], &length.to_be_bytes(), &meta.leader_epoch.to_be_bytes(), &[2]].concat()
}

fn verify(mut batch: Vec<u8>, class: RetentionClass) -> Option<Bytes> {
    let (checksum, checked) = batch[BATCH_CRC_AT..].split_first_chunk_mut()?;
    let expected = u32::from_be_bytes(*checksum);
    if crc32_iscsi(checked) == expected {
        return Some(batch.into());
    }

    // A correction can be wrong. That risk is worth taking only for a marker or a possible tombstone, whose loss
    // changes the meaning of other records.
    *checksum = crc::correct(checked, expected)?.to_be_bytes();
    let affects_others = class == RetentionClass::Compact || MARKER_ATTRIBUTES.contains(&&checked[..2]);
    if affects_others { Some(batch.into()) } else { None }
}
