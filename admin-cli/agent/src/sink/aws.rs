//! Calls PutRecords and PutRecordBatch.

use std::error::Error as _;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method, Uri};
use millrace_security::sigv4;
use millrace_security::tls::{TlsSettings, client_config};
use reqwest::redirect::Policy;
use serde::Deserialize;

use crate::batch::Unsent;
use crate::config::Endpoint;
use crate::error::Error;

const MAX_RESPONSE_BYTES: usize = 2 << 20;

pub struct Service {
    signing_name: &'static str,
    target: &'static str,
    name_field: &'static str,
    has_keys: bool,
}

pub const KINESIS: Service = Service {
    signing_name: "kinesis",
    target: "Kinesis_20131202.PutRecords",
    name_field: "StreamName",
    has_keys: true,
};
pub const FIREHOSE: Service = Service {
    signing_name: "firehose",
    target: "Firehose_20150804.PutRecordBatch",
    name_field: "DeliveryStreamName",
    has_keys: false,
};

#[derive(Deserialize)]
struct Response {
    #[serde(rename = "Records", alias = "RequestResponses")]
    entries: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    error_code: Option<String>,
    error_message: Option<String>,
}

#[derive(Deserialize)]
struct ErrorResponse {
    #[serde(rename = "__type")]
    code: String,
    #[serde(alias = "Message", default)]
    message: String,
}

pub struct AwsSink {
    service: &'static Service,
    /// The request body up to its first record.
    body_start: String,
    endpoint: Endpoint,
    uri: Uri,
    http: reqwest::Client,
}

impl AwsSink {
    pub fn new(service: &'static Service, name: &str, endpoint: &Endpoint) -> Result<AwsSink, Error> {
        let invalid = |why: String| Error::Config(format!("{}.endpoint: {why}", service.signing_name));
        let http = http_client(&endpoint.url, endpoint.truststore.clone())
            .map_err(invalid)?
            .user_agent(concat!("millrace-agent/", env!("CARGO_PKG_VERSION")))
            .connect_timeout(endpoint.connect_timeout)
            .timeout(endpoint.connect_timeout + endpoint.socket_timeout);

        Ok(AwsSink {
            service,
            body_start: format!(r#"{{"{}":{},"Records":["#, service.name_field, serde_json::Value::from(name)),
            endpoint: endpoint.clone(),
            uri: endpoint.url.as_str().parse::<Uri>().map_err(|error| invalid(error.to_string()))?,
            http: http.build().map_err(|error| invalid(error.to_string()))?,
        })
    }

    /// Sends one request, and removes the records that were acknowledged.
    pub async fn put(&self, records: &mut Vec<Unsent>, key: impl Fn(&[u8]) -> Option<String>) -> Result<(), String> {
        let body = self.call(self.body(records, key)).await?;
        let response = serde_json::from_slice::<Response>(&body).ok().filter(|it| it.entries.len() == records.len());
        let response =
            response.ok_or_else(|| format!("{} did not answer as {} does", self.uri, self.service.target))?;
        let mut entries = response.entries.iter();
        records.retain(|_| entries.next().is_some_and(|entry| entry.error_code.is_some()));
        match response.entries.into_iter().find_map(|entry| Some((entry.error_code?, entry.error_message))) {
            Some((code, message)) => Err(format!("{code}: {}", message.unwrap_or_default())),
            None => Ok(()),
        }
    }

    /// Base64 and the keys need no escaping, so the body is written directly.
    fn body(&self, records: &[Unsent], key: impl Fn(&[u8]) -> Option<String>) -> Vec<u8> {
        let size = self.body_start.len() + records.iter().map(|record| record.data.len() / 3 * 4 + 80).sum::<usize>();
        let mut body = Vec::with_capacity(size);
        body.extend(self.body_start.as_bytes());
        for (index, record) in records.iter().map(|record| &record.data).enumerate() {
            body.extend(if index == 0 { r#"{"Data":""# } else { r#",{"Data":""# }.as_bytes());
            let start = body.len();
            body.resize(start + record.len().div_ceil(3) * 4, 0);
            // The slice has exactly the encoded length.
            let _ = STANDARD.encode_slice(record, &mut body[start..]);
            if self.service.has_keys {
                body.extend(br#"","PartitionKey":""#);
                body.extend(key(record).unwrap_or_else(|| rand::random::<u64>().to_string()).as_bytes());
            }
            body.extend(br#""}"#);
        }

        body.extend(b"]}");
        body
    }

    async fn call(&self, body: Vec<u8>) -> Result<Vec<u8>, String> {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-amz-json-1.1"));
        headers.insert("x-amz-target", HeaderValue::from_static(self.service.target));

        let signer = (&self.endpoint.credentials, self.service.signing_name);
        let now = UNIX_EPOCH.elapsed();
        sigv4::sign(signer, (&Method::POST, &self.uri), &mut headers, &body, now.unwrap_or_default())
            .map_err(|_| "the access key, the session token or the region has a control character")?;

        let request = self.http.post(self.endpoint.url.clone()).headers(headers).body(body);
        let mut response = request.send().await.map_err(|error| self.describe(&error))?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(|error| self.describe(&error))? {
            if body.len() + chunk.len() > MAX_RESPONSE_BYTES {
                return Err(format!("{} sent a response of over {MAX_RESPONSE_BYTES} bytes", self.uri));
            }
            body.extend(chunk);
        }

        if response.status().is_success() {
            return Ok(body);
        }

        Err(match serde_json::from_slice::<ErrorResponse>(&body) {
            Ok(error) => format!("{}: {}", error.code, error.message),
            Err(_) => format!("{} returned {}", self.uri, response.status()),
        })
    }

    fn describe(&self, error: &reqwest::Error) -> String {
        let cause = std::iter::successors(error.source(), |error| (*error).source()).last();
        let hint = if error.is_connect() && self.endpoint.url.scheme() == "https" {
            "; for a listener without TLS write http://, and for a private CA set ssl.truststore.location"
        } else {
            ""
        };
        format!("{}: {}{hint}", self.uri, cause.map_or_else(|| error.to_string(), ToString::to_string))
    }
}

/// A client that connects only to `url`: it uses no proxy and follows no redirect. `truststore` replaces the system's CAs.
pub fn http_client(url: &reqwest::Url, truststore: Option<String>) -> Result<reqwest::ClientBuilder, String> {
    Ok(reqwest::Client::builder().tls_backend_preconfigured(tls(url, truststore)?).no_proxy().redirect(Policy::none()))
}

fn tls(url: &reqwest::Url, truststore: Option<String>) -> Result<rustls::ClientConfig, String> {
    if url.scheme() != "https" {
        // `reqwest` needs a TLS configuration even for HTTP, and the host may have no CA certificates.
        #[expect(deprecated, reason = "no connection uses this provider")]
        let builder = rustls::ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
        let builder = builder.with_safe_default_protocol_versions().map_err(|error| error.to_string())?;
        return Ok(builder.with_root_certificates(rustls::RootCertStore::empty()).with_no_client_auth());
    }

    let settings = TlsSettings::read(&|key| match key {
        "ssl.truststore.location" => truststore.clone(),
        "ssl.endpoint.identification.algorithm" => Some("https".to_owned()),
        _ => None,
    });
    client_config(&settings).map(Arc::unwrap_or_clone).map_err(|error| error.to_string())
}
