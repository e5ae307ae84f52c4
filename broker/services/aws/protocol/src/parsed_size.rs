//! Estimates the memory of a document as a tree of values, without building one.

use std::fmt;

use serde::de::{
    Deserialize, Deserializer, EnumAccess, Error, IgnoredAny, MapAccess, SeqAccess, VariantAccess, Visitor,
};

/// A value in a vector that has just doubled.
const VALUE_BYTES: usize = 64;
const LIST_BYTES: usize = 160;
/// The first node of a B-tree.
const MAP_BYTES: usize = 704;

/// Bytes for the structure, without the text of the strings.
pub(crate) struct ParsedSize(pub usize);

impl ParsedSize {
    /// For each byte of the document. A CBOR map that is not empty takes two.
    pub const MAX_EXPANSION: usize = MAP_BYTES / 2;
}

impl<'de> Deserialize<'de> for ParsedSize {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<ParsedSize, D::Error> {
        deserializer.deserialize_any(Measure).map(ParsedSize)
    }
}

struct Measure;

macro_rules! scalars {
    ($($method:ident($($kind:ty)?)),*) => {
        $(fn $method<E: Error>(self $(, _: $kind)?) -> Result<usize, E> {
            Ok(VALUE_BYTES)
        })*
    };
}

impl<'de> Visitor<'de> for Measure {
    type Value = usize;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    scalars!(visit_unit(), visit_none(), visit_bool(bool), visit_str(&str), visit_bytes(&[u8]));
    scalars!(visit_i64(i64), visit_u64(u64), visit_i128(i128), visit_u128(u128), visit_f64(f64));

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<usize, A::Error> {
        let mut bytes = LIST_BYTES;
        while let Some(ParsedSize(element)) = list.next_element()? {
            bytes += element;
        }
        Ok(bytes)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<usize, A::Error> {
        let mut bytes = MAP_BYTES;
        while let Some((ParsedSize(key), ParsedSize(value))) = map.next_entry()? {
            bytes += key + value;
        }
        Ok(bytes)
    }

    /// A CBOR tag and its value.
    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<usize, A::Error> {
        let (IgnoredAny, content) = tagged.variant()?;
        content.tuple_variant(2, Measure)
    }
}
