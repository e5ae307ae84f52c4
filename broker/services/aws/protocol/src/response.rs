//! What a handler returns.

use bytes::Bytes;
use futures::{Stream, StreamExt};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode};
use http_body::Frame;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use millrace_aws_model::Empty;
use serde::Serialize;

use crate::encoding::Encoding;
use crate::error::Error;

pub type Response = http::Response<UnsyncBoxBody<Bytes, Error>>;

#[derive(Serialize)]
pub(crate) struct ErrorBody<'a, T> {
    #[serde(rename = "__type")]
    pub code: &'a str,
    pub message: &'a str,
    #[serde(flatten)]
    pub members: T,
}

/// A response that is polled only as fast as the client reads. An error aborts it, so that the client cannot take it
/// for complete.
pub fn streaming_response(
    content_type: &'static str,
    body: impl Stream<Item = Result<Bytes, Error>> + Send + 'static,
) -> Response {
    response(content_type, StreamBody::new(body.map(|bytes| bytes.map(Frame::data))))
}

pub(crate) fn full(bytes: Bytes) -> impl http_body::Body<Data = Bytes, Error = Error> {
    Full::new(bytes).map_err(|never| match never {})
}

pub(crate) fn response(
    content_type: &'static str,
    body: impl http_body::Body<Data = Bytes, Error = Error> + Send + 'static,
) -> Response {
    let mut response = http::Response::new(body.boxed_unsync());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

pub(crate) fn error_body(error: &Error, encoding: Encoding) -> Vec<u8> {
    encoding.encode(&ErrorBody { code: error.code, message: &error.message, members: Empty {} }).unwrap_or_default()
}

pub(crate) fn error_response(error: &Error, encoding: Encoding) -> Response {
    with_error(response(encoding.content_type(), full(error_body(error, encoding).into())), error)
}

pub(crate) fn with_error(mut response: Response, error: &Error) -> Response {
    *response.status_mut() = status_code(error.status);
    response.headers_mut().insert("x-amzn-errortype", HeaderValue::from_static(error.code));
    response
}

pub(crate) fn status_code(status: u16) -> StatusCode {
    StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}
