//! Queues responses and sends several in one vectored write.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use millrace_wire::Frame;
use tokio::io::AsyncWrite;

use crate::options::MAX_WRITE_SEGMENTS;

/// The most segments that Linux takes in one write. A Fetch response has one per batch.
const IOV_MAX: usize = 1024;

/// Unsent response segments, in order.
#[derive(Debug, Default)]
pub struct SendQueue {
    segments: VecDeque<Bytes>,
    bytes: usize,
}

impl SendQueue {
    #[inline]
    pub fn push(&mut self, frame: Frame) {
        for segment in frame.into_segments() {
            if !segment.is_empty() {
                self.bytes += segment.len();
                self.segments.push_back(segment);
            }
        }
    }

    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    /// Writes as much as the socket accepts and returns the byte count. Pending only if nothing was written.
    pub fn poll_write<W: AsyncWrite + Unpin>(&mut self, cx: &mut Context<'_>, io: &mut W) -> Poll<io::Result<usize>> {
        let written = ready!(if self.segments.len() <= MAX_WRITE_SEGMENTS {
            self.write_first::<W, MAX_WRITE_SEGMENTS>(cx, io)
        } else {
            self.write_first::<W, IOV_MAX>(cx, io)
        })?;
        if written == 0 {
            return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
        }

        self.advance(written);
        Poll::Ready(Ok(written))
    }

    fn write_first<W: AsyncWrite + Unpin, const SEGMENTS: usize>(
        &self,
        cx: &mut Context<'_>,
        io: &mut W,
    ) -> Poll<io::Result<usize>> {
        let mut slices = [IoSlice::new(&[]); SEGMENTS];
        for (slot, segment) in slices.iter_mut().zip(&self.segments) {
            *slot = IoSlice::new(segment);
        }
        Pin::new(io).poll_write_vectored(cx, &slices[..self.segments.len().min(SEGMENTS)])
    }

    fn advance(&mut self, mut written: usize) {
        self.bytes -= written;
        while written > 0 {
            let Some(front) = self.segments.front_mut() else {
                break;
            };
            if front.len() > written {
                front.advance(written);
                return;
            }
            written -= front.len();
            self.segments.pop_front();
        }

        // Free the capacity that a burst left, so that idle connections stay small.
        if self.segments.is_empty() && self.segments.capacity() > MAX_WRITE_SEGMENTS {
            self.segments = VecDeque::new();
        }
    }
}
