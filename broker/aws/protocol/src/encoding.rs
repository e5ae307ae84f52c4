//! The encodings of request and response bodies.

use http::HeaderMap;
use http::header::CONTENT_TYPE;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::Error;

/// A parser's message can quote the input.
const MAX_MESSAGE_CHARS: usize = 300;
/// No input of a service model nests this deep.
const MAX_CBOR_DEPTH: usize = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// JSON 1.1, with the operation in `X-Amz-Target`.
    Json,
    Cbor,
    /// JSON, with the operation in the method and the path.
    RestJson,
}

impl Encoding {
    pub(crate) fn of(headers: &HeaderMap) -> Encoding {
        let is_cbor = |value: &http::HeaderValue| value.as_bytes().starts_with(b"application/x-amz-cbor");
        match headers.get(CONTENT_TYPE) {
            Some(value) if is_cbor(value) => Encoding::Cbor,
            _ if headers.contains_key("x-amz-target") => Encoding::Json,
            _ => Encoding::RestJson,
        }
    }

    pub(crate) fn content_type(self) -> &'static str {
        match self {
            Encoding::Json => "application/x-amz-json-1.1",
            Encoding::Cbor => "application/x-amz-cbor-1.1",
            Encoding::RestJson => "application/json",
        }
    }

    /// An empty body counts as an empty object.
    ///
    /// # Errors
    /// `ValidationException` for a missing field or an unknown enum value, or else `SerializationException`.
    pub fn decode<T: DeserializeOwned>(self, body: &[u8]) -> Result<T, Error> {
        let decoded = match self {
            _ if body.is_empty() => serde_json::from_str("{}").map_err(|error| error.to_string()),
            Encoding::Json | Encoding::RestJson => serde_json::from_slice(body).map_err(|error| error.to_string()),
            Encoding::Cbor => {
                ciborium::de::from_reader_with_recursion_limit(body, MAX_CBOR_DEPTH).map_err(|error| match error {
                    ciborium::de::Error::Semantic(_, message) => message,
                    error => format!("invalid CBOR: {error}"),
                })
            }
        };
        decoded.map_err(|message| {
            let is_well_formed = message.starts_with("missing field") || message.starts_with("unknown variant");
            let code = if is_well_formed { "ValidationException" } else { "SerializationException" };
            Error::new(code, message.chars().take(MAX_MESSAGE_CHARS).collect::<String>())
        })
    }

    pub fn encode(self, value: &impl Serialize) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::new();
        let encoded = match self {
            Encoding::Json | Encoding::RestJson => serde_json::to_writer(&mut bytes, value).map_err(|e| e.to_string()),
            Encoding::Cbor => ciborium::into_writer(value, &mut bytes).map_err(|error| error.to_string()),
        };
        encoded.map(|()| bytes).map_err(|why| Error::internal(format!("Failed to encode the response: {why}")))
    }
}
