//! Field types whose form depends on the encoding.
//!
//! Do not put a [`Timestamp`] or a [`Blob`] inside `#[serde(flatten)]` or an untagged enum: serde then hides the encoding.

use std::fmt;
use std::marker::PhantomData;
use std::time::UNIX_EPOCH;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ciborium::Value;
use serde::de::{Error, IgnoredAny, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Base64 in JSON, a byte string in CBOR.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Blob(pub Bytes);

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.serialize_str(&STANDARD.encode(&self.0))
        } else {
            serializer.serialize_bytes(&self.0)
        }
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Blob, D::Error> {
        if deserializer.is_human_readable() {
            deserializer.deserialize_str(BlobVisitor)
        } else {
            deserializer.deserialize_byte_buf(BlobVisitor)
        }
    }
}

struct BlobVisitor;

impl Visitor<'_> for BlobVisitor {
    type Value = Blob;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a blob")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Blob, E> {
        let bytes = STANDARD.decode(text).map_err(|error| E::custom(format!("invalid base64: {error}")))?;
        Ok(Blob(bytes.into()))
    }

    fn visit_byte_buf<E: Error>(self, bytes: Vec<u8>) -> Result<Blob, E> {
        Ok(Blob(bytes.into()))
    }
}

/// Milliseconds since the Unix epoch. JSON has fractional seconds. CBOR has integer milliseconds, as the Java SDK expects,
/// although the standard says seconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timestamp(pub i64);

impl Timestamp {
    pub fn now() -> Timestamp {
        Timestamp(i64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis()).unwrap_or(i64::MAX))
    }

    pub fn seconds(self) -> i64 {
        self.0.div_euclid(1000)
    }

    fn from_seconds(seconds: f64) -> Timestamp {
        Timestamp((seconds * 1000.0).round() as i64)
    }
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.serialize_f64(self.0 as f64 / 1000.0)
        } else {
            serializer.serialize_i64(self.0)
        }
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Timestamp, D::Error> {
        /// As seconds this is the year 2286; as milliseconds, April 1970.
        const LARGEST_SECONDS: i64 = 10_000_000_000;
        let is_json = deserializer.is_human_readable();
        let value = match Value::deserialize(deserializer)? {
            Value::Tag(_, value) => *value,
            value => value,
        };

        let parsed = match value {
            Value::Float(seconds) => Some(Timestamp::from_seconds(seconds)),
            Value::Integer(number) => i64::try_from(number).ok().map(|number| {
                Timestamp(if is_json || number < LARGEST_SECONDS { number.saturating_mul(1000) } else { number })
            }),
            Value::Text(text) => OffsetDateTime::parse(&text, &Rfc3339)
                .ok()
                .map(|at| Timestamp(at.unix_timestamp() * 1000 + i64::from(at.millisecond()))),
            _ => None,
        };

        parsed.ok_or_else(|| D::Error::custom("a timestamp must be a number of seconds since 1970"))
    }
}

/// A [`Timestamp`] that is written in ISO 8601.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub struct IsoTimestamp(pub Timestamp);

impl Serialize for IsoTimestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let at = OffsetDateTime::from_unix_timestamp_nanos(i128::from(self.0.0) * 1_000_000).ok();
        serializer.serialize_str(&at.and_then(|at| at.format(&Rfc3339).ok()).unwrap_or_default())
    }
}

/// A list that keeps at most `MAX` + 1 items, so that a request with millions of them takes no more memory than a valid
/// one. The caller still validates the length.
#[derive(Debug)]
pub struct List<T, const MAX: usize>(pub Vec<T>);

impl<'de, T: Deserialize<'de>, const MAX: usize> Deserialize<'de> for List<T, MAX> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(ListVisitor(PhantomData))
    }
}

struct ListVisitor<T, const MAX: usize>(PhantomData<T>);

impl<'de, T: Deserialize<'de>, const MAX: usize> Visitor<'de> for ListVisitor<T, MAX> {
    type Value = List<T, MAX>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<Self::Value, A::Error> {
        let mut items = Vec::new();
        while items.len() <= MAX {
            let Some(item) = sequence.next_element()? else { return Ok(List(items)) };
            items.push(item);
        }
        while sequence.next_element::<IgnoredAny>()?.is_some() {}
        Ok(List(items))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Encoding;

    #[test]
    fn timestamps_have_each_encodings_unit() {
        let at = Timestamp(1_800_000_000_123);
        assert_eq!(Encoding::Json.encode(&at).unwrap(), b"1800000000.123");
        assert_eq!(Encoding::Json.decode(b"1800000000.123"), Ok(at));
        assert_eq!(Encoding::Json.decode(b"\"2027-01-15T08:00:00.123Z\""), Ok(at));
        let milliseconds = [&[0x1b][..], &at.0.to_be_bytes()].concat();
        assert_eq!(Encoding::Cbor.encode(&at).unwrap(), milliseconds);
        assert_eq!(Encoding::Cbor.decode(&[&[0xc1], &milliseconds[..]].concat()), Ok(at));
        assert_eq!(Encoding::Json.encode(&IsoTimestamp(at)).unwrap(), b"\"2027-01-15T08:00:00.123Z\"");
    }

    #[test]
    fn large_blobs_round_trip() {
        let blob = Blob(vec![0xfe; 100_000].into());
        for encoding in [Encoding::Json, Encoding::Cbor] {
            assert_eq!(encoding.decode(&encoding.encode(&blob).unwrap()), Ok(blob.clone()));
        }
    }

    #[test]
    fn a_list_keeps_one_item_beyond_its_limit() {
        assert_eq!(Encoding::Json.decode::<List<u8, 2>>(b"[1,2,3,4,5]").unwrap().0, [1, 2, 3]);
    }
}
