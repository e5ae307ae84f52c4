//! The follower's Fetch codec. Records are slices of the received frame, so none is copied, and nothing is allocated
//! for partitions that the response omits.
//!
//! ```text
//! request   max_wait_ms:i32 min_bytes:i32 max_bytes:i32 isolation:i8 session_id:i32 session_epoch:i32
//!           topics[] { topic_id partitions[] { index:i32 leader_epoch:i32 offset:i64 last_fetched_epoch:i32
//!                                              log_start:i64 max_bytes:i32 tags } tags }
//!           forgotten[] { topic_id partitions[]:i32 tags } rack_id
//!           tags { 1: replica_id:i32 replica_epoch:i64 }
//! response  throttle_ms:i32 error:i16 session_id:i32
//!           topics[] { topic_id partitions[] { index:i32 error:i16 high_watermark:i64 last_stable:i64
//!                                              log_start:i64 aborted[]? preferred:i32 records?
//!                                              tags { 0: diverging, 1: current leader } } tags }
//!           tags { 0: node endpoints }
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::codec::{CodecError, finish_size};
use crate::fetch::{EpochEnd, Leader};
use crate::kp::messages::ApiKey;
use crate::read::{Reader, WireError};
use crate::write::{put_compact_string, put_count, put_string, put_uvarint};

/// The oldest supported version. It names topics by id, and carries the replica state in a tagged field.
pub const FIRST_VERSION: i16 = 17;
/// The newest supported version.
pub const LAST_VERSION: i16 = 18;

/// The replica id of a broker that reads committed batches from any replica to repair its own. It needs `ClusterAction`.
pub const REPAIR_REPLICA_ID: i32 = -20_000;

/// Size of one partition in a request.
const PARTITION_BYTES: usize = 37;
/// Approximate size of a request without partitions.
const REQUEST_BYTES: usize = 128;
/// Minimum size of a topic in a response.
const MIN_TOPIC_BYTES: usize = 18;
/// Minimum size of a partition in a response.
const MIN_PARTITION_BYTES: usize = 37;
/// Bytes of an aborted transaction without tagged fields.
const ABORTED_BYTES: usize = 16;

/// A follower's Fetch request.
#[derive(Debug, Clone, Copy)]
pub struct FollowerFetchRequest<'a> {
    /// How long the leader may wait for `min_bytes`.
    pub max_wait_ms: i32,
    pub min_bytes: i32,
    /// Limit on the record bytes in the response.
    pub max_bytes: i32,
    /// The fetch session, 0 for none.
    pub session_id: i32,
    /// 0 requests a new session, −1 fetches without one.
    pub session_epoch: i32,
    /// The follower's broker id.
    pub replica_id: i32,
    /// The follower's broker epoch.
    pub replica_epoch: i64,
    /// The partitions to fetch, grouped by topic.
    pub partitions: &'a [FollowedPartition],
    /// The partitions to remove from the session, grouped by topic.
    pub forgotten: &'a [([u8; 16], i32)],
}

/// One partition of a follower's request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowedPartition {
    pub topic_id: [u8; 16],
    pub index: i32,
    /// The current leader epoch, as the follower knows it.
    pub leader_epoch: i32,
    /// The fetch offset. The follower has every record below it.
    pub offset: i64,
    /// The epoch of the follower's last record, or −1.
    pub last_fetched_epoch: i32,
    /// The follower's log start offset.
    pub log_start: i64,
    /// Limit on the record bytes of this partition.
    pub max_bytes: i32,
    /// The follower's high watermark (KIP-1166, version 18). Sent only when the leader lacks records below it.
    pub high_watermark: Option<i64>,
}

