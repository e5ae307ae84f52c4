//! The client-side codec for SaslHandshake and SaslAuthenticate. Encoded requests include the size field; responses are
//! passed in without it.

use bytes::Bytes;

use crate::codec::{CodecError, decode_response, frame_request};
use crate::header::{request_header_version, response_header_version};
use crate::kp::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use crate::kp::protocol::{Request, StrBytes};
use crate::read::{Reader, WireError};

/// From this version on, tokens travel in SaslAuthenticate requests.
const HANDSHAKE_VERSION: i16 = 1;
/// The latest version. It returns the session lifetime.
const AUTHENTICATE_VERSION: i16 = 2;

/// A SaslHandshake response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HandshakeResponse {
    /// Error code, 0 for none.
    pub error: i16,
    /// The broker's enabled mechanisms.
    pub mechanisms: Vec<String>,
}

/// A SaslAuthenticate response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuthenticateResponse {
    /// Error code, 0 for none.
    pub error: i16,
    /// Error message, possibly empty.
    pub message: String,
    /// The server's SASL bytes.
    pub token: Bytes,
    /// Time until the client must re-authenticate, or 0 for no limit.
    pub lifetime_ms: i64,
}

/// Encodes a SaslHandshake request.
///
/// # Errors
/// `Unencodable` if the mechanism name is too long.
pub fn handshake(mechanism: &str, correlation_id: i32, client_id: &str) -> Result<Bytes, CodecError> {
    let request = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_string(mechanism.to_owned()));
    encode(&request, HANDSHAKE_VERSION, correlation_id, client_id)
}

/// Encodes a SaslAuthenticate request.
///
/// # Errors
/// `Unencodable` or `TooLong` if the token is too long.
pub fn authenticate(token: Vec<u8>, correlation_id: i32, client_id: &str) -> Result<Bytes, CodecError> {
    let request = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
    encode(&request, AUTHENTICATE_VERSION, correlation_id, client_id)
}

/// Decodes the response to [`handshake`] and its correlation id.
///
/// # Errors
/// `Malformed` if the bytes are not such a response.
pub fn decode_handshake(frame: Bytes) -> Result<(i32, HandshakeResponse), CodecError> {
    let (id, response) = decode::<SaslHandshakeRequest>(frame, HANDSHAKE_VERSION)?;
    let SaslHandshakeResponse { error_code, mechanisms, .. } = response;
    let mechanisms = mechanisms.iter().map(|name| name.to_string()).collect();
    Ok((id, HandshakeResponse { error: error_code, mechanisms }))
}

/// Decodes the response to [`authenticate`] and its correlation id.
///
/// # Errors
/// `Malformed` if the bytes are not such a response.
pub fn decode_authenticate(frame: Bytes) -> Result<(i32, AuthenticateResponse), CodecError> {
    let (id, response) = decode::<SaslAuthenticateRequest>(frame, AUTHENTICATE_VERSION)?;
    let SaslAuthenticateResponse { error_code, error_message, auth_bytes, session_lifetime_ms, .. } = response;
    let message = error_message.map(|message| message.to_string()).unwrap_or_default();
    Ok((id, AuthenticateResponse { error: error_code, message, token: auth_bytes, lifetime_ms: session_lifetime_ms }))
}

fn encode<R: Request>(request: &R, version: i16, correlation_id: i32, client_id: &str) -> Result<Bytes, CodecError> {
    let header_version = request_header_version(R::KEY, version).unwrap_or_default();
    frame_request(request, version, header_version, correlation_id, StrBytes::from_string(client_id.to_owned()))
}

fn decode<R: Request>(mut frame: Bytes, version: i16) -> Result<(i32, R::Response), CodecError> {
    let mut reader = Reader::new(&frame);
    let malformed = |error: WireError| CodecError::Malformed(error.to_string());
    let correlation_id = reader.i32().map_err(malformed)?;
    if response_header_version(R::KEY, version) >= 1 {
        reader.skip_tagged_fields().map_err(malformed)?;
    }
    let body = frame.split_off(reader.position());
    Ok((correlation_id, decode_response::<R>(body, version)?))
}

#[doc(hidden)]
pub use crate::compat::in_sasl::*;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{RequestHeader, encode_response};

    #[test]
    fn encodes_requests_and_decodes_responses() {
        let frame = authenticate(vec![1, 2], 7, "broker-1").unwrap();
        let (header, _) = RequestHeader::parse(&frame[4..]).unwrap();
        assert_eq!((header.api_key, header.api_version, header.correlation_id), (36, 2, 7));
        assert_eq!(header.client_id.as_deref(), Some("broker-1"));
        let response = SaslAuthenticateResponse::default().with_auth_bytes(Bytes::from_static(b"x"));
        let sent = encode_response(36, 2, 7, &response.with_session_lifetime_ms(5)).unwrap().to_vec();
        let expected = AuthenticateResponse { error: 0, message: String::new(), token: "x".into(), lifetime_ms: 5 };
        assert_eq!(decode_authenticate(Bytes::from(sent).slice(4..)).unwrap(), (7, expected));
        let response = SaslHandshakeResponse::default().with_error_code(33).with_mechanisms(vec!["PLAIN".into()]);
        let sent = encode_response(17, 1, 8, &response).unwrap().to_vec();
        let expected = HandshakeResponse { error: 33, mechanisms: vec!["PLAIN".to_owned()] };
        assert_eq!(decode_handshake(Bytes::from(sent).slice(4..)).unwrap(), (8, expected));
        assert!(decode_handshake(Bytes::from_static(&[0, 0, 0])).is_err());
    }
}
