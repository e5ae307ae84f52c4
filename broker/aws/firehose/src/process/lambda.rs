//! Transforms records with Lambda's Invoke API.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use millrace_aws_model::firehose::ProcessorParameterName as Name;
use millrace_tasks::Backoff;
use percent_encoding::utf8_percent_encode;
use reqwest::{StatusCode, Url};
use serde::Deserialize;
use serde_json::Value;

use super::lambda_event::{EventSource, event};
use super::parameters::Parameters;
use crate::failure::Failure;
use crate::outbound::{Outbound, RESERVED, Request, Trust, headers};
use crate::payload;
use crate::record::{ErrorDetails, Record};
use crate::settings::{Settings, join};

/// Lambda's limit for a request and for a response.
const MAX_PAYLOAD_BYTES: usize = 6 * 1024 * 1024;
/// With their metadata, this many records of 3 MiB in total fit in a request.
pub const MAX_RECORDS: usize = 2000;
const TIMEOUT: Duration = Duration::from_secs(300);
const FIRST_BACKOFF: Duration = Duration::from_millis(200);
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// No AWS account has this id, and emulators know their functions only by name.
const PLACEHOLDER_ACCOUNT: &str = "000000000000";

/// What the function made of a record.
pub enum Transformed {
    /// With the partition keys that the function returned.
    Ok(Record, BTreeMap<String, String>),
    Dropped,
    /// An error record.
    Failed(Record),
}

impl Transformed {
    /// `None` unless the record continues to the next processor.
    pub fn data(&self) -> Option<&[u8]> {
        match self {
            Transformed::Ok(record, _) => Some(&record.data),
            Transformed::Dropped | Transformed::Failed(_) => None,
        }
    }
}

