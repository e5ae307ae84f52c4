//! The schema ids that Confluent's serializers write before a key or value, or into a header.
//!
//! ```text
//! 0:u8 id:i32  │  1:u8 guid:16 bytes
//! ```

use crate::error::DecodeError;
use crate::record::{Source, read_varint, read_varlong};

const NUMBER_MAGIC: u8 = 0;
const GUID_MAGIC: u8 = 1;
const KEY_HEADER: &[u8] = b"__key_schema_id";
const VALUE_HEADER: &[u8] = b"__value_schema_id";

/// The part of a record that a schema describes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Key,
    Value,
}

impl Part {
    /// As in the name of a topic's subject.
    pub fn name(self) -> &'static str {
        match self {
            Part::Key => "key",
            Part::Value => "value",
        }
    }

    /// The header that takes precedence over a prefix.
    pub fn header(self) -> &'static [u8] {
        match self {
            Part::Key => KEY_HEADER,
            Part::Value => VALUE_HEADER,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SchemaId {
    Number(i32),
    Guid([u8; 16]),
}

impl SchemaId {
    /// The id at the start of `bytes`, and what follows it.
    pub fn split(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
        match bytes.split_first()? {
            (&NUMBER_MAGIC, rest) => {
                rest.split_first_chunk().map(|(id, rest)| (SchemaId::Number(i32::from_be_bytes(*id)), rest))
            }
            (&GUID_MAGIC, rest) => rest.split_first_chunk().map(|(guid, rest)| (SchemaId::Guid(*guid), rest)),
            _ => None,
        }
    }

    pub fn to_bytes(self) -> Vec<u8> {
        match self {
            SchemaId::Number(id) => [&[NUMBER_MAGIC][..], &id.to_be_bytes()].concat(),
            SchemaId::Guid(guid) => [&[GUID_MAGIC][..], &guid].concat(),
        }
    }
}

/// What a key or value says about its schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Claim {
    /// The key or value is null.
    Null,
    Missing,
    Id(SchemaId),
}

/// The claims of one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Claims {
    pub key: Claim,
    pub value: Claim,
}

/// Reads one record. It checks less than [`crate::record::skip_record`], and agrees with it on a well-formed record.
#[inline]
pub fn read_claims<S: Source>(source: &mut S) -> Result<Claims, DecodeError> {
    read_varint(source)?;
    source.skip(1)?;
    read_varlong(source)?;
    read_varint(source)?;

    let key = read_claim(source)?;
    let value = read_claim(source)?;
    let mut claims = Claims { key, value };

    for _ in 0..read_varint(source)? {
        let claim = match read_header_name(source)? {
            Some(Part::Key) => Some(&mut claims.key),
            Some(Part::Value) => Some(&mut claims.value),
            None => None,
        };
        let in_header = read_claim(source)?;
        if let Some(claim) = claim.filter(|claim| **claim != Claim::Null && in_header != Claim::Null) {
            *claim = in_header;
        }
    }
    Ok(claims)
}

/// Reads a nullable byte array.
#[inline]
fn read_claim<S: Source>(source: &mut S) -> Result<Claim, DecodeError> {
    let len = match read_varint(source)? {
        -1 => return Ok(Claim::Null),
        0 => return Ok(Claim::Missing),
        len => usize::try_from(len).map_err(|_| DecodeError::NegativeLength)?,
    };

    let (claim, read) = match source.byte()? {
        NUMBER_MAGIC if len > 4 => (Claim::Id(SchemaId::Number(i32::from_be_bytes(read_array(source)?))), 5),
        GUID_MAGIC if len > 16 => (Claim::Id(SchemaId::Guid(read_array(source)?)), 17),
        _ => (Claim::Missing, 1),
    };
    source.skip(len - read)?;
    Ok(claim)
}

fn read_header_name<S: Source>(source: &mut S) -> Result<Option<Part>, DecodeError> {
    let len = usize::try_from(read_varint(source)?).map_err(|_| DecodeError::NegativeLength)?;
    let Some(part) = [Part::Key, Part::Value].into_iter().find(|part| part.header().len() == len) else {
        return source.skip(len).map(|()| None);
    };

    let mut is_equal = true;
    for expected in part.header() {
        is_equal &= source.byte()? == *expected;
    }
    Ok(is_equal.then_some(part))
}

#[inline]
fn read_array<S: Source, const N: usize>(source: &mut S) -> Result<[u8; N], DecodeError> {
    let mut bytes = [0; N];
    for byte in &mut bytes {
        *byte = source.byte()?;
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{Record, SliceSource, put_record};

    fn claims(key: Option<&[u8]>, value: Option<&[u8]>, headers: &[(&str, Option<&[u8]>)]) -> [Claim; 2] {
        let mut bytes = Vec::new();
        put_record(&mut bytes, Record { timestamp_delta: 300, offset_delta: 1, key, value }, headers);

        let mut source = SliceSource::new(&bytes);
        let claims = read_claims(&mut source).unwrap();
        assert!(source.at_end().unwrap());
        [claims.key, claims.value]
    }

    #[test]
    fn a_header_takes_precedence_over_a_prefix() {
        let seven = Claim::Id(SchemaId::Number(7));
        let guid = SchemaId::Guid([9; 16]);
        let header = guid.to_bytes();

        assert_eq!(claims(None, Some(b"\0\0\0\0\x07"), &[]), [Claim::Null, seven]);
        assert_eq!(claims(Some(b""), Some(b"\0\0\0\x07"), &[]), [Claim::Missing; 2]);
        assert_eq!(claims(Some(b"{}"), None, &[("__value_schema_id", Some(&header))]), [Claim::Missing, Claim::Null]);

        let headers =
            [("__key_schema_id", None), ("__value_schema_id", Some(&header[..])), ("__value_schema_iD", Some(b"x"))];
        assert_eq!(claims(Some(b"\0\0\0\0\x07a"), Some(b"\0\0\0\0\x07"), &headers), [seven, Claim::Id(guid)]);
    }
}
