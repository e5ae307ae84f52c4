//! PutObject and HeadObject. `object_store` cannot express keys with empty folder names or control characters.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use percent_encoding::{AsciiSet, utf8_percent_encode};
use reqwest::header::{ETAG, HeaderMap};
use reqwest::{Method, StatusCode, Url};

use super::local::escape;
use crate::failure::{Failure, blocking};
use crate::format::layout::Object;
use crate::outbound::{Outbound, RESERVED, Request, Response, Trust, headers};
use crate::settings::join;

/// For up to 128 MiB.
const TIMEOUT: Duration = Duration::from_secs(300);
const MAX_RESPONSE_BYTES: usize = 64 * 1024;
const RESERVED_IN_KEY: &AsciiSet = &RESERVED.remove(b'/');
/// The ends of the error codes of servers that store objects as files.
const REFUSED_KEY: [&str; 3] = ["InvalidObjectName</Code>", "KeyTooLongError</Code>", "InvalidURI</Code>"];

pub struct Server {
    pub outbound: Arc<Outbound>,
    pub endpoint: Url,
}

impl Server {
    pub async fn put(&self, bucket: &str, object: Object) -> Result<(), Failure> {
        let Object { key, body, content_encoding } = object;
        let summed = body.clone();
        // A bucket with Object Lock requires a checksum.
        let checksum = blocking(move || crc32(&summed)).await?;

        let mut pairs = vec![
            ("content-type", "application/octet-stream"),
            ("x-amz-sdk-checksum-algorithm", "CRC32"),
            ("x-amz-checksum-crc32", &checksum),
        ];
        pairs.extend(content_encoding.map(|encoding| ("content-encoding", encoding)));
        let headers = headers(&pairs).map_err(Failure::internal)?;

        let mut response = self.send(Method::PUT, bucket, &key, headers.clone(), body.clone()).await?;
        if refuses_key(&response) && escape(&key) != key {
            // One record's partition key must not stop the delivery.
            tracing::warn!(bucket, ?key, "the S3 server refuses a key; storing the object under an escaped one");
            response = self.send(Method::PUT, bucket, &escape(&key), headers, body).await?;
        }
        if is_object(&response) { Ok(()) } else { Err(failure(bucket, &response)) }
    }

    pub async fn contains(&self, bucket: &str, key: &str) -> Result<bool, Failure> {
        let response = self.send(Method::HEAD, bucket, key, HeaderMap::new(), Bytes::new()).await?;
        match response.status {
            _ if is_object(&response) => Ok(true),
            // A bucket in another region, or with an invalid name, cannot have accepted the object.
            StatusCode::NOT_FOUND | StatusCode::FORBIDDEN | StatusCode::BAD_REQUEST => Ok(false),
            status if status.is_redirection() => Ok(false),
            _ => Err(failure(bucket, &response)),
        }
    }

    async fn send(
        &self,
        method: Method,
        bucket: &str,
        key: &str,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<Response, Failure> {
        let path = format!("/{}/{}", utf8_percent_encode(bucket, RESERVED), utf8_percent_encode(key, RESERVED_IN_KEY));
        let request = Request {
            service: "S3",
            url: join(&self.endpoint, &path),
            trust: Trust::Operator("s3"),
            headers,
            body,
            timeout: TIMEOUT,
            max_response_bytes: MAX_RESPONSE_BYTES,
        };

        let response = self.outbound.send(method, request).await;
        response.map_err(|failure| Failure::new("S3.InternalError", format!("bucket {bucket}: {}", failure.message)))
    }
}

fn crc32(body: &[u8]) -> String {
    let mut crc = flate2::Crc::new();
    crc.update(body);
    STANDARD.encode(crc.sum().to_be_bytes())
}

/// Without an ETag, the server is not S3.
fn is_object(response: &Response) -> bool {
    response.status.is_success() && response.headers.contains_key(ETAG)
}

fn refuses_key(response: &Response) -> bool {
    let body = String::from_utf8_lossy(&response.body);
    response.status == StatusCode::BAD_REQUEST && REFUSED_KEY.iter().any(|code| body.contains(code))
}

fn failure(bucket: &str, response: &Response) -> Failure {
    let code = match response.status {
        StatusCode::NOT_FOUND => "S3.NoSuchBucket",
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => "S3.AccessDenied",
        _ => "S3.InternalError",
    };

    // After its message, S3's response can repeat the session token.
    let summary = response.summary();
    let returned = summary.split("</Message>").next().unwrap_or_default();
    let missing = if response.status.is_success() { "no ETag with " } else { "" };
    Failure::new(code, format!("bucket {bucket}: the server returned {missing}{returned}"))
}
