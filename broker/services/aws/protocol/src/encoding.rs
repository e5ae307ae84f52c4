//! The encodings of request and response bodies.

use std::io;

use base64::Engine;
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use millrace_aws_model::{BASE64, Decode, InputError, MAX_CBOR_DEPTH};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::ser::{Formatter, Serializer};

use crate::error::Error;
use crate::parsed_size::ParsedSize;

pub(crate) const SMITHY_PROTOCOL: &str = "smithy-protocol";
/// A parser's message can quote the input.
const MAX_MESSAGE_CHARS: usize = 300;
/// A multiple of 4, so that only the last chunk has padding.
const BASE64_CHUNK_BYTES: usize = 2048;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// JSON 1.1, with the operation in `X-Amz-Target`.
    Json,
    Cbor,
    /// JSON, with the operation in the method and the path.
    RestJson,
    /// Smithy's RPC v2: CBOR, with the operation in the path.
    RpcCbor,
}

impl Encoding {
    pub(crate) fn of(headers: &HeaderMap) -> Encoding {
        let is_cbor = |value: &http::HeaderValue| value.as_bytes().starts_with(b"application/x-amz-cbor");
        match headers.get(CONTENT_TYPE) {
            Some(value) if is_cbor(value) => Encoding::Cbor,
            _ if headers.contains_key(SMITHY_PROTOCOL) => Encoding::RpcCbor,
            _ if headers.contains_key("x-amz-target") => Encoding::Json,
            _ => Encoding::RestJson,
        }
    }

    pub(crate) fn content_type(self) -> &'static str {
        match self {
            Encoding::Json => "application/x-amz-json-1.1",
            Encoding::Cbor => "application/x-amz-cbor-1.1",
            Encoding::RestJson => "application/json",
            Encoding::RpcCbor => "application/cbor",
        }
    }

    /// Decodes and validates the input of an operation.
    pub fn decode_input<T: Decode>(self, body: &[u8]) -> Result<T, InputError> {
        match self {
            Encoding::Json | Encoding::RestJson => millrace_aws_model::from_json(body),
            Encoding::Cbor | Encoding::RpcCbor => millrace_aws_model::from_cbor(body),
        }
    }

    /// Decodes a token or another value that is not in a service model. An empty body counts as an empty object.
    pub fn decode<T: DeserializeOwned>(self, body: &[u8]) -> Result<T, Error> {
        let decoded = match self {
            _ if body.is_empty() => serde_json::from_str("{}").map_err(|error| error.to_string()),
            Encoding::Json | Encoding::RestJson => serde_json::from_slice(body).map_err(|error| error.to_string()),
            Encoding::Cbor | Encoding::RpcCbor => ciborium::de::from_reader_with_recursion_limit(body, MAX_CBOR_DEPTH)
                .map_err(|error| match error {
                    ciborium::de::Error::Semantic(_, message) => message,
                    error => format!("invalid CBOR: {error}"),
                }),
        };

        decoded.map_err(|message| {
            Error::new("SerializationException", message.chars().take(MAX_MESSAGE_CHARS).collect::<String>())
        })
    }

    /// The memory that parsing `body` into untyped values can take, besides the text of its strings.
    ///
    /// # Errors
    /// That exceeds `limit`, or the body is malformed and long enough that it could.
    pub fn structure_bytes(self, body: &[u8], limit: usize) -> Result<usize, Error> {
        match self.decode(body) {
            Ok(ParsedSize(bytes)) if bytes <= limit => Ok(bytes),
            Ok(ParsedSize(bytes)) => Err(Error::validation(format!(
                "The objects and lists in the body need {bytes} bytes of memory, and the limit is {limit}; send fewer."
            ))),
            // A parser builds everything that precedes the mistake.
            Err(error) => Some(body.len() * ParsedSize::MAX_EXPANSION).filter(|bytes| *bytes <= limit).ok_or(error),
        }
    }

    pub fn encode(self, value: &impl Serialize) -> Result<Vec<u8>, Error> {
        self.encode_with_capacity(value, 0)
    }

    pub(crate) fn encode_with_capacity(self, value: &impl Serialize, capacity: usize) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::with_capacity(capacity);
        let encoded = match self {
            Encoding::Json | Encoding::RestJson => {
                let mut serializer = Serializer::with_formatter(&mut bytes, Base64Bytes([0; BASE64_CHUNK_BYTES]));
                value.serialize(&mut serializer).map_err(|error| error.to_string())
            }
            Encoding::Cbor | Encoding::RpcCbor => {
                ciborium::into_writer(value, &mut bytes).map_err(|error| error.to_string())
            }
        };
        encoded.map(|()| bytes).map_err(|why| Error::internal(format!("Failed to encode the response: {why}")))
    }
}

/// Writes bytes as a string in Base64, through its buffer.
struct Base64Bytes([u8; BASE64_CHUNK_BYTES]);

impl Formatter for Base64Bytes {
    fn write_byte_array<W: ?Sized + io::Write>(&mut self, writer: &mut W, value: &[u8]) -> io::Result<()> {
        writer.write_all(b"\"")?;
        for chunk in value.chunks(BASE64_CHUNK_BYTES / 4 * 3) {
            let length = BASE64.encode_slice(chunk, &mut self.0).map_err(io::Error::other)?;
            writer.write_all(&self.0[..length])?;
        }
        writer.write_all(b"\"")
    }
}

#[cfg(test)]
mod tests {
    use millrace_aws_model::{Blob, IsoTimestamp, ResponseBlob, Timestamp};

    use super::*;

    #[test]
    fn timestamps_have_each_encodings_unit() {
        let at = Timestamp(1_800_000_000_123);
        assert_eq!(Encoding::Json.encode(&at).unwrap(), b"1800000000.123");
        assert_eq!(Encoding::Json.decode(b"1800000000.123"), Ok(at));
        assert_eq!(Encoding::Json.decode(b"\"2027-01-15T08:00:00.123Z\""), Ok(at));
        let milliseconds = [&[0x1b][..], &at.0.to_be_bytes()].concat();
        let tagged = [&[0xc1], &milliseconds[..]].concat();
        assert_eq!(Encoding::Cbor.encode(&at).unwrap(), tagged);
        assert_eq!(Encoding::Cbor.decode(&tagged), Ok(at));
        assert_eq!(Encoding::Cbor.decode(&milliseconds), Ok(at));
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
    fn both_kinds_of_blob_have_one_encoding() {
        for length in [0, 1, 2, 3, 1535, 1536, 1537, 100_000] {
            let blob = Blob((0..length).map(|index| index as u8).collect());
            for encoding in [Encoding::Json, Encoding::Cbor] {
                assert_eq!(encoding.encode(&ResponseBlob(blob.clone())), encoding.encode(&blob));
            }
        }
    }

    #[test]
    fn small_objects_weigh_more_than_text_of_the_same_length() {
        let objects = serde_json::json!({"a": vec![serde_json::json!({"b": null}); 1000]});
        let text = serde_json::json!({"a": "{[,".repeat(4000)});
        for encoding in [Encoding::Json, Encoding::Cbor] {
            let bytes = |value| encoding.structure_bytes(&encoding.encode(value).unwrap(), 1 << 20).unwrap();
            assert!(bytes(&objects) > 700_000 && bytes(&text) < 1000);
        }

        assert!(Encoding::Cbor.structure_bytes(b"\xbf\x69Timestamp\xc1\x01\xff", 1100).is_ok());
    }
}
