//! The request that a client signs: a GET that is never sent (`AWS4SignedPayloadGenerator.java`).

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use percent_encoding::percent_decode_str;
use serde_json::{Map, Value};

use super::VERSION;
use crate::sigv4::{self, ALGORITHM, DAY_LEN, TERMINATOR, encode, format_timestamp, hash, parse_timestamp};

const ACTION: &str = "kafka-cluster:Connect";
const SERVICE: &str = "kafka-cluster";
const USER_AGENT: &str = "millrace";
/// The only header that is signed.
const HEADER: &str = "host";

/// How far the client's clock may be ahead. A clock that is behind shortens the validity instead.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(5 * 60);
/// Caps the validity that the client requests. Amazon's library uses this value.
const MAX_VALIDITY: Duration = Duration::from_secs(15 * 60);

/// A parsed token.
pub struct Request {
    pub host: String,
    pub key_id: String,
    /// 64 hexadecimal digits if valid. Parsing does not check this.
    pub signature: String,
    date: String,
    region: String,
    /// Since the Unix epoch.
    pub signed_at: Duration,
    validity: Duration,
    /// The signed query parameters, in canonical order.
    query: Vec<(&'static str, String)>,
}

/// The fields of a token that are not consumed yet.
struct Fields(Map<String, Value>);

impl Fields {
    fn take(&mut self, name: &str) -> Result<String, &'static str> {
        match self.0.remove(name) {
            Some(Value::String(text)) => Ok(text),
            Some(_) => Err("a token field is not a string"),
            None => Err("a required token field is missing"),
        }
    }

    fn take_exact(&mut self, name: &str, value: &str) -> Result<String, &'static str> {
        let text = self.take(name)?;
        if text == value { Ok(text) } else { Err("a token field has an unexpected value") }
    }
}