#[derive(Deserialize)]
struct Output {
    records: Vec<OutputRecord>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct OutputRecord {
    record_id: String,
    result: Option<String>,
    data: Option<String>,
    kafka_record_value: Option<String>,
    #[serde(default, deserialize_with = "payload::lenient")]
    metadata: OutputMetadata,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct OutputMetadata {
    partition_keys: BTreeMap<String, Value>,
}

pub struct Lambda {
    arn: String,
    name: String,
    qualifier: Option<String>,
    retries: u32,
    /// Record data in one invocation.
    pub buffer_bytes: usize,
}

impl Lambda {
    pub(super) fn new(parameters: &Parameters<'_>) -> Result<Lambda, String> {
        let arn = parameters.required(Name::LambdaArn)?;
        let valid = |text: &str| {
            !text.starts_with('.')
                && !text.is_empty()
                && text.chars().all(|c| c.is_ascii_alphanumeric() || "-_$.".contains(c))
        };

        let (account, name, qualifier) = match arn.split(':').collect::<Vec<_>>()[..] {
            ["arn", _, "lambda", _, account, "function", name] if valid(name) => (account, name, None),
            ["arn", _, "lambda", _, account, "function", name, qualifier] if valid(name) && valid(qualifier) => {
                (account, name, Some(qualifier.to_owned()))
            }
            _ => return Err("LambdaArn must be arn:aws:lambda:<region>:<account>:function:<name>[:<version>]".into()),
        };

        // A name alone selects a function in the account and region of the broker's keys.
        let unqualified = qualifier.as_ref().map_or(arn, |qualifier| &arn[..arn.len() - qualifier.len() - 1]);
        let name = if ["", PLACEHOLDER_ACCOUNT].contains(&account) { name } else { unqualified };

        Ok(Lambda {
            arn: arn.to_owned(),
            name: utf8_percent_encode(name, RESERVED).to_string(),
            qualifier,
            retries: parameters.number(Name::NumberOfRetries, 0.0..=300.0, 3.0)? as u32,
            buffer_bytes: (parameters.number(Name::BufferSizeInMbs, 0.2..=3.0, 1.0)? * 1024.0 * 1024.0) as usize,
        })
    }

    pub fn url(&self, settings: &Settings) -> Result<Url, String> {
        let endpoint = settings.lambda_endpoint.as_ref();
        let endpoint = endpoint.ok_or("a Lambda processor requires the broker setting aws.lambda.endpoint")?;
        let mut url = join(endpoint, &format!("/2015-03-31/functions/{}/invocations", self.name));
        if let Some(qualifier) = &self.qualifier {
            url.query_pairs_mut().append_pair("Qualifier", qualifier);
        }
        Ok(url)
    }

    /// One result for each record, and the failure of the whole invocation if it failed on every attempt.
    pub async fn transform(
        &self,
        outbound: &Outbound,
        source: &dyn EventSource,
        records: &[Record],
    ) -> (Vec<Transformed>, Option<Failure>) {
        let mut attempts = 1;
        let mut backoff = Backoff::new(FIRST_BACKOFF, MAX_BACKOFF);
        let output = loop {
            match self.invoke(outbound, source, records).await {
                Err(failure) if failure.retriable && attempts <= self.retries => {
                    tokio::time::sleep(backoff.next_delay()).await
                }
                output => break output,
            }
            attempts += 1;
        };

        let mut by_id: HashMap<&str, Vec<&OutputRecord>> = HashMap::new();
        for returned in output.iter().flat_map(|output| &output.records) {
            by_id.entry(&returned.record_id).or_default().push(returned);
        }

        let result = |record: &Record| {
            let returned = by_id.get(record.origin.id().as_str()).map_or(&[][..], Vec::as_slice);
            output.as_ref().map_err(Failure::clone).and_then(|_| interpret(record, returned)).unwrap_or_else(
                |failure| {
                    let details = ErrorDetails::Lambda { lambda_arn: &self.arn };
                    Transformed::Failed(record.clone().into_error(&failure, attempts, Some(details)))
                },
            )
        };

        (records.iter().map(result).collect(), output.as_ref().err().cloned())
    }

    async fn invoke(
        &self,
        outbound: &Outbound,
        source: &dyn EventSource,
        records: &[Record],
    ) -> Result<Output, Failure> {
        let body = event(source, records);
        if body.len() > MAX_PAYLOAD_BYTES {
            let message = format!("the request has {} bytes, and Lambda accepts {MAX_PAYLOAD_BYTES}", body.len());
            return Err(Failure::permanent("Lambda.InvokeLimitExceeded", message));
        }

        let headers = headers(&[("content-type", "application/json"), ("x-amz-invocation-type", "RequestResponse")]);
        let post = Request {
            service: "Lambda",
            url: self.url(&outbound.settings).map_err(|why| Failure::permanent("Lambda.NotConfigured", why))?,
            trust: Trust::Operator("lambda"),
            headers: headers.map_err(Failure::internal)?,
            body: body.into(),
            timeout: TIMEOUT,
            max_response_bytes: MAX_PAYLOAD_BYTES,
        };

        let response = outbound.post(post).await?;
        if response.status != StatusCode::OK {
            return Err(Failure::new("Lambda.InvokeFailed", format!("Lambda returned {}", response.summary())));
        }
        if response.headers.contains_key("x-amz-function-error") {
            return Err(Failure::new("Lambda.FunctionError", format!("the function failed: {}", response.summary())));
        }

        let invalid = |error| format!("the function must return {{\"records\": [...]}}: {error}");
        serde_json::from_slice(&response.body).map_err(|e| Failure::new("Lambda.JsonProcessingException", invalid(e)))
    }
}

/// `returned` has the function's records with the id of `record`.
fn interpret(record: &Record, returned: &[&OutputRecord]) -> Result<Transformed, Failure> {
    let fail = |code: &str, message: &str| Failure::permanent(format!("Lambda.{code}"), message);
    let returned = match returned {
        [one] => one,
        [] => return Err(fail("MissingRecordId", "the function did not return this recordId")),
        _ => return Err(fail("DuplicatedRecordId", "the function returned this recordId more than once")),
    };
    match returned.result.as_deref() {
        Some("Ok") => {}
        Some("Dropped") => return Ok(Transformed::Dropped),
        Some("ProcessingFailed") => return Err(fail("ProcessingFailed", "the function returned ProcessingFailed")),
        _ => return Err(fail("InvalidReturnFormat", "result must be Ok, Dropped or ProcessingFailed")),
    }

    let data = returned.data.as_ref().or(returned.kafka_record_value.as_ref());
    let data = data.and_then(|data| STANDARD.decode(data).ok());
    let data = data.ok_or_else(|| fail("InvalidReturnFormat", "the record's data is missing or not base64"))?;
    let keys = returned.metadata.partition_keys.iter().filter_map(|(name, value)| {
        let text = match value {
            Value::String(text) => text.clone(),
            Value::Number(_) | Value::Bool(_) => value.to_string(),
            _ => return None,
        };
        Some((name.clone(), text))
    });

    Ok(Transformed::Ok(Record { data: data.into(), compressed: None, ..record.clone() }, keys.collect()))
}
