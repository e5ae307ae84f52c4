//! Why bytes cannot be decoded as batches or records.

/// Malformed records inside a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("the records are truncated")]
    Truncated,
    #[error("a varint is too long")]
    Varint,
    #[error("a record's size does not match its content")]
    Size,
    #[error("a length is negative")]
    NegativeLength,
    /// Also for an unknown codec.
    #[error("the compressed data is corrupt")]
    Compression,
    #[error("the decompressed records exceed the size limit")]
    LimitExceeded,
}

/// A batch whose header cannot be trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    #[error("the batch length {0} is invalid")]
    Length(i32),
    #[error("record batch format {0} is not supported; only format 2 (Kafka 0.11 and later) is")]
    Magic(i8),
    #[error("the checksum of the batch at offset {base_offset} is wrong")]
    Checksum { base_offset: i64 },
}
