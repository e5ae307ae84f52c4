//! The canonical request, the string to sign and the signature.

use std::fmt::Write;
use std::time::Duration;

use http::{HeaderMap, Method, Uri};
use jiff::civil::DateTime;
use millrace_metadata::rfc3339::EPOCH;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use ring::digest::{SHA256, digest};
use ring::hmac;

use crate::iam::Signer;
use crate::secret::Secret;

pub const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// The last part of a credential scope.
pub const TERMINATOR: &str = "aws4_request";
/// Length of the `YYYYMMDD` part of a timestamp.
pub const DAY_LEN: usize = 8;

const TIMESTAMP: &str = "%Y%m%dT%H%M%SZ";
/// Everything but RFC 3986's "unreserved" characters.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// An AWS access key, and the region to sign for.
#[derive(Debug, Clone)]
pub struct AwsCredentials {
    pub key_id: String,
    pub secret: Secret,
    pub session_token: Option<Secret>,
    pub region: String,
}

/// The signed parts of an HTTP request.
#[derive(Debug, Clone, Copy)]
pub struct Request<'a> {
    pub method: &'a Method,
    pub uri: &'a Uri,
    pub headers: &'a HeaderMap,
    /// The body's [`hash`].
    pub payload_hash: &'a str,
}

impl Request<'_> {
    pub(super) fn canonical(&self, signed_headers: &str) -> String {
        // The path is already encoded, and every service but S3 encodes it again.
        let path: Vec<String> = self.uri.path().split('/').map(encode).collect();
        let recode = |text: &str| encode(Vec::from_iter(percent_decode_str(text)));
        let pairs = self.uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
        let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        let mut query: Vec<(String, String)> = pairs.map(|(name, value)| (recode(name), recode(value))).collect();
        query.sort_unstable();

        let query: Vec<String> = query.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let headers: String = signed_headers.split(';').map(|name| format!("{name}:{}\n", self.header(name))).collect();
        let path = path.join("/");
        let query = query.join("&");
        format!("{}\n{path}\n{query}\n{headers}\n{signed_headers}\n{}", self.method, self.payload_hash)
    }

    fn header(&self, name: &str) -> String {
        if !self.headers.contains_key(name) {
            return match name {
                // HTTP/2 has `:authority` in place of `Host`.
                "host" | ":authority" => self.uri.authority().map(ToString::to_string).unwrap_or_default(),
                // AWS's C video producer signs these, and HTTP/2 and proxies then remove them.
                "connection" => "keep-alive".to_owned(),
                "transfer-encoding" => "chunked".to_owned(),
                _ => String::new(),
            };
        }

        let values = self.headers.get_all(name).iter().map(|value| String::from_utf8_lossy(value.as_bytes()));
        let values = values.map(|value| value.split_ascii_whitespace().collect::<Vec<_>>().join(" "));
        Vec::from_iter(values).join(",")
    }
}

pub fn encode(text: impl AsRef<[u8]>) -> String {
    percent_encode(text.as_ref(), ENCODED).to_string()
}

/// SHA-256, in hexadecimal.
pub fn hash(bytes: &[u8]) -> String {
    hex(digest(&SHA256, bytes).as_ref())
}

pub fn string_to_sign(timestamp: &str, scope: &[&str], canonical_request: &str) -> String {
    format!("{ALGORITHM}\n{timestamp}\n{}\n{}", scope.join("/"), hash(canonical_request.as_bytes()))
}

pub fn signature(signer: &Signer, scope: &[&str], string_to_sign: &str) -> String {
    hex(hmac::sign(&signer.derive(scope), string_to_sign.as_bytes()).as_ref())
}

fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(2 * bytes.len());
    for byte in bytes.iter() {
        _ = write!(text, "{byte:02x}");
    }
    text
}

/// Returns the time since the Unix epoch.
pub fn parse_timestamp(text: &str) -> Option<Duration> {
    let text = text.strip_prefix('+').unwrap_or(text);
    let at = DateTime::strptime(TIMESTAMP, text).ok()?;
    let since_epoch = Duration::try_from(at.duration_since(EPOCH)).ok()?;
    // `strptime` also accepts spaces, short fields and leap seconds.
    (format_timestamp(since_epoch) == text).then_some(since_epoch)
}

pub fn format_timestamp(since_epoch: Duration) -> String {
    EPOCH.saturating_add(since_epoch).strftime(TIMESTAMP).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_timestamps_strictly() {
        for (text, seconds) in [
            ("19700101T000001Z", Some(1)),
            ("+19700101T000001Z", Some(1)),
            ("99991231T235959Z", Some(253_402_300_799)),
            ("19691231T235959Z", None),
            ("19701231T235960Z", None),
            ("19700101T00001Z", None),
            ("19700101T 000001Z", None),
            ("19700101t000001z", None),
        ] {
            assert_eq!(parse_timestamp(text), seconds.map(Duration::from_secs), "{text}");
        }
    }
}
