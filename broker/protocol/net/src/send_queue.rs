//! Queues responses and sends several in one vectored write.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use millrace_wire::Frame;
use millrace_wire::frame::Part;
use tokio::io::AsyncWrite;
use tokio::task::JoinHandle;

use crate::options::MAX_WRITE_SEGMENTS;

/// The most segments that Linux takes in one write. A Fetch response has one per batch.
const IOV_MAX: usize = 1024;

/// Unsent response segments, in order.
#[derive(Debug, Default)]
pub struct SendQueue {
    segments: VecDeque<Part>,
    /// Includes deferred bytes.
    bytes: usize,
    /// In bytes. A deferred segment counts with what it takes until it is read.
    memory: usize,
    /// Reads the first segment from the disk.
    reading: Option<JoinHandle<io::Result<Vec<Bytes>>>>,
}

impl SendQueue {
    #[inline]
    pub fn push(&mut self, frame: Frame) {
        for segment in frame.into_parts() {
            let size = segment.size();
            if size > 0 {
                self.bytes += size;
                self.memory += if let Part::Deferred(deferred) = &segment { deferred.memory() } else { size };
                self.segments.push_back(segment);
            }
        }
    }

    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    #[inline]
    pub fn memory(&self) -> usize {
        self.memory
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    #[inline]
    pub fn starts_deferred(&self) -> bool {
        matches!(self.segments.front(), Some(Part::Deferred(_)))
    }

    /// Reads the first segment, if it is deferred.
    pub fn poll_read_deferred(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(Part::Deferred(deferred)) = self.segments.front() else { return Poll::Ready(Ok(())) };
        let cached = if self.reading.is_none() { deferred.read_cached() } else { None };
        let pieces = match cached {
            Some(pieces) => pieces,
            None => {
                let deferred = deferred.clone();
                let reading = self.reading.get_or_insert_with(|| tokio::task::spawn_blocking(move || deferred.read()));
                let read = ready!(Pin::new(reading).poll(cx));
                self.reading = None;
                read??
            }
        };
        debug_assert_eq!(pieces.iter().map(Bytes::len).sum::<usize>(), deferred.size(), "the size has been sent");

        self.memory = self.memory - deferred.memory() + deferred.size();
        self.segments.pop_front();
        for piece in pieces.into_iter().rev() {
            self.segments.push_front(Part::Bytes(piece));
        }
        Poll::Ready(Ok(()))
    }

    /// Writes as much as the socket accepts, up to the next deferred segment, and returns the byte count. Pending only if
    /// nothing was written.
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
        let mut count = 0;
        for (slot, segment) in slices.iter_mut().zip(&self.segments) {
            let Part::Bytes(bytes) = segment else { break };
            *slot = IoSlice::new(bytes);
            count += 1;
        }
        Pin::new(io).poll_write_vectored(cx, &slices[..count])
    }

    fn advance(&mut self, mut written: usize) {
        self.bytes -= written;
        self.memory -= written;
        while written > 0 {
            let Some(Part::Bytes(front)) = self.segments.front_mut() else {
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
