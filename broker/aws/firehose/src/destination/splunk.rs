//! Splunk's HTTP Event Collector, with indexer acknowledgment.

use std::collections::BTreeMap;
use std::time::Duration;

use millrace_aws_model::firehose::SplunkDestinationConfiguration;
use millrace_tasks::Backoff;
use reqwest::header::HeaderMap;
use reqwest::{StatusCode, Url};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::config_error::ConfigError;
use crate::failure::Failure;
use crate::outbound::{Outbound, Post, Trust, headers};
use crate::payload;
use crate::record::{Record, concatenate, derived_uuid};
use crate::settings::{join, parse_url};

const COLLECTOR: &str = "/services/collector";
const TIMEOUT: Duration = Duration::from_secs(60);
const MAX_RESPONSE_BYTES: usize = 64 * 1024;
const FIRST_ACK_POLL: Duration = Duration::from_millis(100);
const MAX_ACK_POLL: Duration = Duration::from_secs(5);

#[derive(Serialize)]
struct AckRequest {
    acks: [u64; 1],
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct CollectorResponse {
    #[serde(deserialize_with = "payload::lenient")]
    code: Option<u64>,
    #[serde(deserialize_with = "payload::lenient")]
    ack_id: Option<u64>,
    #[serde(deserialize_with = "payload::lenient")]
    acks: BTreeMap<String, bool>,
}

pub struct Splunk {
    /// Without the collector's path.
    pub url: Url,
    /// `raw` or `event`.
    endpoint: String,
    headers: HeaderMap,
    ack_timeout: Duration,
}

impl Splunk {
    pub fn new(members: &SplunkDestinationConfiguration) -> Result<Splunk, ConfigError> {
        let mut url = parse_url("HECEndpoint", &members.hec_endpoint)?;
        let base = url.path().split(COLLECTOR).next().unwrap_or_default().to_owned();
        url.set_path(&base);
        let token = members.hec_token.as_ref().ok_or("HECToken is required")?.expose();
        Ok(Splunk {
            url,
            endpoint: members.hec_endpoint_type.as_str().to_lowercase(),
            headers: headers(&[("authorization", &format!("Splunk {token}"))])?,
            ack_timeout: Duration::from_secs(members.hec_acknowledgment_timeout_in_seconds),
        })
    }

    pub async fn send(&self, outbound: &Outbound, stream_id: &str, records: &[Record]) -> Result<(), Failure> {
        let body = concatenate(records);
        if body.is_empty() {
            return Ok(());
        }

        let channel = derived_uuid(&[stream_id]).to_string();
        let accepted = self.post(outbound, &channel, &self.endpoint, body).await?;
        let Some(ack) = accepted.ack_id else {
            // The token has acknowledgments turned off.
            let invalid = || Failure::new("Splunk.InvalidResponse", "the response is not that of a collector");
            return if accepted.code == Some(0) { Ok(()) } else { Err(invalid()) };
        };

        let deadline = Instant::now() + self.ack_timeout;
        let mut pause = Backoff::new(FIRST_ACK_POLL, MAX_ACK_POLL);
        while Instant::now() < deadline {
            sleep(pause.next_delay()).await;
            let status =
                self.post(outbound, &channel, "ack", payload::encode(&AckRequest { acks: [ack] }).into()).await?;
            if status.acks.get(&ack.to_string()) == Some(&true) {
                return Ok(());
            }
        }

        let message = format!("Splunk did not acknowledge within {:?}; it may have indexed the data", self.ack_timeout);
        Err(Failure::new("Splunk.AckTimeout", message))
    }

    async fn post(
        &self,
        outbound: &Outbound,
        channel: &str,
        endpoint: &str,
        body: Vec<u8>,
    ) -> Result<CollectorResponse, Failure> {
        let mut headers = headers(&[("x-splunk-request-channel", channel)]).map_err(Failure::internal)?;
        headers.extend(self.headers.clone());
        let post = Post {
            service: "Splunk",
            url: join(&self.url, &format!("{COLLECTOR}/{endpoint}")),
            trust: Trust::User,
            headers,
            body: body.into(),
            timeout: TIMEOUT,
            max_response_bytes: MAX_RESPONSE_BYTES,
        };

        let response = outbound.post(post).await?;
        let json: CollectorResponse = response.json();
        let returned = format!("the collector returned {}", response.summary());
        match (response.status, json.code) {
            (StatusCode::OK, _) => Ok(json),
            (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, _) => Err(Failure::new("Splunk.InvalidToken", returned)),
            // No data, invalid data format, and a missing or blank event.
            (StatusCode::BAD_REQUEST, Some(5 | 6 | 12 | 13)) => {
                Err(Failure::permanent("Splunk.InvalidDataFormat", returned))
            }
            _ => Err(Failure::new("Splunk.ServerError", returned)),
        }
    }
}
