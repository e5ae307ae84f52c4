//! What this broker counts for one delivery stream.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

#[derive(Debug, Default)]
pub struct Stats {
    /// Accepted by PutRecord and PutRecordBatch.
    pub incoming_records: AtomicU64,
    pub incoming_bytes: AtomicU64,
    /// Accepted by the destination. Bytes are counted before compression.
    pub delivered_records: AtomicU64,
    pub delivered_bytes: AtomicU64,
    /// Written under the error prefix.
    pub failed_records: AtomicU64,
    /// Failed attempts.
    pub errors: AtomicU64,
    /// Whether this broker runs the delivery. The members below are valid only then.
    pub is_owner: AtomicBool,
    pub is_failing: AtomicBool,
    /// Whether the latest response of the destination, or of the Lambda function, was slow.
    pub is_endpoint_slow: AtomicBool,
    pub is_lambda_slow: AtomicBool,
    /// Undelivered offsets of the source.
    pub lag: AtomicI64,
    /// The arrival time of the oldest undelivered record in ms since 1970, or 0.
    pub oldest_arrival: AtomicI64,
}

pub fn add(counter: &AtomicU64, amount: usize) {
    counter.fetch_add(amount as u64, Ordering::Relaxed);
}
