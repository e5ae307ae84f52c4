//! An encoded response as segments for a vectored write, so that record batches are not copied.

use bytes::Bytes;

/// One length-prefixed message. The first segment begins with the size field, which counts every byte after itself.
#[derive(Debug, Clone, Default)]
pub struct Frame {
    segments: Vec<Bytes>,
}

impl Frame {
    pub fn single(bytes: Bytes) -> Self {
        Self { segments: vec![bytes] }
    }

    /// `segments` must be in wire order.
    pub fn from_segments(segments: Vec<Bytes>) -> Self {
        Self { segments }
    }

    /// Bytes on the wire, the size field included.
    pub fn len(&self) -> usize {
        self.segments.iter().map(Bytes::len).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.segments.iter().all(Bytes::is_empty)
    }

    pub fn segments(&self) -> &[Bytes] {
        &self.segments
    }

    pub fn into_segments(self) -> Vec<Bytes> {
        self.segments
    }

    /// Copies all segments into one buffer. For tests and tools.
    pub fn to_vec(&self) -> Vec<u8> {
        self.segments.concat()
    }
}
