//! An encoded response as segments for a vectored write, so that record batches are not copied.

use bytes::Bytes;

use crate::deferred::Deferred;

/// One length-prefixed message. The first segment begins with the size field, which counts every byte after itself.
#[derive(Debug, Clone, Default)]
pub struct Frame {
    segments: Vec<Bytes>,
    /// Each follows that many segments. Only [`Frame::into_parts`] returns them.
    deferred: Vec<(usize, Deferred)>,
}

/// A part of a frame.
#[derive(Debug)]
pub enum Part {
    Bytes(Bytes),
    Deferred(Deferred),
}

impl Part {
    pub fn size(&self) -> usize {
        match self {
            Part::Bytes(bytes) => bytes.len(),
            Part::Deferred(deferred) => deferred.size(),
        }
    }
}

impl Frame {
    pub fn single(bytes: Bytes) -> Self {
        Self::from_segments(vec![bytes])
    }

    /// `segments` must be in wire order.
    pub fn from_segments(segments: Vec<Bytes>) -> Self {
        Self::with_deferred(segments, Vec::new())
    }

    pub(crate) fn with_deferred(segments: Vec<Bytes>, deferred: Vec<(usize, Deferred)>) -> Self {
        Self { segments, deferred }
    }

    /// Bytes on the wire, the size field included.
    pub fn len(&self) -> usize {
        let deferred: usize = self.deferred.iter().map(|(_, deferred)| deferred.size()).sum();
        self.segments.iter().map(Bytes::len).sum::<usize>() + deferred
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

    /// In wire order.
    pub fn into_parts(self) -> impl Iterator<Item = Part> {
        let mut segments = self.segments.into_iter();
        let mut deferred = self.deferred.into_iter().peekable();
        let mut position = 0;

        std::iter::from_fn(move || {
            if let Some((_, next)) = deferred.next_if(|(after, _)| *after == position) {
                return Some(Part::Deferred(next));
            }
            position += 1;
            segments.next().map(Part::Bytes)
        })
    }

    /// Copies all segments into one buffer. For tests and tools.
    pub fn to_vec(&self) -> Vec<u8> {
        self.segments.concat()
    }
}
