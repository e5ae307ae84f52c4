//! Builds and decodes batches for this crate's tests.

use bytes::{Bytes, BytesMut};
use millrace_records::{BatchBuilder, Batches, Compression};

/// Key, value and timestamp of a record.
pub type Entry = (Option<Vec<u8>>, Option<Vec<u8>>, i64);

/// A builder that holds `entries`, each with two headers.
pub fn builder(entries: &[Entry]) -> BatchBuilder {
    let mut builder = BatchBuilder::new();
    for (key, value, timestamp) in entries {
        builder.append_with_headers(*timestamp, key.as_deref(), value.as_deref(), &[("h", Some("v")), ("h", None)]);
    }
    builder
}

/// A batch as a client would send it.
pub fn encode(codec: Compression, entries: &[Entry]) -> BytesMut {
    builder(entries).finish_compressed(codec).unwrap()
}

/// The records of a stored batch.
pub fn decode(batch: &[u8]) -> Vec<Entry> {
    let batch = Batches::new(Bytes::copy_from_slice(batch)).next().unwrap().unwrap();
    let records = batch.records(1 << 30).unwrap();
    records.into_iter().map(|r| (r.key.map(Vec::from), r.value.map(Vec::from), r.timestamp)).collect()
}
