//! Decodes and encodes messages with the `kafka-protocol` crate.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::{BufMut, Bytes, BytesMut};
use thiserror::Error;

use crate::frame::Frame;
use crate::header::response_header_version;
use crate::kp::messages::RequestHeader;
use crate::kp::protocol::{Decodable, Encodable, Request, StrBytes};
use crate::validate::check_response;

/// A message cannot be decoded or encoded.
#[derive(Debug, Error)]
pub enum CodecError {
    /// The bytes are not a message of this API and version. Close the connection.
    #[error("malformed request: {0}")]
    Malformed(String),
    #[error("malformed response: {0}")]
    MalformedResponse(String),
    /// A field is set that this version does not have, which is a bug in the caller.
    #[error("the message cannot be encoded: {0}")]
    Unencodable(String),
    /// The response exceeds the 32-bit size field.
    #[error("the message has {0} bytes, more than a frame can carry")]
    TooLong(usize),
}

/// Decodes a request body and returns it with the number of trailing bytes. Its strings and byte fields share the
/// frame's memory.
///
/// `kafka-protocol` panics on a count that overflows the address space. That panic is reported as a malformed request.
pub fn decode_request<R: Decodable>(mut body: Bytes, version: i16) -> Result<(R, usize), CodecError> {
    let decoded = catch_unwind(AssertUnwindSafe(|| {
        let request = R::decode(&mut body, version);
        (request, body.len())
    }));
    match decoded {
        Ok((Ok(request), trailing)) => Ok((request, trailing)),
        Ok((Err(error), _)) => Err(CodecError::Malformed(error.to_string())),
        Err(_) => Err(CodecError::Malformed("an array count is too large".to_owned())),
    }
}

/// Validates and decodes the body of the response to an `R`. Its strings and byte fields share the frame's memory.
pub fn decode_response<R: Request>(mut body: Bytes, version: i16) -> Result<R::Response, CodecError> {
    check_response(R::KEY, version, &body).map_err(|error| CodecError::MalformedResponse(error.to_string()))?;
    R::Response::decode(&mut body, version).map_err(|error| CodecError::MalformedResponse(error.to_string()))
}

/// Encodes a response, with size field and header, into one segment.
pub fn encode_response<R: Encodable>(
    api_key: i16,
    version: i16,
    correlation_id: i32,
    response: &R,
) -> Result<Frame, CodecError> {
    let unencodable = |error: anyhow::Error| CodecError::Unencodable(error.to_string());
    let body = response.compute_size(version).map_err(unencodable)?;
    let mut buf = BytesMut::with_capacity(body + MAX_HEADER_BYTES);
    begin_response(&mut buf, api_key, version, correlation_id);
    response.encode(&mut buf, version).map_err(unencodable)?;
    finish_size(&mut buf, 0)?;
    Ok(Frame::single(buf.freeze()))
}

/// Encodes a request, with size field and header.
pub(crate) fn frame_request<R: Request>(
    request: &R,
    version: i16,
    header_version: i16,
    correlation_id: i32,
    client_id: StrBytes,
) -> Result<Bytes, CodecError> {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(correlation_id)
        .with_client_id(Some(client_id));
    let mut frame = BytesMut::new();
    frame.put_i32(0);
    let encoded = header.encode(&mut frame, header_version).and_then(|()| request.encode(&mut frame, version));
    encoded.map_err(|error| CodecError::Unencodable(error.to_string()))?;
    finish_size(&mut frame, 0)?;
    Ok(frame.freeze())
}

/// The size field plus the longest response header.
pub(crate) const MAX_HEADER_BYTES: usize = 9;

/// Writes a placeholder size field and the response header.
pub(crate) fn begin_response(buf: &mut BytesMut, api_key: i16, version: i16, correlation_id: i32) {
    buf.put_i32(0);
    buf.put_i32(correlation_id);
    if response_header_version(api_key, version) >= 1 {
        buf.put_u8(0);
    }
}

/// Fills in the size field at the front of `buf`. `following` bytes are in later segments.
pub(crate) fn finish_size(buf: &mut BytesMut, following: usize) -> Result<(), CodecError> {
    let total = buf.len() + following;
    let size = i32::try_from(total - 4).map_err(|_| CodecError::TooLong(total))?;
    buf[..4].copy_from_slice(&size.to_be_bytes());
    Ok(())
}
