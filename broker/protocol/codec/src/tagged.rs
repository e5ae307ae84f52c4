//! Types for the tagged fields of records that do not follow the usual rules. Each omits the field if it has its default.

use crate::codec::Reader;
use crate::layout::Kind;
use crate::value::{Format, Output, Result, Uuid, Value};

/// A field that is written whenever it is `Some`, even if that is zero.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Explicit<T>(pub Option<T>);

impl<T: Value> Value for Explicit<T> {
    const KIND: Kind = T::KIND;

    fn put(&self, out: &mut dyn Output, format: Format) {
        if let Some(value) = &self.0 {
            value.put(out, format);
        }
    }

    fn get(reader: &mut Reader, format: Format) -> Result<Self> {
        Ok(Explicit(Some(T::get(reader, format)?)))
    }
}

/// A struct that is null unless its marker byte is 1.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Nullable<T>(pub Option<T>);

impl<T: Value> Value for Nullable<T> {
    const KIND: Kind = T::NULLABLE;

    fn put(&self, out: &mut dyn Output, format: Format) {
        self.0.put(out, format);
    }

    fn get(reader: &mut Reader, format: Format) -> Result<Self> {
        if reader.i8()? != 1 {
            return Ok(Nullable(None));
        }
        Ok(Nullable(Some(T::get(reader, format)?)))
    }
}

/// A UUID that reads as zero if its field has the wrong size.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LenientUuid(pub Uuid);

impl Value for LenientUuid {
    const KIND: Kind = Uuid::KIND;

    fn put(&self, out: &mut dyn Output, format: Format) {
        self.0.put(out, format);
    }

    fn get(reader: &mut Reader, format: Format) -> Result<Self> {
        if reader.remaining() != size_of::<Uuid>() {
            return Ok(LenientUuid::default());
        }
        Value::get(reader, format).map(LenientUuid)
    }
}
