//! Splits the byte stream of a connection into frames.
//!
//! ```text
//! size:i32 │ body, `size` bytes │ size:i32 │ …
//! ```
//!
//! A frame of up to 16 KiB is copied from the worker's scratch buffer into an allocation of its exact size. A larger
//! frame gets its buffer after its first bytes arrive and its memory is reserved. The rest is read directly into that
//! buffer.

use bytes::BytesMut;
use thiserror::Error;

use crate::options::{PROBE_BYTES, SCRATCH_BYTES, SMALL_FRAME_BYTES};

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum FrameError {
    /// Negative or zero.
    #[error("invalid frame size {0}")]
    BadSize(i32),
    /// Exceeds `socket.request.max.bytes` or the limit of the API.
    #[error("frame of {size} bytes exceeds the limit of {limit} bytes")]
    TooLong { size: usize, limit: usize },
    /// The size field holds the start of a TLS handshake.
    #[error(
        "the client uses TLS on a plaintext listener; set security.protocol=PLAINTEXT or SASL_PLAINTEXT in the client, or use another listener"
    )]
    Tls,
}

/// First bytes of a TLS handshake record.
const TLS_PREFIX: [u8; 2] = [22, 3];

/// The reader's next step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// Read at most this many bytes into the scratch buffer.
    Scratch(usize),
    /// Read at most this many bytes directly into the frame's buffer.
    Body(usize),
    /// Reserve memory for a frame of this size.
    Memory(usize),
    /// Take the complete frame.
    Complete,
}

/// Assembles one frame at a time.
#[derive(Debug, Default)]
pub struct FrameReader {
    size: [u8; 4],
    size_len: usize,
    frame_size: usize,
    body: BytesMut,
    granted: bool,
    /// Set after a large frame. The next one is probably large too, so little of it is copied through scratch.
    expect_large: bool,
}

impl FrameReader {
    /// Whether the reader holds any bytes of a frame.
    #[inline]
    pub fn is_partial(&self) -> bool {
        self.size_len > 0
    }

    /// The API key of the current frame, once it has arrived.
    #[inline]
    pub fn api_key(&self) -> Option<i16> {
        let key = self.body.get(..2)?;
        Some(i16::from_be_bytes([key[0], key[1]]))
    }

    /// Declared size of the current frame, or 0 if it has not arrived.
    #[inline]
    pub fn frame_size(&self) -> usize {
        self.frame_size
    }

    /// Body bytes received so far.
    #[inline]
    pub fn received(&self) -> usize {
        self.body.len()
    }

    #[inline]
    pub fn next(&self) -> Next {
        if self.frame_size == 0 {
            return Next::Scratch(if self.expect_large { self.size.len() + PROBE_BYTES } else { SCRATCH_BYTES });
        }

        let missing = self.frame_size - self.body.len();
        if missing == 0 || (self.is_large() && self.body.len() >= PROBE_BYTES) {
            return match (self.granted, missing) {
                (false, _) => Next::Memory(self.frame_size),
                (true, 0) => Next::Complete,
                (true, _) => Next::Body(missing),
            };
        }
        Next::Scratch(missing.min(SCRATCH_BYTES))
    }

    fn is_large(&self) -> bool {
        self.frame_size > SMALL_FRAME_BYTES
    }

    /// Consumes `input` up to the end of the frame, or until memory must be reserved. `limit` is the maximum frame
    /// size.
    #[inline]
    pub fn feed(&mut self, input: &mut &[u8], limit: usize) -> Result<(), FrameError> {
        if self.frame_size == 0 {
            let take = (self.size.len() - self.size_len).min(input.len());
            let (head, rest) = input.split_at(take);
            self.size[self.size_len..self.size_len + take].copy_from_slice(head);
            self.size_len += take;
            *input = rest;
            if self.size_len < self.size.len() {
                return Ok(());
            }

            let size = i32::from_be_bytes(self.size);
            let frame_size = usize::try_from(size).ok().filter(|size| *size > 0).ok_or(FrameError::BadSize(size))?;
            check(frame_size, limit)
                .map_err(|error| if self.size.starts_with(&TLS_PREFIX) { FrameError::Tls } else { error })?;
            self.frame_size = frame_size;
        }

        let goal = if self.is_large() && !self.granted { PROBE_BYTES } else { self.frame_size };
        let take = goal.saturating_sub(self.body.len()).min(input.len());
        let (chunk, rest) = input.split_at(take);
        if self.body.capacity() == 0 {
            self.body.reserve(goal);
        }
        self.body.extend_from_slice(chunk);
        *input = rest;
        Ok(())
    }

