//! `OffsetCommitValue`: a group's committed offset for one partition.

use bytes::{BufMut, Bytes};
use millrace_coordinator::codec::{DecodeError, put_compact_string, put_string, put_uvarint};
use millrace_metadata::TopicId;
use millrace_schema::records::OffsetCommitValue;
use millrace_schema::tagged::LenientUuid;
use millrace_schema::{RecordValue, structure};

const TOPIC_ID_TAG: u32 = 0;
/// Far from the tags that Kafka assigns. Its tools skip it.
const SOURCE_OFFSET_TAG: u32 = 20_000;
const CURRENT_VERSION: i16 = 4;
/// The only version that holds an expiry time.
const EXPIRING_VERSION: i16 = 1;

structure! {
    /// Kafka's [`OffsetCommitValue`] with a further tagged field.
    StoredValue {
        offset: i64,
        leader_epoch: i32 [3] = -1,
        metadata: String,
        commit_timestamp: i64,
        expire_timestamp: i64 [1, 1] = -1,
        topic_id: LenientUuid [4] as 0,
        source_offset: i64 [4] as 20_000 = -1,
    }
}

impl RecordValue for StoredValue {
    const LAST_VERSION: i16 = OffsetCommitValue::LAST_VERSION;
    const FLEXIBLE_FROM: i16 = OffsetCommitValue::FLEXIBLE_FROM;
}

/// A committed offset.
///
/// ```text
/// 0,2  offset i64 │ metadata string │ commit time i64
/// 1    offset i64 │ metadata string │ commit time i64 │ expiry time i64
/// 3    offset i64 │ leader epoch i32 │ metadata string │ commit time i64
/// 4    offset i64 │ leader epoch i32 │ metadata compact string │ commit time i64 │ tags {0: topic id, 20000: source offset}
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetValue {
    pub offset: i64,
    /// −1 if the client sent none.
    pub leader_epoch: i32,
    pub metadata: String,
    /// Milliseconds since the epoch.
    pub commit_time_ms: i64,
    /// Set when an OffsetCommit request of version 2–4 specifies a retention time.
    pub expire_time_ms: Option<i64>,
    /// The topic id at the time of the commit; zero if unknown.
    pub topic_id: TopicId,
    /// In an application's commit on a link's copy: the offset that the link had copied last.
    pub source_offset: Option<i64>,
}

impl OffsetValue {
    /// Runs for each partition of each commit, so it avoids the allocations of an `OffsetCommitValue`.
    pub fn encode(&self, out: &mut impl BufMut) {
        if let Some(expire) = self.expire_time_ms {
            out.put_i16(EXPIRING_VERSION);
            out.put_i64(self.offset);
            put_string(out, &self.metadata);
            out.put_i64(self.commit_time_ms);
            out.put_i64(expire);
            return;
        }

        out.put_i16(CURRENT_VERSION);
        out.put_i64(self.offset);
        out.put_i32(self.leader_epoch);
        put_compact_string(out, &self.metadata);
        out.put_i64(self.commit_time_ms);

        put_uvarint(out, u32::from(!self.topic_id.is_zero()) + u32::from(self.source_offset.is_some()));
        if !self.topic_id.is_zero() {
            put_uvarint(out, TOPIC_ID_TAG);
            put_uvarint(out, 16);
            out.put_slice(&self.topic_id.0);
        }
        if let Some(offset) = self.source_offset {
            put_uvarint(out, SOURCE_OFFSET_TAG);
            put_uvarint(out, 8);
            out.put_i64(offset);
        }
    }

    pub fn decode(bytes: Bytes) -> Result<OffsetValue, DecodeError> {
        let value = StoredValue::decode_named(bytes, "OffsetCommitValue")?;
        Ok(OffsetValue {
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: value.metadata,
            commit_time_ms: value.commit_timestamp,
            expire_time_ms: Some(value.expire_timestamp).filter(|at| *at >= 0),
            topic_id: TopicId(value.topic_id.0),
            source_offset: Some(value.source_offset).filter(|offset| *offset >= 0),
        })
    }
}
