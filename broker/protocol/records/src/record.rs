//! The records inside a batch: an allocation-free scanner, an iterator and an encoder.
//!
//! ```text
//! record = size:varint attributes:i8 timestamp_delta:varlong offset_delta:varint
//!          key_len:varint key value_len:varint value header_count:varint header*
//! header = key_len:varint key value_len:varint value
//! ```
//!
//! Kafka: `clients/…/common/record/DefaultRecord.java`.

use bytes::BufMut;

use crate::error::DecodeError;

/// Upper bound on the bytes that a record without headers needs besides its key and value.
pub const MAX_RECORD_OVERHEAD: usize = 32;

/// Supplies record bytes from a slice or a decompressor.
pub trait Source {
    fn byte(&mut self) -> Result<u8, DecodeError>;
    /// Skips `n` bytes; fails if fewer remain.
    fn skip(&mut self, n: usize) -> Result<(), DecodeError>;
    /// Bytes consumed so far.
    fn position(&self) -> u64;
    fn at_end(&mut self) -> Result<bool, DecodeError>;
}

/// The fixed fields and lengths of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordInfo {
    /// The bytes after the size field.
    pub size: i32,
    pub attributes: u8,
    pub timestamp_delta: i64,
    pub offset_delta: i32,
    /// −1: no key.
    pub key_len: i32,
    /// −1: no value.
    pub value_len: i32,
}

/// A [`Source`] of uncompressed records.
pub struct SliceSource<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> SliceSource<'a> {
    pub fn new(bytes: &'a [u8]) -> SliceSource<'a> {
        SliceSource { bytes, at: 0 }
    }

    fn nullable(&mut self) -> Result<Option<&'a [u8]>, DecodeError> {
        let len = skip_nullable(self)?;
        if len < 0 {
            return Ok(None);
        }
        Ok(Some(&self.bytes[self.at - len as usize..self.at]))
    }
}

impl Source for SliceSource<'_> {
    #[inline]
    fn byte(&mut self) -> Result<u8, DecodeError> {
        let byte = *self.bytes.get(self.at).ok_or(DecodeError::Truncated)?;
        self.at += 1;
        Ok(byte)
    }
    #[inline]
    fn skip(&mut self, n: usize) -> Result<(), DecodeError> {
        if n > self.bytes.len() - self.at {
            return Err(DecodeError::Truncated);
        }
        self.at += n;
        Ok(())
    }
    #[inline]
    fn position(&self) -> u64 {
        self.at as u64
    }
    #[inline]
    fn at_end(&mut self) -> Result<bool, DecodeError> {
        Ok(self.at == self.bytes.len())
    }
}

#[inline]
pub fn read_varint<S: Source>(source: &mut S) -> Result<i32, DecodeError> {
    let mut raw: u32 = 0;
    for shift in [0, 7, 14, 21, 28] {
        let byte = source.byte()?;
        raw |= u32::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(((raw >> 1) as i32) ^ -((raw & 1) as i32));
        }
    }
    Err(DecodeError::Varint)
}

#[inline]
pub fn read_varlong<S: Source>(source: &mut S) -> Result<i64, DecodeError> {
    let mut raw: u64 = 0;
    for step in 0..10 {
        let byte = source.byte()?;
        raw |= u64::from(byte & 0x7f) << (7 * step);
        if byte & 0x80 == 0 {
            return Ok(((raw >> 1) as i64) ^ -((raw & 1) as i64));
        }
    }
    Err(DecodeError::Varint)
}

/// Skips a nullable byte array and returns its length, −1 for null.
#[inline]
fn skip_nullable<S: Source>(source: &mut S) -> Result<i32, DecodeError> {
    let len = read_varint(source)?;
    match len {
        -1 => {}
        0.. => source.skip(len as usize)?,
        _ => return Err(DecodeError::NegativeLength),
    }
    Ok(len)
}

/// Skips one record, checking that it has exactly its declared size.
#[inline]
pub fn skip_record<S: Source>(source: &mut S) -> Result<RecordInfo, DecodeError> {
    let size = read_varint(source)?;
    if size < 0 {
        return Err(DecodeError::NegativeLength);
    }

    let end = source.position() + size as u64;
    let attributes = source.byte()?;
    let timestamp_delta = read_varlong(source)?;
    let offset_delta = read_varint(source)?;
    let key_len = skip_nullable(source)?;
    let value_len = skip_nullable(source)?;
    let headers = read_varint(source)?;
    if headers < 0 {
        return Err(DecodeError::NegativeLength);
    }

    // A header takes at least two bytes, so reject an impossible count before looping over it.
    let left = end.checked_sub(source.position()).ok_or(DecodeError::Size)?;
    if headers as u64 > left / 2 {
        return Err(DecodeError::Size);
    }

    for _ in 0..headers {
        let key = read_varint(source)?;
        if key < 0 {
            return Err(DecodeError::NegativeLength);
        }
        source.skip(key as usize)?;
        skip_nullable(source)?;
    }

    if source.position() != end {
        return Err(DecodeError::Size);
    }
    Ok(RecordInfo { size, attributes, timestamp_delta, offset_delta, key_len, value_len })
}

/// One record, borrowed from an uncompressed payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Record<'a> {
    pub timestamp_delta: i64,
    pub offset_delta: i32,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
}

/// Iterates over an uncompressed payload, yielding keys and values. Stops after the first malformed record.
pub struct Records<'a> {
    bytes: &'a [u8],
    at: usize,
    left: i32,
}

