//! Moves blocks between clusters. Only their timestamps change, so lacing, durations and additions stay.

use bytes::Bytes;

use super::ebml;

/// A SimpleBlock or a BlockGroup.
#[derive(Debug, Clone)]
pub struct BlockElement {
    /// An index into [`Header::tracks`](super::Header::tracks).
    pub track: usize,
    pub timestamp_ns: i64,
    pub is_keyframe: bool,
    pub bytes: Bytes,
    /// Where `bytes` has the timestamp, which is relative to the cluster's.
    pub(super) timestamp_at: usize,
}

/// Appends a Cluster element with `blocks`, which must lie within 32,767 ticks of `timestamp_ns`. All move by `shift_ns`.
pub fn write_cluster(scale_ns: i64, timestamp_ns: i64, blocks: &[BlockElement], shift_ns: i64, output: &mut Vec<u8>) {
    let timestamp = timestamp_ns.saturating_add(shift_ns).max(0) / scale_ns;
    let mut body = ebml::write(ebml::TIMESTAMP, &timestamp.to_be_bytes());
    for block in blocks {
        let ticks = i16::try_from((block.timestamp_ns - timestamp_ns) / scale_ns).unwrap_or(i16::MAX);
        let at = body.len() + block.timestamp_at;
        body.extend_from_slice(&block.bytes);
        body[at..at + 2].copy_from_slice(&ticks.to_be_bytes());
    }
    output.extend(ebml::write(ebml::CLUSTER, &body));
}
