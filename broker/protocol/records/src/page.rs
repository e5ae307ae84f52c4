//! Decompresses part of a batch, so that a reader's memory does not depend on how far the batch expands.

use std::io::{self, BufReader, Read};

use crate::compression::decompressed;
use crate::error::DecodeError;
use crate::record::{SliceSource, Source, read_varint, read_varlong};

const MAX_VARINT_BYTES: usize = 5;
/// The attributes, timestamp delta and offset delta of a record take at most this.
const HEAD_BYTES: u64 = 16;

/// Bounds on the memory for decoded records.
#[derive(Debug, Clone, Copy)]
pub struct PageLimits {
    /// A page ends with the record that reaches this.
    pub bytes: usize,
    /// A larger record is an error.
    pub record_bytes: usize,
}

/// Consecutive encoded records.
#[derive(Default)]
pub(crate) struct Window {
    pub bytes: Vec<u8>,
    pub count: i32,
    /// Whether the batch has further records.
    pub is_partial: bool,
}

/// Decompresses one page of a payload of `count` records, starting at offset delta `first_delta`.
pub(crate) fn decompress_window(
    codec: u8,
    payload: &[u8],
    count: i32,
    first_delta: i64,
    limits: PageLimits,
) -> Result<Window, DecodeError> {
    let mut source = BufReader::new(decompressed(codec, payload).map_err(|_| DecodeError::Compression)?);
    let mut window = Window::default();
    for _ in 0..count {
        let start = window.bytes.len();
        let out = &mut window.bytes;
        if window.count > 0 && start >= limits.bytes {
            window.is_partial = true;
            break;
        }

        while out.len() == start || (out[out.len() - 1] & 0x80 != 0 && out.len() - start < MAX_VARINT_BYTES) {
            copy(&mut source, 1, out)?;
        }

        let size = read_varint(&mut SliceSource::new(&out[start..]))?;
        let size = u64::try_from(size).map_err(|_| DecodeError::NegativeLength)?;
        let head_at = out.len();
        copy(&mut source, size.min(HEAD_BYTES), out)?;

        let mut head = SliceSource::new(&out[head_at..]);
        head.skip(1)?;
        read_varlong(&mut head)?;

        let rest = size.saturating_sub(HEAD_BYTES);
        if i64::from(read_varint(&mut head)?) < first_delta {
            out.truncate(start);
            check(io::copy(&mut source.by_ref().take(rest), &mut io::sink()), rest)?;
        } else if size <= limits.record_bytes as u64 {
            copy(&mut source, rest, out)?;
            window.count += 1;
        } else if window.count > 0 {
            out.truncate(start);
            window.is_partial = true;
            break;
        } else {
            return Err(DecodeError::LimitExceeded);
        }
    }

    Ok(window)
}

fn copy(source: &mut impl Read, len: u64, out: &mut Vec<u8>) -> Result<(), DecodeError> {
    check(source.take(len).read_to_end(out).map(|read| read as u64), len)
}

fn check(read: io::Result<u64>, expected: u64) -> Result<(), DecodeError> {
    match read {
        Ok(len) if len == expected => Ok(()),
        Ok(_) => Err(DecodeError::Truncated),
        Err(_) => Err(DecodeError::Compression),
    }
}