impl FollowerFetchRequest<'_> {
    /// Encodes the request with size field and header.
    ///
    /// # Errors
    /// `TooLong` if the request exceeds the size field.
    pub fn encode_frame(&self, version: i16, correlation_id: i32, client_id: &str) -> Result<Bytes, CodecError> {
        let capacity = REQUEST_BYTES + self.partitions.len() * (PARTITION_BYTES + 4) + self.forgotten.len() * 8;
        let mut buf = BytesMut::with_capacity(capacity);
        buf.put_i32(0);
        buf.put_i16(ApiKey::Fetch as i16);
        buf.put_i16(version);
        buf.put_i32(correlation_id);
        put_string(&mut buf, client_id);
        buf.put_u8(0);
        self.put(&mut buf);
        finish_size(&mut buf, 0)?;
        Ok(buf.freeze())
    }

    fn put(&self, buf: &mut BytesMut) {
        buf.put_i32(self.max_wait_ms);
        buf.put_i32(self.min_bytes);
        buf.put_i32(self.max_bytes);
        // The isolation level does not apply to followers.
        buf.put_i8(0);
        buf.put_i32(self.session_id);
        buf.put_i32(self.session_epoch);
        put_topics(buf, self.partitions, |p| p.topic_id, FollowedPartition::put);
        put_topics(buf, self.forgotten, |p| p.0, |p, buf| buf.put_i32(p.1));
        put_compact_string(buf, "");

        // One tagged field, the replica state: tag 1, 13 bytes, ending with its own empty tagged field section.
        buf.put_slice(&[1, 1, 13]);
        buf.put_i32(self.replica_id);
        buf.put_i64(self.replica_epoch);
        buf.put_u8(0);
    }
}

impl FollowedPartition {
    fn put(&self, buf: &mut BytesMut) {
        buf.put_i32(self.index);
        buf.put_i32(self.leader_epoch);
        buf.put_i64(self.offset);
        buf.put_i32(self.last_fetched_epoch);
        buf.put_i64(self.log_start);
        buf.put_i32(self.max_bytes);
        buf.put_u8(self.high_watermark.is_some().into());
        if let Some(high_watermark) = self.high_watermark {
            // Tagged field 1, 8 bytes.
            buf.put_slice(&[1, 8]);
            buf.put_i64(high_watermark);
        }
    }
}

/// Writes elements as an array of topics with an array of partitions each.
fn put_topics<T>(buf: &mut BytesMut, all: &[T], topic: impl Fn(&T) -> [u8; 16], put: impl Fn(&T, &mut BytesMut)) {
    let groups = || all.chunk_by(|a, b| topic(a) == topic(b));
    put_count(buf, groups().count(), true);
    for group in groups() {
        if let Some(first) = group.first() {
            buf.put_slice(&topic(first));
        }
        put_uvarint(buf, group.len() as u32 + 1);
        for one in group.iter() {
            put(one, buf);
        }
        buf.put_u8(0);
    }
}

/// The leader's response to a follower.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FollowerFetchResponse {
    pub throttle_ms: i32,
    /// Top-level error code, 0 for none.
    pub error: i16,
    /// The fetch session, 0 for none.
    pub session_id: i32,
    /// The partitions that have updates, in wire order.
    pub partitions: Vec<FetchedPartition>,
}

/// One partition of the leader's response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedPartition {
    pub topic_id: [u8; 16],
    pub index: i32,
    /// Error code, 0 for none.
    pub error: i16,
    /// The leader's high watermark, −1 when unknown.
    pub high_watermark: i64,
    /// −1 when unknown.
    pub last_stable_offset: i64,
    /// First offset of the leader's log, −1 when unknown.
    pub log_start: i64,
    /// Where the follower's log diverges from the leader's.
    pub diverging: Option<EpochEnd>,
    /// The current leader, if the follower fetched from the wrong broker.
    pub current_leader: Option<Leader>,
    /// Record batches, as a slice of the frame. The last batch may be incomplete.
    pub records: Bytes,
}

impl FollowerFetchResponse {
    /// Decodes a response and returns it with its correlation id. `frame` excludes the size field.
    ///
    /// # Errors
    /// `Malformed` if the bytes are not a Fetch response.
    pub fn decode_frame(frame: Bytes) -> Result<(i32, FollowerFetchResponse), CodecError> {
        decode(frame).map_err(|error| CodecError::Malformed(error.to_string()))
    }

