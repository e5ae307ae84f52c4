//! The encoding and layout of each field type.

use bytes::{Buf, Bytes};

use crate::codec::{DecodeError, Reader, put_uvarint};
use crate::layout::Kind;

pub type Result<T> = std::result::Result<T, DecodeError>;

pub type Uuid = [u8; 16];

/// Record batches, in the pieces in which the log returned them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Records(pub Vec<Bytes>);

/// The version of a message, and whether it has compact lengths and tagged fields (KIP-482).
#[derive(Debug, Clone, Copy)]
pub struct Format {
    pub version: i16,
    pub flexible: bool,
}

/// Where a value is encoded to.
pub trait Output {
    fn write(&mut self, bytes: &[u8]);

    /// An output may keep a reference instead of a copy.
    fn write_shared(&mut self, bytes: &Bytes) {
        self.write(bytes);
    }
}

impl Output for Vec<u8> {
    fn write(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }
}

/// Counts the bytes.
impl Output for usize {
    fn write(&mut self, bytes: &[u8]) {
        *self += bytes.len();
    }
}

/// A type that a field can have.
pub trait Value: Sized {
    const KIND: Kind;
    /// The layout of an array of these values. Only arrays of numbers, strings and structs exist.
    const ARRAY: Kind = Self::KIND;
    const NULLABLE: Kind = Self::KIND;

    fn put(&self, out: &mut dyn Output, format: Format);
    fn get(reader: &mut Reader, format: Format) -> Result<Self>;

    /// A nullable struct follows a marker byte. Strings and arrays have a length for null instead.
    fn put_nullable(value: Option<&Self>, out: &mut dyn Output, format: Format) {
        out.write(&[if value.is_some() { 1 } else { 0xff }]);
        value.inspect(|value| value.put(out, format));
    }

    fn get_nullable(reader: &mut Reader, format: Format) -> Result<Option<Self>> {
        (reader.i8()? >= 0).then(|| Self::get(reader, format)).transpose()
    }

    /// The encoded size in bytes.
    fn size(&self, format: Format) -> usize {
        let mut size = 0;
        self.put(&mut size, format);
        size
    }
}

pub fn put_varint(out: &mut dyn Output, value: usize) {
    let mut bytes = [0; 5];
    let mut rest = &mut bytes[..];
    put_uvarint(&mut rest, value as u32);
    let len = 5 - rest.len();
    out.write(&bytes[..len]);
}

/// Writes a length, which has `width` bytes unless it is compact.
fn put_length(out: &mut dyn Output, len: Option<usize>, width: usize, format: Format) {
    if format.flexible {
        put_varint(out, len.map_or(0, |len| len + 1));
    } else {
        out.write(&len.map_or(-1, |len| len as i32).to_be_bytes()[4 - width..]);
    }
}

macro_rules! numbers {
    ($($type:ty: $get:ident;)*) => {
        $(impl Value for $type {
            const KIND: Kind = Kind::Fixed(size_of::<$type>());
            const ARRAY: Kind = Kind::Items(size_of::<$type>());

            fn put(&self, out: &mut dyn Output, _: Format) {
                out.write(&self.to_be_bytes());
            }

            fn get(reader: &mut Reader, _: Format) -> Result<Self> {
                Ok(reader.take(size_of::<$type>())?.$get())
            }
        })*
    };
}

numbers! {
    i8: get_i8;
    i16: get_i16;
    u16: get_u16;
    i32: get_i32;
    i64: get_i64;
}

impl Value for bool {
    const KIND: Kind = Kind::Fixed(1);
    const ARRAY: Kind = Kind::Items(1);

    fn put(&self, out: &mut dyn Output, _: Format) {
        out.write(&[u8::from(*self)]);
    }

    fn get(reader: &mut Reader, _: Format) -> Result<Self> {
        Ok(reader.i8()? != 0)
    }
}

impl Value for Uuid {
    const KIND: Kind = Kind::Fixed(16);
    const ARRAY: Kind = Kind::Items(16);

    fn put(&self, out: &mut dyn Output, _: Format) {
        out.write(self);
    }

    fn get(reader: &mut Reader, _: Format) -> Result<Self> {
        Ok(reader.take(16)?.get_u128().to_be_bytes())
    }
}

impl Value for String {
    const KIND: Kind = Kind::String;
    const ARRAY: Kind = Kind::Strings;

    fn put(&self, out: &mut dyn Output, format: Format) {
        Self::put_nullable(Some(self), out, format);
    }

    fn get(reader: &mut Reader, format: Format) -> Result<Self> {
        reader.string(format.flexible)
    }

    fn put_nullable(value: Option<&Self>, out: &mut dyn Output, format: Format) {
        put_length(out, value.map(String::len), 2, format);
        value.inspect(|text| out.write(text.as_bytes()));
    }

    fn get_nullable(reader: &mut Reader, format: Format) -> Result<Option<Self>> {
        reader.nullable_string(format.flexible)
    }
}

impl Value for Bytes {
    const KIND: Kind = Kind::Bytes;

    fn put(&self, out: &mut dyn Output, format: Format) {
        put_length(out, Some(self.len()), 4, format);
        out.write(self);
    }

    fn get(reader: &mut Reader, format: Format) -> Result<Self> {
        let len = reader.array(format.flexible)?;
        reader.take(len)
    }
}

impl Value for Records {
    const KIND: Kind = Kind::Bytes;

    fn put(&self, out: &mut dyn Output, format: Format) {
        put_length(out, Some(self.0.iter().map(Bytes::len).sum()), 4, format);
        for piece in self.0.iter() {
            out.write_shared(piece);
        }
    }

    fn get(reader: &mut Reader, format: Format) -> Result<Self> {
        let len = reader.nullable_array(format.flexible)?.filter(|len| *len > 0);
        len.into_iter().map(|len| reader.take(len)).collect::<Result<_>>().map(Records)
    }
}

impl<T: Value> Value for Vec<T> {
    const KIND: Kind = T::ARRAY;

    fn put(&self, out: &mut dyn Output, format: Format) {
        Self::put_nullable(Some(self), out, format);
    }

    fn get(reader: &mut Reader, format: Format) -> Result<Self> {
        Self::get_nullable(reader, format)?.ok_or(DecodeError::UnexpectedNull)
    }

    fn put_nullable(value: Option<&Self>, out: &mut dyn Output, format: Format) {
        put_length(out, value.map(Vec::len), 4, format);
        for item in value.into_iter().flatten() {
            item.put(out, format);
        }
    }

    fn get_nullable(reader: &mut Reader, format: Format) -> Result<Option<Self>> {
        // Collecting a `Result` does not preallocate from the unverified count.
        let count = reader.nullable_array(format.flexible)?;
        count.map(|count| (0..count).map(|_| T::get(reader, format)).collect()).transpose()
    }
}

impl<T: Value> Value for Option<T> {
    const KIND: Kind = T::NULLABLE;

    fn put(&self, out: &mut dyn Output, format: Format) {
        T::put_nullable(self.as_ref(), out, format);
    }

    fn get(reader: &mut Reader, format: Format) -> Result<Self> {
        T::get_nullable(reader, format)
    }
}
