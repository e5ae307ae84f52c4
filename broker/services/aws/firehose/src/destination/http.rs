//! The HTTP endpoint destination, protocol version 1.0.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use millrace_aws_model::firehose::{ContentEncoding, HttpEndpointDestinationConfiguration};
use millrace_delivery::failure::{Failure, blocking};
use millrace_delivery::outbound::{Outbound, Request, Trust, headers};
use millrace_delivery::settings::parse_url;
use reqwest::header::HeaderMap;
use reqwest::{StatusCode, Url};
use serde::{Deserialize, Serialize};

use crate::config_error::ConfigError;
use crate::format::compression::Compression;
use crate::payload;
use crate::record::{Record, derived_uuid, now_ms};

const TIMEOUT: Duration = Duration::from_secs(180);
const MAX_RESPONSE_BYTES: usize = 1024 * 1024;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct AttributesHeader<'a> {
    common_attributes: BTreeMap<&'a String, &'a String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Acknowledgment {
    request_id: String,
}

pub struct Http {
    pub url: Url,
    headers: HeaderMap,
    compression: Compression,
}

impl Http {
    pub fn new(members: &HttpEndpointDestinationConfiguration) -> Result<Http, ConfigError> {
        let endpoint = &members.endpoint_configuration;
        let request = &members.request_configuration;
        let compression = match request.content_encoding {
            ContentEncoding::None => Compression::None,
            ContentEncoding::Gzip => Compression::Gzip,
        };

        let attributes = request.common_attributes.iter().map(|it| (&it.attribute_name, &it.attribute_value));
        let attributes = ascii(&payload::encode(&AttributesHeader { common_attributes: attributes.collect() }));
        let mut pairs = vec![
            ("content-type", "application/json"),
            ("x-amz-firehose-protocol-version", "1.0"),
            ("x-amz-firehose-common-attributes", &attributes),
        ];
        pairs.extend(compression.content_encoding().map(|name| ("content-encoding", name)));
        pairs.extend(endpoint.access_key.as_ref().map(|key| ("x-amz-firehose-access-key", key.expose())));
        Ok(Http { url: parse_url("Url", &endpoint.url)?, headers: headers(&pairs)?, compression })
    }

    pub async fn send(&self, outbound: &Outbound, arn: &str, id: &str, records: &[Record]) -> Result<(), Failure> {
        // The same on a retry, also by another broker, so that the endpoint can discard duplicates.
        let ends: Vec<_> = records.first().into_iter().chain(records.last()).map(|it| it.origin.id()).collect();
        let request_id = derived_uuid(&[id, &ends.join(" ")]).to_string();
        let identity = [("x-amz-firehose-request-id", request_id.as_str()), ("x-amz-firehose-source-arn", arn)];
        let mut headers = headers(&identity).map_err(Failure::internal)?;
        headers.extend(self.headers.clone());

        let compression = self.compression;
        let records = records.to_vec();
        let body_id = request_id.clone();
        let body = blocking(move || compression.compress(body(&body_id, &records), "")).await?;

        let post = Request {
            service: "HttpEndpoint",
            url: self.url.clone(),
            trust: Trust::User,
            headers,
            body: body.map_err(Failure::internal)?.into(),
            timeout: TIMEOUT,
            max_response_bytes: MAX_RESPONSE_BYTES,
        };

        let response = outbound.post(post).await?;
        let returned = format!("the endpoint returned {}", response.summary());
        match response.status {
            StatusCode::OK if response.json::<Acknowledgment>().request_id == request_id => Ok(()),
            StatusCode::OK => Err(Failure::new(
                "HttpEndpoint.InvalidResponseFromDestination",
                format!("the response must be JSON with the request's requestId; {returned}"),
            )),
            StatusCode::PAYLOAD_TOO_LARGE => {
                Err(Failure::permanent("HttpEndpoint.RequestEntityTooLarge", format!("lower SizeInMBs; {returned}")))
            }
            _ => Err(Failure::new("HttpEndpoint.DestinationException", returned)),
        }
    }
}

fn body(request_id: &str, records: &[Record]) -> Vec<u8> {
    let mut body = format!(r#"{{"requestId":"{request_id}","timestamp":{},"records":["#, now_ms());
    body.reserve(records.iter().map(|record| record.data.len() / 3 * 4 + 16).sum::<usize>() + 2);
    for (index, record) in records.iter().enumerate() {
        body.push_str(if index == 0 { r#"{"data":""# } else { r#",{"data":""# });
        STANDARD.encode_string(&record.data, &mut body);
        body.push_str(r#""}"#);
    }
    (body + "]}").into_bytes()
}

/// Escapes what is not printable ASCII in JSON text, because servers decode headers in different ways.
fn ascii(json: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(byte @ ..0x7F) => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    json.encode_utf16().map(escape).collect()
}
