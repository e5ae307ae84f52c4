//! Snappy as a stream: blocks in xerial framing, as snappy-java writes them, or one raw block.

use std::io::{self, Read, Write};

/// No snappy element produces more than 64 bytes from 3.
const MAX_RATIO: usize = 22;
/// Blocks that declare more bytes than this are decompressed incrementally.
const LARGE: usize = 1 << 20;
/// Maximum back-reference distance in bytes: compressors restart after this many.
const HISTORY: usize = 64 << 10;
/// Uncompressed bytes in one block of the framing, as snappy-java writes it.
const XERIAL_BLOCK: usize = 32 << 10;
const XERIAL_MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
/// Magic, version and lowest compatible version.
const XERIAL_HEADER: usize = 16;

/// Decompresses a payload in bounded memory.
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
    framed: bool,
    /// The current block, if it is large.
    large: Option<Elements<'a>>,
    /// Decompressed bytes; those from `at` on are unread.
    ready: Vec<u8>,
    at: usize,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(payload: &'a [u8]) -> Reader<'a> {
        let framed = payload.len() >= XERIAL_HEADER && payload.starts_with(&XERIAL_MAGIC);
        let rest = if framed { &payload[XERIAL_HEADER..] } else { payload };
        Reader { rest, framed, large: None, ready: Vec::new(), at: 0 }
    }

    fn next_block(&mut self) -> io::Result<()> {
        let block = if self.framed {
            let (len, rest) = self.rest.split_first_chunk::<4>().ok_or(io::ErrorKind::UnexpectedEof)?;
            let (block, rest) =
                rest.split_at_checked(u32::from_be_bytes(*len) as usize).ok_or(io::ErrorKind::UnexpectedEof)?;
            self.rest = rest;
            block
        } else {
            std::mem::take(&mut self.rest)
        };

        // Check the declared size against the format's maximum ratio before allocating.
        let size = snap::raw::decompress_len(block)?;
        if size > block.len().saturating_mul(MAX_RATIO) {
            return Err(io::ErrorKind::InvalidData.into());
        }

        self.at = 0;
        if size > LARGE {
            self.ready.clear();
            self.large = Some(Elements::new(block, size));
            return Ok(());
        }

        self.ready.resize(size, 0);
        let written = snap::raw::Decoder::new().decompress(block, &mut self.ready)?;
        self.ready.truncate(written);
        Ok(())
    }
}

impl Read for Reader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.at == self.ready.len() {
            match &mut self.large {
                Some(block) if block.left > 0 => self.at = block.decode_more(&mut self.ready)?,
                _ if self.rest.is_empty() => return Ok(0),
                _ => {
                    self.large = None;
                    self.next_block()?;
                }
            }
        }

        let n = out.len().min(self.ready.len() - self.at);
        out[..n].copy_from_slice(&self.ready[self.at..self.at + n]);
        self.at += n;
        Ok(n)
    }
}

/// The undecoded elements of a raw block.
struct Elements<'a> {
    rest: &'a [u8],
    /// Remaining bytes of the current literal.
    literal: usize,
    /// Bytes that the block still has to produce.
    left: usize,
}

impl<'a> Elements<'a> {
    fn new(block: &'a [u8], size: usize) -> Elements<'a> {
        let preamble_len = block.iter().take_while(|byte| **byte & 0x80 != 0).count() + 1;
        Elements { rest: &block[preamble_len.min(block.len())..], literal: 0, left: size }
    }

    fn take(&mut self, n: usize) -> io::Result<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(n).ok_or(io::ErrorKind::UnexpectedEof)?;
        self.rest = rest;
        Ok(taken)
    }

    fn number(&mut self, bytes: usize) -> io::Result<usize> {
        Ok(self.take(bytes)?.iter().rev().fold(0, |number, byte| number << 8 | usize::from(*byte)))
    }

