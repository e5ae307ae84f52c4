//! Zero-copy encoder for Fetch responses. The frame owns the fixed fields and references the record batches.

use bytes::{BufMut, Bytes, BytesMut};

use crate::codec::{CodecError, MAX_HEADER_BYTES, begin_response};
use crate::deferred::Deferred;
use crate::frame::Frame;
use crate::message::WireResponse;
use crate::vectored::Segments;
use crate::write::{put_compact_string, put_count, put_nullable_compact_string, put_string, put_uvarint};

/// First version with a top-level error code and session id.
const FIRST_WITH_SESSION: i16 = 7;
/// First version that can redirect a consumer to another replica.
const FIRST_WITH_PREFERRED_REPLICA: i16 = 11;
/// First version with compact lengths and tagged fields.
const FIRST_FLEXIBLE: i16 = 12;
/// First version that names topics by id.
const FIRST_WITH_TOPIC_ID: i16 = 13;
/// First version with the endpoints of new leaders.
const FIRST_WITH_ENDPOINTS: i16 = 16;

/// Approximate size of one partition's fixed fields.
const PARTITION_BYTES: usize = 64;

/// A Fetch response, versions 4 to 18. Encoding omits the fields that a version lacks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FetchResponse {
    pub throttle_ms: i32,
    /// Top-level error code, 0 for none (from version 7).
    pub error: i16,
    /// The fetch session, 0 for none (from version 7).
    pub session_id: i32,
    pub topics: Vec<FetchTopic>,
    /// Addresses of the leaders named in `current_leader` (from version 16).
    pub node_endpoints: Vec<NodeEndpoint>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FetchTopic {
    /// The topic's name (to version 12).
    pub name: String,
    /// The topic's id (from version 13).
    pub id: [u8; 16],
    pub partitions: Vec<FetchPartition>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchPartition {
    pub index: i32,
    /// Error code, 0 for none.
    pub error: i16,
    /// −1 if unknown.
    pub high_watermark: i64,
    /// −1 if unknown.
    pub last_stable_offset: i64,
    /// −1 if unknown (from version 5).
    pub log_start_offset: i64,
    /// Where the fetcher's log diverges from the leader's (from version 12).
    pub diverging: Option<EpochEnd>,
    /// The current leader, if the client fetched from the wrong broker (from version 12).
    pub current_leader: Option<Leader>,
    /// Aborted transactions in the range; `None` for read_uncommitted.
    pub aborted: Option<Vec<AbortedTransaction>>,
    /// The replica to read from instead, −1 for none (from version 11).
    pub preferred_read_replica: i32,
    /// Record batches, in order.
    pub records: Vec<Bytes>,
}

impl FetchPartition {
    /// A partition without records or offsets.
    pub fn empty(index: i32, error: i16) -> Self {
        Self {
            index,
            error,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            diverging: None,
            current_leader: None,
            aborted: None,
            preferred_read_replica: -1,
            records: Vec::new(),
        }
    }

    /// Bytes of record batches.
    pub fn record_bytes(&self) -> usize {
        self.records.iter().map(Bytes::len).sum()
    }
}

/// The end offset of a leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEnd {
    pub epoch: i32,
    /// The offset after its last record.
    pub end_offset: i64,
}

/// A partition's leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leader {
    pub id: i32,
    pub epoch: i32,
}

/// An aborted transaction, whose records a read_committed consumer skips.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    pub producer_id: i64,
    pub first_offset: i64,
}

/// A broker's advertised address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeEndpoint {
    pub node_id: i32,
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
}

/// A Fetch response with further records that are read while it is sent.
#[derive(Debug, Default)]
pub struct StreamedFetchResponse {
    pub response: FetchResponse,
    /// What follows the `records` of each partition, in the response's order.
    pub deferred: Vec<Vec<Deferred>>,
}

impl From<FetchResponse> for StreamedFetchResponse {
    fn from(response: FetchResponse) -> Self {
        Self { response, deferred: Vec::new() }
    }
}

impl WireResponse for FetchResponse {
    fn encode_frame(self, api_key: i16, version: i16, correlation_id: i32) -> Result<Frame, CodecError> {
        StreamedFetchResponse::from(self).encode_frame(api_key, version, correlation_id)
    }
}

impl WireResponse for StreamedFetchResponse {
    fn encode_frame(self, api_key: i16, version: i16, correlation_id: i32) -> Result<Frame, CodecError> {
        let partitions: usize = self.response.topics.iter().map(|t| t.partitions.len()).sum();
        let mut out = Segments::with_capacity(MAX_HEADER_BYTES + 64 + partitions * PARTITION_BYTES);
        begin_response(&mut out.fixed, api_key, version, correlation_id);
        self.response.put(&mut out, version, &mut self.deferred.into_iter());
        out.into_frame()
    }
}

