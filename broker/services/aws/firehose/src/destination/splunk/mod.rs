//! Splunk's HTTP Event Collector, with indexer acknowledgment.

mod cookies;
mod events;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use millrace_aws_model::firehose::SplunkDestinationConfiguration;
use millrace_tasks::Backoff;
use reqwest::header::{COOKIE, HeaderMap};
use reqwest::{StatusCode, Url};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use self::cookies::Cookies;
#[cfg(fuzzing)]
pub use self::events::fuzz_events;
use self::events::{Events, Rejection};
use crate::config_error::ConfigError;
use crate::payload;
use crate::record::{Record, concatenate, derived_uuid};
use millrace_delivery::failure::{Failure, blocking};
use millrace_delivery::outbound::{Outbound, Request, Response, Trust, headers};
use millrace_delivery::settings::{join, parse_url};

const COLLECTOR: &str = "/services/collector";
const TIMEOUT: Duration = Duration::from_secs(60);
const MAX_RESPONSE_BYTES: usize = 64 * 1024;
const FIRST_ACK_POLL: Duration = Duration::from_millis(100);
const MAX_ACK_POLL: Duration = Duration::from_secs(5);
const INCORRECT_INDEX: u64 = 7;
/// No data, invalid data format, a missing or blank event, and invalid indexed fields.
const INVALID_DATA: [u64; 5] = [5, 6, 12, 13, 15];

#[derive(Serialize)]
struct AckRequest {
    acks: [u64; 1],
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct CollectorResponse {
    #[serde(deserialize_with = "payload::lenient")]
    code: Option<u64>,
    /// An id that cannot be polled makes the whole response invalid.
    ack_id: Option<u64>,
    #[serde(deserialize_with = "payload::lenient")]
    acks: BTreeMap<String, bool>,
    #[serde(rename = "invalid-event-number", deserialize_with = "payload::lenient")]
    invalid_event_number: Option<usize>,
}

pub struct Splunk {
    /// Without the collector's path.
    pub url: Url,
    /// `raw` or `event`.
    endpoint: String,
    headers: HeaderMap,
    cookies: Cookies,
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
            cookies: Cookies::default(),
            ack_timeout: Duration::from_secs(members.hec_acknowledgment_timeout_in_seconds),
        })
    }

    /// Returns the records that failed individually, by their index.
    pub async fn send(
        &self,
        outbound: &Outbound,
        stream_id: &str,
        records: &[Record],
    ) -> Result<Vec<(usize, Failure)>, Failure> {
        let channel = Channel { splunk: self, outbound, id: derived_uuid(&[stream_id]).to_string() };
        let body = Bytes::from(concatenate(records));
        if body.is_empty() {
            return Ok(Vec::new());
        }
        if self.endpoint == "raw" {
            return channel.submit(body).await?.map_or(Ok(Vec::new()), |rejection| Err(rejection.failure));
        }

        let records = records.to_vec();
        let mut events = blocking(move || Events::of(&records)).await?;
        while let Some(request) = events.next_request() {
            let is_first = request.start == 0;
            match channel.submit(body.slice(request)).await {
                Ok(None) => events.accepted(),
                Ok(Some(rejection)) => events.rejected(rejection),
                Err(failure) if is_first && failure.retriable => return Err(failure),
                Err(failure) => events.failed(&failure),
            }
        }
        Ok(events.into_failures())
    }
}

/// The requests of one delivery stream.
struct Channel<'a> {
    splunk: &'a Splunk,
    outbound: &'a Outbound,
    id: String,
}

impl Channel<'_> {
    /// Sends events, and waits for the acknowledgment of those that the collector accepts.
    async fn submit(&self, body: Bytes) -> Result<Option<Rejection>, Failure> {
        let response = self.post(&self.splunk.endpoint, body).await?;
        let json: CollectorResponse = response.json();
        let rejection = match (response.status, json.invalid_event_number) {
            (StatusCode::OK, _) if json.code == Some(0) || json.ack_id.is_some() => None,
            (StatusCode::BAD_REQUEST, Some(number)) => Some(Rejection {
                number,
                may_count_from_one: json.code == Some(INCORRECT_INDEX),
                failure: Failure::permanent("Splunk.InvalidDataFormat", returned(&response)),
            }),
            _ => return Err(failure(&response)),
        };

        // A token can have acknowledgments turned off.
        if let Some(ack) = json.ack_id.filter(|_| json.invalid_event_number != Some(0)) {
            self.wait_for(ack).await?;
        }
        Ok(rejection)
    }

    async fn wait_for(&self, ack: u64) -> Result<(), Failure> {
        let timeout = self.splunk.ack_timeout;
        let deadline = Instant::now() + timeout;
        let mut pause = Backoff::new(FIRST_ACK_POLL, MAX_ACK_POLL);

        while Instant::now() < deadline {
            sleep(pause.next_delay()).await;
            let response = self.post("ack", payload::encode(&AckRequest { acks: [ack] }).into()).await?;
            if response.status != StatusCode::OK {
                return Err(failure(&response));
            }
            if response.json::<CollectorResponse>().acks.get(&ack.to_string()) == Some(&true) {
                return Ok(());
            }
        }

        let message = format!("Splunk did not acknowledge within {timeout:?}; it may have indexed the data");
        Err(Failure::new("Splunk.AckTimeout", message))
    }

    async fn post(&self, endpoint: &str, body: Bytes) -> Result<Response, Failure> {
        let mut headers = headers(&[("x-splunk-request-channel", &self.id)]).map_err(Failure::internal)?;
        headers.extend(self.splunk.headers.clone());
        headers.extend(self.splunk.cookies.header().map(|cookies| (COOKIE, cookies)));

        let post = Request {
            service: "Splunk",
            url: join(&self.splunk.url, &format!("{COLLECTOR}/{endpoint}")),
            trust: Trust::User,
            headers,
            body,
            timeout: TIMEOUT,
            max_response_bytes: MAX_RESPONSE_BYTES,
        };
        self.outbound.post(post).await.inspect(|response| self.splunk.cookies.store(&response.headers))
    }
}

fn returned(response: &Response) -> String {
    format!("the collector returned {}", response.summary())
}

/// The failure of a whole request.
fn failure(response: &Response) -> Failure {
    let is_invalid_data = response.json::<CollectorResponse>().code.is_some_and(|code| INVALID_DATA.contains(&code));
    match response.status {
        StatusCode::OK => Failure::new("Splunk.InvalidResponse", "the response is not that of a collector"),
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Failure::new("Splunk.InvalidToken", returned(response)),
        StatusCode::BAD_REQUEST if is_invalid_data => {
            Failure::permanent("Splunk.InvalidDataFormat", returned(response))
        }
        _ => Failure::new("Splunk.ServerError", returned(response)),
    }
}