    /// Marks the memory as reserved and allocates the buffer of a large frame.
    pub fn grant(&mut self) {
        self.granted = true;
        if self.is_large() {
            let mut body = BytesMut::with_capacity(self.frame_size);
            body.extend_from_slice(&self.body);
            self.body = body;
        }
    }

    /// The buffer to fill for [`Next::Body`].
    #[inline]
    pub fn body_mut(&mut self) -> &mut BytesMut {
        &mut self.body
    }

    /// Takes the complete frame, without its size.
    #[inline]
    pub fn take(&mut self) -> BytesMut {
        let body = std::mem::take(&mut self.body);
        *self = Self { expect_large: self.is_large(), ..Self::default() };
        body
    }
}

/// Rejects a frame larger than `limit`.
#[inline]
pub fn check(size: usize, limit: usize) -> Result<(), FrameError> {
    if size > limit {
        return Err(FrameError::TooLong { size, limit });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const LIMIT: usize = 1 << 20;

    fn stream(frames: &[Vec<u8>]) -> Vec<u8> {
        frames.iter().flat_map(|f| [&(f.len() as i32).to_be_bytes()[..], f].concat()).collect()
    }

    /// Feeds the stream in chunks of the given sizes, as a connection would.
    fn read_frames(bytes: &[u8], chunks: &[usize]) -> Vec<Vec<u8>> {
        let (mut reader, mut frames) = (FrameReader::default(), Vec::new());
        let mut chunks = chunks.iter().copied().cycle();
        let (mut rest, mut input): (&[u8], &[u8]) = (bytes, &[]);
        loop {
            match reader.next() {
                Next::Complete => frames.push(reader.take().to_vec()),
                Next::Memory(_) => reader.grant(),
                Next::Scratch(_) if !input.is_empty() => reader.feed(&mut input, LIMIT).unwrap(),
                Next::Body(_) if !input.is_empty() => reader.feed(&mut input, LIMIT).unwrap(),
                Next::Scratch(max) | Next::Body(max) => {
                    if rest.is_empty() {
                        return frames;
                    }
                    let n = chunks.next().unwrap().clamp(1, max).min(rest.len());
                    (input, rest) = rest.split_at(n);
                }
            }
        }
    }

    proptest! {
        #[test]
        fn frames_survive_any_chunking(
            sizes in prop::collection::vec(
                prop_oneof![1usize..300, 16_000usize..17_000, 60_000usize..90_000], 1..6),
            chunks in prop::collection::vec(1usize..70_000, 1..6),
        ) {
            let frames: Vec<Vec<u8>> = sizes
                .iter()
                .enumerate()
                .map(|(i, &n)| (0..n).map(|k| (k * 7 + i) as u8).collect())
                .collect();
            prop_assert_eq!(read_frames(&stream(&frames), &chunks), frames);
        }
    }

    #[test]
    fn invalid_sizes_are_rejected_before_allocation() {
        for (size, error) in [
            (-1i32, FrameError::BadSize(-1)),
            (0, FrameError::BadSize(0)),
            (i32::MAX, FrameError::TooLong { size: i32::MAX as usize, limit: LIMIT }),
        ] {
            let mut reader = FrameReader::default();
            let bytes = size.to_be_bytes();
            assert_eq!(reader.feed(&mut &bytes[..], LIMIT), Err(error));
            assert_eq!(reader.body.capacity(), 0);
        }
    }

    #[test]
    fn a_large_frame_waits_for_memory_after_its_first_bytes() {
        let mut reader = FrameReader::default();
        let mut bytes = Vec::from(500_000i32.to_be_bytes());
        bytes.extend_from_slice(&[0; PROBE_BYTES]);
        reader.feed(&mut &bytes[..], LIMIT).unwrap();
        assert_eq!(reader.next(), Next::Memory(500_000));
        assert!(reader.body.capacity() < 2 * PROBE_BYTES);
        reader.grant();
        assert_eq!(reader.next(), Next::Body(500_000 - PROBE_BYTES));
    }
}
