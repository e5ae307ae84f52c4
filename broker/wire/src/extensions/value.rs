//! Encoding, decoding and validation schema of each field type.

use anyhow::{Result, bail, ensure};
use bytes::{Buf, Bytes};

use crate::kp::protocol::buf::{ByteBuf, ByteBufMut};
use crate::schema::{Field, Kind, LAST};
use crate::write::put_uvarint;

/// A type that a message field can have.
pub(crate) trait Value: Sized {
    /// The schema of one value; `ARRAY` is that of an array of them.
    const KIND: Kind;
    const ARRAY: Kind;

    fn put<B: ByteBufMut>(&self, buf: &mut B);
    fn get<B: ByteBuf>(buf: &mut B) -> Result<Self>;
}

/// A field that every version has.
pub(crate) const fn field(kind: Kind) -> Field {
    Field::new(kind, 0, LAST)
}

pub(crate) fn get_length<B: Buf>(buf: &mut B) -> Result<usize> {
    let mut value = 0;
    for shift in [0, 7, 14, 21] {
        ensure!(buf.has_remaining(), "the message ends inside a length");
        let byte = buf.get_u8();
        value |= usize::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(value);
        }
    }
    // Four bytes encode up to 256 MiB, more than any message.
    bail!("a length exceeds 256 MiB")
}

/// Skips tagged fields. None are defined yet.
pub(crate) fn skip_tagged<B: Buf>(buf: &mut B) -> Result<()> {
    for _ in 0..get_length(buf)? {
        get_length(buf)?;
        let size = get_length(buf)?;
        ensure!(size <= buf.remaining(), "the message ends inside a tagged field");
        buf.advance(size);
    }
    Ok(())
}

macro_rules! numbers {
    ($($type:ty: $put:ident, $get:ident;)*) => {
        $(impl Value for $type {
            const KIND: Kind = Kind::Fixed(size_of::<$type>());
            const ARRAY: Kind = Kind::Items(size_of::<$type>());

            fn put<B: ByteBufMut>(&self, buf: &mut B) {
                buf.$put(*self);
            }

            fn get<B: ByteBuf>(buf: &mut B) -> Result<Self> {
                ensure!(buf.remaining() >= size_of::<$type>(), "the message ends inside a number");
                Ok(buf.$get())
            }
        })*
    };
}

numbers! {
    i8: put_i8, get_i8;
    i16: put_i16, get_i16;
    i32: put_i32, get_i32;
    i64: put_i64, get_i64;
}

impl Value for bool {
    const KIND: Kind = Kind::Fixed(1);
    const ARRAY: Kind = Kind::Items(1);

    fn put<B: ByteBufMut>(&self, buf: &mut B) {
        i8::from(*self).put(buf);
    }

    fn get<B: ByteBuf>(buf: &mut B) -> Result<Self> {
        Ok(i8::get(buf)? != 0)
    }
}

impl Value for Option<String> {
    const KIND: Kind = Kind::String;
    const ARRAY: Kind = Kind::Strings;

    fn put<B: ByteBufMut>(&self, buf: &mut B) {
        match self {
            Some(text) => text.put(buf),
            None => put_uvarint(buf, 0),
        }
    }

    fn get<B: ByteBuf>(buf: &mut B) -> Result<Self> {
        let Some(length) = get_length(buf)?.checked_sub(1) else { return Ok(None) };
        ensure!(length <= buf.remaining(), "the message ends inside a string");
        Ok(Some(String::from_utf8(buf.get_bytes(length).to_vec())?))
    }
}

impl Value for String {
    const KIND: Kind = Kind::String;
    const ARRAY: Kind = Kind::Strings;

    fn put<B: ByteBufMut>(&self, buf: &mut B) {
        put_uvarint(buf, self.len() as u32 + 1);
        buf.put_slice(self.as_bytes());
    }

    fn get<B: ByteBuf>(buf: &mut B) -> Result<Self> {
        Option::<String>::get(buf)?.ok_or_else(|| anyhow::anyhow!("a non-nullable string is null"))
    }
}

/// Only responses have byte fields, so this schema is never used for validation.
impl Value for Bytes {
    const KIND: Kind = Kind::String;
    const ARRAY: Kind = Kind::Strings;

    fn put<B: ByteBufMut>(&self, buf: &mut B) {
        put_uvarint(buf, self.len() as u32 + 1);
        buf.put_slice(self);
    }

    fn get<B: ByteBuf>(buf: &mut B) -> Result<Self> {
        let length = get_length(buf)?.saturating_sub(1);
        ensure!(length <= buf.remaining(), "the message ends inside bytes");
        Ok(buf.get_bytes(length))
    }
}

impl<T: Value> Value for Vec<T> {
    const KIND: Kind = T::ARRAY;
    /// There are no arrays of arrays.
    const ARRAY: Kind = T::ARRAY;

    fn put<B: ByteBufMut>(&self, buf: &mut B) {
        put_uvarint(buf, self.len() as u32 + 1);
        self.iter().for_each(|item| item.put(buf));
    }

    fn get<B: ByteBuf>(buf: &mut B) -> Result<Self> {
        let Some(count) = get_length(buf)?.checked_sub(1) else { bail!("a non-nullable array is null") };
        // Does not preallocate, because the count is untrusted.
        (0..count).map(|_| T::get(buf)).collect()
    }
}