impl Request {
    /// Parses a JSON token. Rejects missing and unknown fields.
    pub fn read(token: &[u8]) -> Result<Self, &'static str> {
        let mut fields = Fields(serde_json::from_slice(token).map_err(|_| "the token is not a JSON object")?);
        fields.take_exact("version", VERSION)?;
        Self::from_fields(fields)
    }

    /// Parses a Base64-encoded presigned URL, which carries the same fields in its query.
    pub fn read_url(token: &str) -> Result<Self, &'static str> {
        const NOT_A_REQUEST: &str = "the token is not a signed request";
        let url = URL_SAFE_NO_PAD.decode(token.trim_end_matches('=')).map_err(|_| NOT_A_REQUEST)?;
        let url = std::str::from_utf8(&url).map_err(|_| NOT_A_REQUEST)?;
        let (host, query) = url.strip_prefix("https://").and_then(|rest| rest.split_once('?')).ok_or(NOT_A_REQUEST)?;

        // Amazon's Java library writes no path.
        let host = host.strip_suffix('/').unwrap_or(host);
        let mut fields = Map::from_iter([("host".to_owned(), Value::from(host))]);
        for part in query.split('&') {
            let (name, value) = part.split_once('=').ok_or(NOT_A_REQUEST)?;
            let value = percent_decode_str(value).decode_utf8().map_err(|_| NOT_A_REQUEST)?;
            if fields.insert(name.to_ascii_lowercase(), Value::from(value)).is_some() {
                return Err("the token has a duplicate field");
            }
        }
        Self::from_fields(Fields(fields))
    }

    fn from_fields(mut fields: Fields) -> Result<Self, &'static str> {
        fields.take("user-agent")?;
        let host = fields.take("host")?;
        if host.is_empty() || !host.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err("the token has no valid host");
        }

        let action = fields.take_exact("action", ACTION)?;
        let algorithm = fields.take_exact("x-amz-algorithm", ALGORITHM)?;
        let credential = fields.take("x-amz-credential")?;
        let date = fields.take("x-amz-date")?;
        let expires = fields.take("x-amz-expires")?;
        let session = fields.0.contains_key("x-amz-security-token").then(|| fields.take("x-amz-security-token"));
        let headers = fields.take_exact("x-amz-signedheaders", HEADER)?;
        let signature = fields.take("x-amz-signature")?;
        if !fields.0.is_empty() {
            return Err("the token has an unknown field");
        }

        let parts: Vec<&str> = credential.split('/').collect();
        let [key_id, day, region, SERVICE, TERMINATOR] = parts[..] else {
            return Err("x-amz-credential is malformed");
        };

        let signed_at =
            parse_timestamp(&date).filter(|_| date.get(..DAY_LEN) == Some(day)).ok_or("x-amz-date is invalid")?;
        let seconds = Some(&expires).filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
        let seconds: u32 = seconds.and_then(|text| text.parse().ok()).ok_or("x-amz-expires is not a number")?;
        let key_id = key_id.to_owned();
        let region = region.to_owned();

        let mut query = vec![
            ("Action", action),
            ("X-Amz-Algorithm", algorithm),
            ("X-Amz-Credential", credential),
            ("X-Amz-Date", date.clone()),
            ("X-Amz-Expires", expires),
        ];

        // The session token of temporary credentials is signed, but not validated: the secret key authenticates.
        query.extend(session.transpose()?.map(|session| ("X-Amz-Security-Token", session)));
        query.push(("X-Amz-SignedHeaders", headers));

        let validity = Duration::from_secs(seconds.into()).min(MAX_VALIDITY);
        Ok(Self { host, key_id, signature, date, region, signed_at, validity, query })
    }

    /// A request that is valid from `now`, with an empty signature.
    pub fn unsigned(
        host: &str,
        key_id: &str,
        region: &str,
        session: Option<&str>,
        now: Duration,
    ) -> Result<Self, &'static str> {
        let date = format_timestamp(now);
        let credential =
            format!("{key_id}/{}/{region}/{SERVICE}/{TERMINATOR}", date.get(..DAY_LEN).unwrap_or_default());
        let expires = MAX_VALIDITY.as_secs().to_string();

        let fields = [
            ("user-agent", USER_AGENT),
            ("host", host),
            ("action", ACTION),
            ("x-amz-algorithm", ALGORITHM),
            ("x-amz-credential", &credential),
            ("x-amz-date", &date),
            ("x-amz-expires", &expires),
            ("x-amz-signedheaders", HEADER),
            ("x-amz-signature", ""),
        ];

        let fields = fields.into_iter().chain(session.map(|token| ("x-amz-security-token", token)));
        Self::from_fields(Fields(fields.map(|(name, value)| (name.to_owned(), value.into())).collect()))
    }

    fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        let signed = self.query.iter().map(|(name, value)| (*name, &**value));
        signed.chain([("X-Amz-Signature", &*self.signature), ("User-Agent", USER_AGENT)])
    }

    /// The form that [`Request::read`] parses.
    pub fn to_json(&self) -> String {
        let fields = self.fields().chain([("version", VERSION), ("host", &self.host)]);
        Value::Object(fields.map(|(name, value)| (name.to_ascii_lowercase(), value.into())).collect()).to_string()
    }

    /// The form that [`Request::read_url`] parses.
    pub fn to_url(&self) -> String {
        let query: Vec<_> = self.fields().map(|(name, value)| format!("{name}={}", encode(value))).collect();
        URL_SAFE_NO_PAD.encode(format!("https://{}/?{}", self.host, query.join("&")))
    }

    /// `now` is the time since the Unix epoch.
    pub fn is_valid(&self, now: Duration) -> bool {
        self.signed_at <= now + MAX_CLOCK_SKEW && now < self.signed_at + self.validity
    }

    /// The credential scope, from which the signing key is derived.
    pub fn scope(&self) -> [&str; 4] {
        [&self.date[..DAY_LEN], &self.region, SERVICE, TERMINATOR]
    }

    /// SigV4's "string to sign".
    pub fn string_to_sign(&self) -> String {
        let query: Vec<String> = self.query.iter().map(|(name, value)| format!("{name}={}", encode(value))).collect();
        let request = format!("GET\n/\n{}\n{HEADER}:{}\n\n{HEADER}\n{}", query.join("&"), self.host, hash(b""));
        sigv4::string_to_sign(&self.date, &self.scope(), &request)
    }
}