impl<'a> Records<'a> {
    pub fn new(payload: &'a [u8], count: i32) -> Records<'a> {
        Records { bytes: payload, at: 0, left: count }
    }

    /// Payload bytes consumed so far.
    pub fn position(&self) -> usize {
        self.at
    }

    /// As [`Iterator::next`], with the record's headers.
    pub fn next_with_headers(&mut self) -> Option<Result<(Record<'a>, Headers<'a>), DecodeError>> {
        if self.left <= 0 {
            return None;
        }
        let record = self.read();
        self.left = if record.is_ok() { self.left - 1 } else { 0 };
        Some(record)
    }

    fn read(&mut self) -> Result<(Record<'a>, Headers<'a>), DecodeError> {
        let mut source = SliceSource { bytes: self.bytes, at: self.at };
        skip_record(&mut source)?;
        // The record is well formed; a second pass locates key, value and headers.
        source.at = std::mem::replace(&mut self.at, source.at);
        read_varint(&mut source)?;
        source.skip(1)?;

        let timestamp_delta = read_varlong(&mut source)?;
        let offset_delta = read_varint(&mut source)?;
        let key = source.nullable()?;
        let value = source.nullable()?;
        let left = read_varint(&mut source)?;
        Ok((Record { timestamp_delta, offset_delta, key, value }, Headers { source, left }))
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, DecodeError>;
    fn next(&mut self) -> Option<Self::Item> {
        Some(self.next_with_headers()?.map(|(record, _)| record))
    }
}

/// The headers of a well-formed record, as key and value. A key may repeat.
pub struct Headers<'a> {
    source: SliceSource<'a>,
    left: i32,
}

impl Headers<'_> {
    pub(crate) fn remaining(&self) -> usize {
        self.left as usize
    }
}

impl<'a> Iterator for Headers<'a> {
    type Item = (&'a [u8], Option<&'a [u8]>);
    fn next(&mut self) -> Option<Self::Item> {
        if self.left == 0 {
            return None;
        }
        self.left -= 1;
        Some((self.source.nullable().ok()??, self.source.nullable().ok()?))
    }
}

pub fn put_varint(out: &mut impl BufMut, value: i32) {
    put_varlong(out, i64::from(value));
}

pub fn put_varlong(out: &mut impl BufMut, value: i64) {
    let mut raw = ((value << 1) ^ (value >> 63)) as u64;
    while raw >= 0x80 {
        out.put_u8(raw as u8 | 0x80);
        raw >>= 7;
    }
    out.put_u8(raw as u8);
}

/// Appends one encoded record.
pub fn put_record(out: &mut impl BufMut, record: Record<'_>, headers: &[(&str, Option<&[u8]>)]) {
    encode_record(out, record, headers);
}

pub(crate) fn encode_record<K, V>(out: &mut impl BufMut, record: Record<'_>, headers: &[(K, Option<V>)])
where
    K: AsRef<[u8]>,
    V: AsRef<[u8]>,
{
    let header_fields = || headers.iter().flat_map(|(key, value)| [Some(key.as_ref()), value.as_ref().map(V::as_ref)]);
    let size = 1
        + varlong_len(record.timestamp_delta)
        + varlong_len(i64::from(record.offset_delta))
        + nullable_len(record.key)
        + nullable_len(record.value)
        + varlong_len(headers.len() as i64)
        + header_fields().map(nullable_len).sum::<usize>();

    put_varint(out, size as i32);
    out.put_u8(0);
    put_varlong(out, record.timestamp_delta);
    put_varint(out, record.offset_delta);
    put_nullable(out, record.key);
    put_nullable(out, record.value);
    put_varint(out, headers.len() as i32);
    for field in header_fields() {
        put_nullable(out, field);
    }
}

#[inline]
pub(crate) fn varlong_len(value: i64) -> usize {
    let zigzag = ((value << 1) ^ (value >> 63)) as u64;
    (64 - (zigzag | 1).leading_zeros() as usize).div_ceil(7)
}

#[inline]
fn nullable_len(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(1, |bytes| varlong_len(bytes.len() as i64) + bytes.len())
}

fn put_nullable(out: &mut impl BufMut, bytes: Option<&[u8]>) {
    match bytes {
        None => put_varint(out, -1),
        Some(bytes) => {
            put_varint(out, bytes.len() as i32);
            out.put_slice(bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn varints_round_trip(value in any::<i64>(), small in any::<i32>()) {
            let mut out = Vec::new();
            put_varlong(&mut out, value);
            put_varint(&mut out, small);
            let mut source = SliceSource::new(&out);
            prop_assert_eq!(read_varlong(&mut source).unwrap(), value);
            prop_assert_eq!(read_varint(&mut source).unwrap(), small);
            prop_assert!(source.at_end().unwrap());
        }

        #[test]
        fn records_round_trip(key in any::<Option<Vec<u8>>>(), value in any::<Option<Vec<u8>>>(), ts in any::<i64>()) {
            let record = Record { timestamp_delta: ts, offset_delta: 0, key: key.as_deref(), value: value.as_deref() };
            let mut out = Vec::new();
            put_record(&mut out, record, &[("a", None), ("a", Some(b"x"))]);
            let read: Vec<_> = Records::new(&out, 1).collect();
            prop_assert_eq!(read, vec![Ok(record)]);
            let info = skip_record(&mut SliceSource::new(&out)).unwrap();
            prop_assert_eq!(info.key_len, key.map_or(-1, |k| k.len() as i32));
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let mut source = SliceSource::new(&bytes);
            while skip_record(&mut source).is_ok() {}
        }
    }
}