impl FetchResponse {
    fn put(self, out: &mut Segments, version: i16, deferred: &mut impl Iterator<Item = Vec<Deferred>>) {
        let flexible = version >= FIRST_FLEXIBLE;
        out.fixed.put_i32(self.throttle_ms);
        if version >= FIRST_WITH_SESSION {
            out.fixed.put_i16(self.error);
            out.fixed.put_i32(self.session_id);
        }
        put_count(&mut out.fixed, self.topics.len(), flexible);
        for topic in self.topics {
            topic.put(out, version, deferred);
        }
        if flexible {
            put_endpoints(&mut out.fixed, &self.node_endpoints, version);
        }
    }
}

impl FetchTopic {
    fn put(self, out: &mut Segments, version: i16, deferred: &mut impl Iterator<Item = Vec<Deferred>>) {
        let flexible = version >= FIRST_FLEXIBLE;
        if version >= FIRST_WITH_TOPIC_ID {
            out.fixed.put_slice(&self.id);
        } else if flexible {
            put_compact_string(&mut out.fixed, &self.name);
        } else {
            put_string(&mut out.fixed, &self.name);
        }

        put_count(&mut out.fixed, self.partitions.len(), flexible);
        for partition in self.partitions {
            partition.put(out, version, deferred.next().unwrap_or_default());
        }
        if flexible {
            out.fixed.put_u8(0);
        }
    }
}

impl FetchPartition {
    fn put(self, out: &mut Segments, version: i16, deferred: Vec<Deferred>) {
        let flexible = version >= FIRST_FLEXIBLE;
        let record_bytes = self.record_bytes() + deferred.iter().map(|piece| piece.size()).sum::<usize>();
        let buf = &mut out.fixed;
        buf.put_i32(self.index);
        buf.put_i16(self.error);
        buf.put_i64(self.high_watermark);
        buf.put_i64(self.last_stable_offset);
        if version >= 5 {
            buf.put_i64(self.log_start_offset);
        }
        put_aborted(buf, self.aborted.as_deref(), flexible);
        if version >= FIRST_WITH_PREFERRED_REPLICA {
            buf.put_i32(self.preferred_read_replica);
        }
        put_count(buf, record_bytes, flexible);
        out.put_records(self.records);
        out.put_deferred(deferred);
        if flexible {
            put_partition_tags(&mut out.fixed, self.diverging, self.current_leader);
        }
    }
}

fn put_aborted(buf: &mut BytesMut, aborted: Option<&[AbortedTransaction]>, flexible: bool) {
    let Some(aborted) = aborted else {
        if flexible {
            buf.put_u8(0);
        } else {
            buf.put_i32(-1);
        }
        return;
    };

    put_count(buf, aborted.len(), flexible);
    for transaction in aborted {
        buf.put_i64(transaction.producer_id);
        buf.put_i64(transaction.first_offset);
        if flexible {
            buf.put_u8(0);
        }
    }
}

/// Tag 0 is the diverging epoch (13 bytes), tag 1 the current leader (9 bytes). Each ends with an empty tagged field
/// section.
fn put_partition_tags(buf: &mut BytesMut, diverging: Option<EpochEnd>, leader: Option<Leader>) {
    buf.put_u8(u8::from(diverging.is_some()) + u8::from(leader.is_some()));
    if let Some(diverging) = diverging {
        buf.put_slice(&[0, 13]);
        buf.put_i32(diverging.epoch);
        buf.put_i64(diverging.end_offset);
        buf.put_u8(0);
    }

    if let Some(leader) = leader {
        buf.put_slice(&[1, 9]);
        buf.put_i32(leader.id);
        buf.put_i32(leader.epoch);
        buf.put_u8(0);
    }
}

fn put_endpoints(buf: &mut BytesMut, endpoints: &[NodeEndpoint], version: i16) {
    if endpoints.is_empty() || version < FIRST_WITH_ENDPOINTS {
        buf.put_u8(0);
        return;
    }

    let mut field = BytesMut::new();
    put_count(&mut field, endpoints.len(), true);
    for endpoint in endpoints {
        field.put_i32(endpoint.node_id);
        put_compact_string(&mut field, &endpoint.host);
        field.put_i32(endpoint.port);
        put_nullable_compact_string(&mut field, endpoint.rack.as_deref());
        field.put_u8(0);
    }

    buf.put_slice(&[1, 0]);
    put_uvarint(buf, field.len() as u32);
    buf.put_slice(&field);
}

#[cfg(test)]
#[path = "fetch_tests.rs"]
mod tests;