    /// Keeps the last [`HISTORY`] bytes of `out`, appends more, and returns where the new bytes start.
    fn decode_more(&mut self, out: &mut Vec<u8>) -> io::Result<usize> {
        out.drain(..out.len().saturating_sub(HISTORY));
        let begin = out.len();
        while self.left > 0 && out.len() < 2 * HISTORY {
            let before = out.len();
            if self.literal > 0 {
                let n = self.literal.min(2 * HISTORY - out.len());
                out.extend_from_slice(self.take(n)?);
                self.literal -= n;
            } else {
                self.element(out)?;
            }
            self.left = self.left.checked_sub(out.len() - before).ok_or(io::ErrorKind::InvalidData)?;
        }

        if self.left == 0 && (self.literal > 0 || !self.rest.is_empty()) {
            return Err(io::ErrorKind::InvalidData.into());
        }
        Ok(begin)
    }

    fn element(&mut self, out: &mut Vec<u8>) -> io::Result<()> {
        let tag = self.number(1)?;
        let (len, offset) = match tag & 3 {
            0 => {
                self.literal = 1 + if tag >> 2 < 60 { tag >> 2 } else { self.number((tag >> 2) - 59)? };
                return Ok(());
            }
            1 => (4 + (tag >> 2 & 7), (tag >> 5) << 8 | self.number(1)?),
            2 => (1 + (tag >> 2), self.number(2)?),
            _ => (1 + (tag >> 2), self.number(4)?),
        };

        let from = out.len().checked_sub(offset).filter(|_| offset > 0).ok_or(io::ErrorKind::InvalidData)?;
        if offset >= len {
            out.extend_from_within(from..from + len);
        } else {
            // The copy overlaps its own output.
            for at in from..from + len {
                out.push(out[at]);
            }
        }

        Ok(())
    }
}

/// Compresses in snappy-java's framing.
pub(crate) fn write(from: &mut dyn Read, to: &mut dyn Write) -> io::Result<()> {
    to.write_all(&XERIAL_MAGIC)?;
    to.write_all(&1u32.to_be_bytes())?;
    to.write_all(&1u32.to_be_bytes())?;

    let mut encoder = snap::raw::Encoder::new();
    let mut block = Vec::with_capacity(XERIAL_BLOCK);
    let mut compressed = vec![0; snap::raw::max_compress_len(XERIAL_BLOCK)];
    loop {
        block.clear();
        if from.take(XERIAL_BLOCK as u64).read_to_end(&mut block)? == 0 {
            return Ok(());
        }
        let n = encoder.compress(&block, &mut compressed)?;
        to.write_all(&(n as u32).to_be_bytes())?;
        to.write_all(&compressed[..n])?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn decode_all(block: &[u8], size: usize) -> io::Result<Vec<u8>> {
        let mut elements = Elements::new(block, size);
        let (mut ready, mut all) = (Vec::new(), Vec::new());
        while elements.left > 0 {
            let begin = elements.decode_more(&mut ready)?;
            all.extend_from_slice(&ready[begin..]);
        }
        Ok(all)
    }

    proptest! {
        #[test]
        fn incremental_decoding_matches_the_input(
            seed in proptest::collection::vec(any::<u8>(), 1..300), times in 1usize..3000, noise in any::<u64>()
        ) {
            let mut data = seed.repeat(times);
            // Add noise, so that the block has long literals.
            let mut state = noise | 1;
            for byte in data.iter_mut().skip(seed.len() * times / 2) {
                state ^= state << 13;
                state ^= state >> 7;
                state ^= state << 17;
                *byte ^= if noise % 3 == 0 { state as u8 } else { 0 };
            }
            let compressed = snap::raw::Encoder::new().compress_vec(&data).unwrap();
            prop_assert!(decode_all(&compressed, data.len()).unwrap() == data);
            prop_assert!(decode_all(&compressed, data.len() + 1).is_err());
            prop_assert!(decode_all(&compressed, data.len() - 1).is_err());
        }

        #[test]
        fn corrupt_blocks_never_panic(block in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = decode_all(&block, 5000);
        }
    }

    #[test]
    fn a_large_block_is_read_in_bounded_memory() {
        let data: Vec<u8> = (0..10 << 20).map(|i: u32| (i / 7000) as u8).collect();
        let compressed = snap::raw::Encoder::new().compress_vec(&data).unwrap();
        let mut reader = Reader::new(&compressed);
        let mut all = Vec::new();
        let mut piece = [0; 1000];
        while let n @ 1.. = reader.read(&mut piece).unwrap() {
            all.extend_from_slice(&piece[..n]);
            assert!(reader.ready.capacity() <= 4 * HISTORY);
        }
        assert!(all == data);
    }
}
