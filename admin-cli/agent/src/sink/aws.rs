//! Calls PutRecords and PutRecordBatch.

use base64::Engine;
use millrace_aws_client::{Client, Error as AwsError, Request};
use millrace_aws_model::firehose::{PutRecordBatchInput, PutRecordBatchOutput};
use millrace_aws_model::kinesis::{PutRecordsInput, PutRecordsOutput};
use millrace_aws_model::{BASE64, Operation};
use millrace_client::CallError;
use millrace_http_client as http;

use crate::batch::Unsent;
use crate::config::Endpoint;
use crate::error::Error;

const MAX_RESPONSE_BYTES: usize = 2 << 20;
const TLS_HINT: &str = "for a listener without TLS write http://, and for a private CA set ssl.truststore.location";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Service {
    Kinesis,
    Firehose,
}

pub struct AwsSink {
    service: Service,
    /// The request body up to its first record.
    body_start: String,
    client: Client,
}

/// Why the service refused one record.
struct RecordFailure {
    code: String,
    message: String,
}

impl RecordFailure {
    fn new(code: Option<String>, message: Option<String>) -> Option<RecordFailure> {
        Some(RecordFailure { code: code?, message: message.unwrap_or_default() })
    }
}

impl AwsSink {
    pub fn new(service: Service, name: &str, endpoint: &Endpoint) -> Result<AwsSink, Error> {
        let (setting, name_field) = match service {
            Service::Kinesis => ("kinesis.endpoint", "StreamName"),
            Service::Firehose => ("firehose.endpoint", "DeliveryStreamName"),
        };
        let invalid = |why: String| Error::Config(format!("{setting}: {why}"));

        let http = http_client(&endpoint.url, endpoint.truststore.clone())
            .map_err(invalid)?
            .user_agent(concat!("millrace-agent/", env!("CARGO_PKG_VERSION")))
            .connect_timeout(endpoint.connect_timeout)
            .timeout(endpoint.connect_timeout + endpoint.socket_timeout)
            .build()
            .map_err(|error| invalid(error.to_string()))?;
        let client = Client::new(http, endpoint.url.clone(), Some(endpoint.credentials.clone()));

        Ok(AwsSink {
            service,
            body_start: format!(r#"{{"{name_field}":{},"Records":["#, serde_json::Value::from(name)),
            client: client.with_max_response_bytes(MAX_RESPONSE_BYTES),
        })
    }

    /// Sends one request, and removes the records that were acknowledged.
    pub async fn put(&self, records: &mut Vec<Unsent>, key: impl Fn(&[u8]) -> Option<String>) -> Result<(), CallError> {
        let failures = self.call(self.body(records, key)).await.map_err(|error| self.classify(&error))?;
        if failures.len() != records.len() {
            return Err(CallError::Indeterminate(self.unexpected_response()));
        }

        let mut failed = failures.iter().map(Option::is_some);
        records.retain(|_| failed.next() == Some(true));
        match failures.into_iter().flatten().next() {
            // A record that timed out in the service may still be stored.
            Some(RecordFailure { code, message }) => Err(CallError::Indeterminate(format!("{code}: {message}"))),
            None => Ok(()),
        }
    }

    /// Base64 and the keys need no escaping, so the body is written directly.
    fn body(&self, records: &[Unsent], key: impl Fn(&[u8]) -> Option<String>) -> Vec<u8> {
        let size = self.body_start.len() + records.iter().map(|record| record.data.len() / 3 * 4 + 80).sum::<usize>();
        let mut body = String::with_capacity(size);
        body += &self.body_start;
        for (index, record) in records.iter().map(|record| &record.data).enumerate() {
            body += if index == 0 { r#"{"Data":""# } else { r#",{"Data":""# };
            BASE64.encode_string(record, &mut body);
            if self.service == Service::Kinesis {
                body += r#"","PartitionKey":""#;
                body += &key(record).unwrap_or_else(|| rand::random::<u64>().to_string());
            }
            body += r#""}"#;
        }

        body += "]}";
        body.into_bytes()
    }

    /// Returns an entry for each record.
    async fn call(&self, body: Vec<u8>) -> Result<Vec<Option<RecordFailure>>, AwsError> {
        match self.service {
            Service::Kinesis => {
                let output: PutRecordsOutput = self.send::<PutRecordsInput>(body).await?;
                let entries = output.records.into_iter();
                Ok(entries.map(|entry| RecordFailure::new(entry.error_code, entry.error_message)).collect())
            }
            Service::Firehose => {
                let output: PutRecordBatchOutput = self.send::<PutRecordBatchInput>(body).await?;
                let entries = output.request_responses.into_iter();
                Ok(entries.map(|entry| RecordFailure::new(entry.error_code, entry.error_message)).collect())
            }
        }
    }

    async fn send<O: Operation>(&self, body: Vec<u8>) -> Result<O::Output, AwsError> {
        self.client.output(Request::with_body(O::SIGNING_NAME, O::ROUTE, body.into())).await
    }

    fn classify(&self, error: &AwsError) -> CallError {
        let why = self.describe(error);
        match error {
            AwsError::InvalidUrl | AwsError::InvalidCredentials => CallError::Denied(why),
            AwsError::Refused(_) | AwsError::Status(_) if error.is_denial() => CallError::Denied(why),
            AwsError::NoResponse(cause) if cause.is_connect() => CallError::Unavailable(why),
            AwsError::NoResponse(_)
            | AwsError::Disconnected(_)
            | AwsError::TooLarge(_)
            | AwsError::Unexpected(_)
            | AwsError::Status(_)
            | AwsError::Refused(_) => CallError::Indeterminate(why),
        }
    }

    fn describe(&self, error: &AwsError) -> String {
        let url = self.client.url();
        match error {
            AwsError::Refused(_) | AwsError::InvalidCredentials => error.to_string(),
            AwsError::Status(status) => format!("{url} returned {status}"),
            AwsError::TooLarge(limit) => format!("{url} sent a response of over {limit} bytes"),
            AwsError::Unexpected(_) => self.unexpected_response(),
            AwsError::NoResponse(cause) if cause.is_connect() && url.scheme() == "https" => {
                format!("{url}: {error}; {TLS_HINT}")
            }
            AwsError::NoResponse(_) | AwsError::Disconnected(_) | AwsError::InvalidUrl => format!("{url}: {error}"),
        }
    }

    fn unexpected_response(&self) -> String {
        let operation = match self.service {
            Service::Kinesis => "Kinesis_20131202.PutRecords",
            Service::Firehose => "Firehose_20150804.PutRecordBatch",
        };
        format!("{} did not answer as {operation} does", self.client.url())
    }
}

pub fn http_client(url: &reqwest::Url, truststore: Option<String>) -> Result<reqwest::ClientBuilder, String> {
    http::tls_for(url, truststore.as_deref()).map(http::direct).map_err(|error| error.to_string())
}
