//! Rewrites the offset deltas of records to 0, 1, 2 … as they stream by.

use std::io::{self, BufRead, BufReader, Read};

use crate::error::DecodeError;
use crate::record::{Source, put_varint, put_varlong, read_varint, read_varlong, varlong_len};

/// Yields well-formed records with consecutive offset deltas, in constant memory. All other fields stay the same.
pub(crate) struct Renumbered<R> {
    from: Fields<R>,
    next_delta: i32,
    /// The current record up to its offset delta, and how much of that was read.
    head: io::Cursor<Vec<u8>>,
    /// Unread bytes of the current record after its offset delta.
    rest: u64,
}

impl<R: Read> Renumbered<R> {
    pub fn new(records: R) -> Renumbered<R> {
        let from = Fields { reader: BufReader::new(records), position: 0 };
        Renumbered { from, next_delta: 0, head: io::Cursor::default(), rest: 0 }
    }

    fn start_record(&mut self) -> Result<(), DecodeError> {
        let size = u64::try_from(read_varint(&mut self.from)?).map_err(|_| DecodeError::NegativeLength)?;
        let end = self.from.position() + size;
        let attributes = self.from.byte()?;
        let timestamp_delta = read_varlong(&mut self.from)?;
        read_varint(&mut self.from)?;
        self.rest = end.checked_sub(self.from.position()).ok_or(DecodeError::Size)?;

        let fields = 1 + varlong_len(timestamp_delta) + varlong_len(self.next_delta.into());
        let size = i32::try_from(self.rest + fields as u64).map_err(|_| DecodeError::Size)?;
        self.head.set_position(0);

        let head = self.head.get_mut();
        head.clear();
        put_varint(head, size);
        head.push(attributes);
        put_varlong(head, timestamp_delta);
        put_varint(head, self.next_delta);
        self.next_delta += 1;
        Ok(())
    }
}

impl<R: Read> Read for Renumbered<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        // Fill the buffer, because an encoder is slow on one small write per record.
        let mut filled = 0;
        while filled < out.len() {
            filled += self.head.read(&mut out[filled..])?;
            let count = (out.len() - filled).min(usize::try_from(self.rest).unwrap_or(usize::MAX));
            self.from.reader.read_exact(&mut out[filled..filled + count])?;
            filled += count;
            self.rest -= count as u64;
            if filled == out.len() || self.from.at_end().map_err(io::Error::other)? {
                break;
            }
            self.start_record().map_err(io::Error::other)?;
        }

        Ok(filled)
    }
}

/// Decodes fields from a reader. `position` counts only the bytes that were read this way.
struct Fields<R> {
    reader: BufReader<R>,
    position: u64,
}

impl<R: Read> Source for Fields<R> {
    fn byte(&mut self) -> Result<u8, DecodeError> {
        let mut byte = [0];
        self.reader.read_exact(&mut byte).map_err(|_| DecodeError::Truncated)?;
        self.position += 1;
        Ok(byte[0])
    }
    fn skip(&mut self, n: usize) -> Result<(), DecodeError> {
        (0..n).try_for_each(|_| self.byte().map(drop))
    }
    fn position(&self) -> u64 {
        self.position
    }
    fn at_end(&mut self) -> Result<bool, DecodeError> {
        self.reader.fill_buf().map(<[u8]>::is_empty).map_err(|_| DecodeError::Compression)
    }
}
