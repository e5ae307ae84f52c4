//! Traits that let dispatch treat `kafka-protocol`'s messages and the zero-copy ones alike.

use bytes::BytesMut;

use crate::codec::{CodecError, decode_request, encode_response};
use crate::frame::Frame;
use crate::kp::protocol::{Encodable, Message, Request};
use crate::validate;

/// A request that can be decoded from the body of a frame.
pub trait WireRequest: Sized + Send + 'static {
    /// The API key.
    const KEY: i16;

    /// The version range that both the request and the response support. `kafka-protocol`'s `valid_versions` is too
    /// wide for three APIs.
    const VERSIONS: (i16, i16);

    /// Decodes the body and returns it with the number of trailing bytes.
    fn decode_body(body: BytesMut, version: i16) -> Result<(Self, usize), CodecError>;
}

/// A response that can be encoded into a frame.
pub trait WireResponse: Send + 'static {
    /// Encodes size field, response header and body.
    fn encode_frame(self, api_key: i16, version: i16, correlation_id: i32) -> Result<Frame, CodecError>;
}

const fn max(a: i16, b: i16) -> i16 {
    if a > b { a } else { b }
}

const fn min(a: i16, b: i16) -> i16 {
    if a < b { a } else { b }
}

impl<R: Request + Send + 'static> WireRequest for R {
    const KEY: i16 = R::KEY;

    const VERSIONS: (i16, i16) = (
        max(R::VERSIONS.min, <R::Response as Message>::VERSIONS.min),
        min(R::VERSIONS.max, <R::Response as Message>::VERSIONS.max),
    );

    fn decode_body(body: BytesMut, version: i16) -> Result<(Self, usize), CodecError> {
        validate::check(R::KEY, version, &body).map_err(|error| CodecError::Malformed(error.to_string()))?;
        decode_request(body.freeze(), version)
    }
}

impl<R: Encodable + Message + Send + 'static> WireResponse for R {
    fn encode_frame(self, api_key: i16, version: i16, correlation_id: i32) -> Result<Frame, CodecError> {
        encode_response(api_key, version, correlation_id, &self)
    }
}