    /// Bytes of records in all partitions.
    pub fn record_bytes(&self) -> usize {
        self.partitions.iter().map(|p| p.records.len()).sum()
    }
}

fn decode(frame: Bytes) -> Result<(i32, FollowerFetchResponse), WireError> {
    let mut reader = Reader::new(&frame);
    let correlation_id = reader.i32()?;
    reader.skip_tagged_fields()?;

    let mut response = FollowerFetchResponse {
        throttle_ms: reader.i32()?,
        error: reader.i16()?,
        session_id: reader.i32()?,
        partitions: Vec::new(),
    };

    for _ in 0..reader.count(true, MIN_TOPIC_BYTES)?.unwrap_or(0) {
        let topic_id = reader.uuid()?;
        let count = reader.count(true, MIN_PARTITION_BYTES)?.unwrap_or(0);
        response.partitions.reserve(count);
        for _ in 0..count {
            response.partitions.push(partition(&mut reader, topic_id, &frame)?);
        }
        reader.skip_tagged_fields()?;
    }

    reader.skip_tagged_fields()?;
    Ok((correlation_id, response))
}

fn partition(reader: &mut Reader<'_>, topic_id: [u8; 16], frame: &Bytes) -> Result<FetchedPartition, WireError> {
    let index = reader.i32()?;
    let error = reader.i16()?;
    let high_watermark = reader.i64()?;
    let last_stable_offset = reader.i64()?;
    let log_start = reader.i64()?;
    for _ in 0..reader.count(true, ABORTED_BYTES + 1)?.unwrap_or(0) {
        reader.take(ABORTED_BYTES)?;
        reader.skip_tagged_fields()?;
    }

    let _preferred_read_replica = reader.i32()?;
    let len = reader.count(true, 1)?.unwrap_or(0);
    let start = reader.position();
    reader.take(len)?;

    let records = if len == 0 { Bytes::new() } else { frame.slice(start..start + len) };
    let (diverging, current_leader) = partition_tags(reader)?;
    Ok(FetchedPartition {
        topic_id,
        index,
        error,
        high_watermark,
        last_stable_offset,
        log_start,
        diverging,
        current_leader,
        records,
    })
}

fn partition_tags(reader: &mut Reader<'_>) -> Result<(Option<EpochEnd>, Option<Leader>), WireError> {
    let mut diverging = None;
    let mut leader = None;
    for _ in 0..reader.uvarint()? {
        let tag = reader.uvarint()?;
        let len = reader.uvarint()? as usize;
        let mut field = Reader::new(reader.take(len)?);
        match tag {
            0 => diverging = Some(EpochEnd { epoch: field.i32()?, end_offset: field.i64()? }),
            1 => leader = Some(Leader { id: field.i32()?, epoch: field.i32()? }),
            _ => continue,
        }

        field.skip_tagged_fields()?;
        if field.remaining() > 0 {
            return Err(WireError::TaggedFieldSize);
        }
    }

    Ok((diverging, leader))
}

/// Consumes and returns the size field at the front of `buf`. `None` if it is incomplete.
///
/// # Errors
/// `Malformed` for a size that is negative or above `limit` bytes.
pub fn take_frame_size(buf: &mut BytesMut, limit: usize) -> Result<Option<usize>, CodecError> {
    if buf.len() < 4 {
        return Ok(None);
    }
    let size = buf.get_i32();
    match usize::try_from(size).ok().filter(|size| *size <= limit) {
        Some(size) => Ok(Some(size)),
        None => Err(CodecError::Malformed(format!("a frame of {size} bytes"))),
    }
}

#[cfg(test)]
#[path = "follower_fetch_tests.rs"]
mod tests;

#[doc(hidden)]
pub use crate::compat::in_follower_fetch::*;
