//! The Kafka primitive types of messages and of the records of the internal topics.

use bytes::{Buf, BufMut, Bytes};

/// Input that does not follow its schema.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("the input is truncated")]
    Truncated,
    #[error("a string is not UTF-8")]
    NotUtf8,
    #[error("a non-nullable field is null")]
    UnexpectedNull,
    #[error("unknown {what} version {version}")]
    UnknownVersion { what: &'static str, version: i16 },
}

type Result<T> = std::result::Result<T, DecodeError>;

/// Reads fields in sequence. Checks every length against the remaining bytes before consuming them.
pub struct Reader(Bytes);

impl Reader {
    pub fn new(bytes: Bytes) -> Reader {
        Reader(bytes)
    }

    pub fn remaining(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn take(&mut self, len: usize) -> Result<Bytes> {
        if len > self.0.len() {
            return Err(DecodeError::Truncated);
        }
        Ok(self.0.split_to(len))
    }

    pub fn i8(&mut self) -> Result<i8> {
        Ok(self.take(1)?.get_i8())
    }

    pub fn i16(&mut self) -> Result<i16> {
        Ok(self.take(2)?.get_i16())
    }

    pub fn i32(&mut self) -> Result<i32> {
        Ok(self.take(4)?.get_i32())
    }

    pub fn i64(&mut self) -> Result<i64> {
        Ok(self.take(8)?.get_i64())
    }

    /// An unsigned varint of at most 32 bits.
    pub fn uvarint(&mut self) -> Result<u32> {
        let mut value = 0u32;
        for shift in (0..35).step_by(7) {
            let byte = self.take(1)?.get_u8();
            value |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(DecodeError::Truncated)
    }

    fn length(&mut self, flexible: bool) -> Result<Option<usize>> {
        if flexible {
            return Ok(self.uvarint()?.checked_sub(1).map(|n| n as usize));
        }
        Ok(usize::try_from(self.i16()?).ok())
    }

    pub fn nullable_string(&mut self, flexible: bool) -> Result<Option<String>> {
        let Some(len) = self.length(flexible)? else {
            return Ok(None);
        };
        let raw = self.take(len)?;
        let text = std::str::from_utf8(&raw).map_err(|_| DecodeError::NotUtf8)?;
        Ok(Some(text.to_owned()))
    }

    pub fn string(&mut self, flexible: bool) -> Result<String> {
        self.nullable_string(flexible)?.ok_or(DecodeError::UnexpectedNull)
    }

    /// Copies the bytes so that they do not keep the source buffer alive.
    pub fn bytes(&mut self, flexible: bool) -> Result<Bytes> {
        let len = self.array(flexible)?;
        Ok(Bytes::copy_from_slice(&self.take(len)?))
    }

    pub(crate) fn nullable_array(&mut self, flexible: bool) -> Result<Option<usize>> {
        if flexible { self.length(true) } else { Ok(usize::try_from(self.i32()?).ok()) }
    }

    /// Reads the length of an array. Callers must not preallocate from it, because it is unverified.
    pub fn array(&mut self, flexible: bool) -> Result<usize> {
        self.nullable_array(flexible)?.ok_or(DecodeError::UnexpectedNull)
    }

    /// Reads the tagged fields at the end of a flexible structure and passes each to `known`.
    pub fn tagged(&mut self, mut known: impl FnMut(u32, Bytes) -> Result<()>) -> Result<()> {
        for _ in 0..self.uvarint()? {
            let tag = self.uvarint()?;
            let len = self.uvarint()? as usize;
            known(tag, self.take(len)?)?;
        }
        Ok(())
    }
}

/// Writes a non-compact string of at most 32,767 bytes. The request format or the coordinator has already enforced that
/// limit.
pub fn put_string(out: &mut impl BufMut, text: &str) {
    debug_assert!(text.len() <= i16::MAX as usize);
    out.put_i16(text.len() as i16);
    out.put_slice(text.as_bytes());
}

pub fn put_bytes(out: &mut impl BufMut, bytes: &[u8]) {
    out.put_i32(bytes.len() as i32);
    out.put_slice(bytes);
}

pub fn put_uvarint(out: &mut impl BufMut, mut value: u32) {
    while value >= 0x80 {
        out.put_u8(value as u8 | 0x80);
        value >>= 7;
    }
    out.put_u8(value as u8);
}

pub fn put_compact_string(out: &mut impl BufMut, text: &str) {
    put_uvarint(out, text.len() as u32 + 1);
    out.put_slice(text.as_bytes());
}

#[doc(hidden)]
pub use crate::compat::in_codec::*;
