//! The output of a transition: records to append and responses to send.

use millrace_metadata::ErrorCode;
use millrace_records::Marker;

/// The response to a request that a state machine parked, together with the channel to its client.
pub trait DeferredResponse: Send + 'static {
    /// Sends the response or, if its records failed to commit, the error in its place. Must not block.
    fn send(self, result: Result<(), ErrorCode>);
}

/// When the runtime sends a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Release {
    /// Immediately. The response must reveal nothing that a crash could undo.
    Now,
    /// When every record that the state machine has produced so far is committed.
    Committed,
}

/// The output of a transition. The runtime queues the records before it handles the responses.
pub struct Effects<R> {
    pub records: Records,
    /// The producer id and epoch, if `records` belong to a transaction.
    pub transaction: Option<(i64, i16)>,
    /// Appended after `records`.
    pub marker: Option<Marker>,
    pub responses: Vec<(R, Release)>,
}

impl<R> Default for Effects<R> {
    fn default() -> Self {
        Effects { records: Records::default(), transaction: None, marker: None, responses: Vec::new() }
    }
}

/// Records to append. They share one buffer, which avoids an allocation per record.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Records {
    bytes: Vec<u8>,
    spans: Vec<Span>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Span {
    start: usize,
    key_end: usize,
    /// `None` for a tombstone.
    value_end: Option<usize>,
}

impl Records {
    pub fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    pub fn clear(&mut self) {
        self.bytes.clear();
        self.spans.clear();
    }

    /// Adds a record; the closures append its key and its value to the buffer.
    pub fn put(&mut self, key: impl FnOnce(&mut Vec<u8>), value: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len();
        key(&mut self.bytes);
        let key_end = self.bytes.len();
        value(&mut self.bytes);
        self.spans.push(Span { start, key_end, value_end: Some(self.bytes.len()) });
    }

    /// Adds a tombstone.
    pub fn delete(&mut self, key: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len();
        key(&mut self.bytes);
        self.spans.push(Span { start, key_end: self.bytes.len(), value_end: None });
    }

    /// Keys and values in order.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        self.spans.iter().map(|span| {
            let value = span.value_end.map(|end| &self.bytes[span.key_end..end]);
            (&self.bytes[span.start..span.key_end], value)
        })
    }
}
