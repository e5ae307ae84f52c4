//! Encodes a response into segments that reference its record batches.

use bytes::{BufMut, Bytes, BytesMut};
use millrace_schema::{Format, Output, Value};

use crate::codec::{CodecError, begin_response, finish_size};
use crate::deferred::Deferred;
use crate::frame::Frame;
use crate::header::response_header_version;
use crate::message::WireResponse;

/// Smaller record sets are copied, which is cheaper than another entry in the vectored write.
pub(crate) const INLINE_BELOW: usize = 512;

/// A declared response whose `Records` are sent without a copy.
#[derive(Debug)]
pub struct Vectored<R>(pub R);

impl<R: Value + Send + 'static> WireResponse for Vectored<R> {
    fn encode_frame(self, api_key: i16, version: i16, correlation_id: i32) -> Result<Frame, CodecError> {
        let mut out = Segments::with_capacity(INLINE_BELOW);
        begin_response(&mut out.fixed, api_key, version, correlation_id);
        self.0.put(&mut out, Format { version, flexible: response_header_version(api_key, version) >= 1 });
        out.into_frame()
    }
}

/// Fixed fields and record sets, in wire order.
pub(crate) struct Segments {
    done: Vec<Bytes>,
    /// Each follows that many of `done`.
    deferred: Vec<(usize, Deferred)>,
    pub fixed: BytesMut,
}

impl Segments {
    pub fn with_capacity(capacity: usize) -> Self {
        Self { done: Vec::new(), deferred: Vec::new(), fixed: BytesMut::with_capacity(capacity) }
    }

    pub fn put_records(&mut self, records: impl IntoIterator<Item = Bytes>) {
        for piece in records {
            if piece.len() < INLINE_BELOW {
                self.fixed.put_slice(&piece);
            } else {
                self.end_fixed();
                self.done.push(piece);
            }
        }
    }

    pub fn put_deferred(&mut self, records: Vec<Deferred>) {
        for piece in records {
            self.end_fixed();
            self.deferred.push((self.done.len(), piece));
        }
    }

    fn end_fixed(&mut self) {
        let before = self.fixed.split();
        if !before.is_empty() {
            self.done.push(before.freeze());
        }
    }

    /// Fills in the size field at the front of the first segment.
    pub fn into_frame(mut self) -> Result<Frame, CodecError> {
        if self.done.is_empty() {
            finish_size(&mut self.fixed, 0)?;
            return Ok(Frame::single(self.fixed.freeze()));
        }

        let deferred: usize = self.deferred.iter().map(|(_, piece)| piece.size()).sum();
        let following = self.done[1..].iter().map(Bytes::len).sum::<usize>() + deferred + self.fixed.len();
        let first = std::mem::take(&mut self.done[0]);
        // The first segment is uniquely owned, so this does not copy.
        let mut first = BytesMut::from(first);
        finish_size(&mut first, following)?;
        self.done[0] = first.freeze();
        if !self.fixed.is_empty() {
            self.done.push(self.fixed.freeze());
        }
        Ok(Frame::with_deferred(self.done, self.deferred))
    }
}

impl Output for Segments {
    fn write(&mut self, bytes: &[u8]) {
        self.fixed.put_slice(bytes);
    }

    fn write_shared(&mut self, bytes: &Bytes) {
        self.put_records([bytes.clone()]);
    }
}
