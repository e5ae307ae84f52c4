//! Transforms records with Lambda's Invoke API.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use millrace_aws_model::firehose::ProcessorParameterName as Name;
use millrace_delivery::failure::Failure;
use millrace_delivery::function::{Function, Invoker};
use millrace_delivery::settings::Settings;
use millrace_tasks::Backoff;
use reqwest::Url;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::watch;

use super::lambda_event::{EventSource, event};
use super::parameters::Parameters;
use crate::record::{ErrorDetails, Record};
use crate::{json, payload};

/// With their metadata, this many records of 3 MiB in total fit in a request.
pub const MAX_RECORDS: usize = 2000;
const TIMEOUT: Duration = Duration::from_secs(300);
const FIRST_BACKOFF: Duration = Duration::from_millis(200);
const MAX_BACKOFF: Duration = Duration::from_secs(5);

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
    function: Function,
    retries: u32,
    /// Record data in one invocation.
    pub buffer_bytes: usize,
}

impl Lambda {
    pub(super) fn new(parameters: &Parameters<'_>) -> Result<Lambda, String> {
        let arn = parameters.required(Name::LambdaArn)?;
        let invalid = "LambdaArn must be arn:aws:lambda:<region>:<account>:function:<name>[:<version>]";
        Ok(Lambda {
            function: Function::parse(arn).ok_or(invalid)?,
            retries: parameters.number(Name::NumberOfRetries, 0.0..=300.0, 3.0)? as u32,
            buffer_bytes: (parameters.number(Name::BufferSizeInMbs, 0.2..=3.0, 1.0)? * 1024.0 * 1024.0) as usize,
        })
    }

    pub fn url(&self, settings: &Settings) -> Result<Url, String> {
        Ok(self.function.url(settings).ok_or("a Lambda processor requires the broker setting aws.lambda.endpoint")?)
    }

    /// One result for each record, and the failure of the whole invocation if it failed on every attempt. `retried`
    /// gets the failures before that.
    pub async fn transform(
        &self,
        invoker: &Invoker,
        source: &dyn EventSource,
        records: &[Record],
        retried: &watch::Sender<Option<Failure>>,
    ) -> (Vec<Transformed>, Option<Failure>) {
        let mut attempts = 1;
        let mut backoff = Backoff::new(FIRST_BACKOFF, MAX_BACKOFF);
        let output = loop {
            match self.invoke(invoker, source, records).await {
                Err(failure) if failure.retriable && attempts <= self.retries => {
                    retried.send_replace(Some(failure));
                    tokio::time::sleep(backoff.next_delay()).await;
                }
                output => break output,
            }
            attempts += 1;
        };

        let mut by_id: HashMap<&str, Vec<&OutputRecord>> = HashMap::new();
        for returned in output.iter().flat_map(|output| &output.records) {
            by_id.entry(&returned.record_id).or_default().push(returned);
        }

        let mut transformed = Vec::with_capacity(records.len());
        for record in records {
            let returned = by_id.get(record.origin.id().as_str()).map_or(&[][..], Vec::as_slice);
            let result = match &output {
                Ok(_) => interpret(record, returned),
                Err(failure) => Err(failure.clone()),
            };
            transformed.push(result.unwrap_or_else(|failure| {
                let details = ErrorDetails::Lambda { lambda_arn: &self.function.arn };
                Transformed::Failed(record.clone().into_error(&failure, attempts, Some(details)))
            }));
        }

        (transformed, output.as_ref().err().cloned())
    }

    async fn invoke(&self, invoker: &Invoker, source: &dyn EventSource, records: &[Record]) -> Result<Output, Failure> {
        let slot = invoker.slot(&self.function).await;
        let returned = slot.invoke(event(source, records).into(), TIMEOUT).await?;

        serde_json::from_slice(&json::without_lone_surrogates(&returned)).map_err(|error| {
            let message = format!("the function must return {{\"records\": [...]}}: {error}");
            Failure::new("Lambda.JsonProcessingException", message)
        })
    }
}

/// `returned` has the function's records with the id of `record`.
fn interpret(record: &Record, returned: &[&OutputRecord]) -> Result<Transformed, Failure> {
    let returned = match returned {
        [one] => one,
        [] => return Err(rejection("MissingRecordId", "the function did not return this recordId")),
        _ => return Err(rejection("DuplicatedRecordId", "the function returned this recordId more than once")),
    };
    match returned.result.as_deref() {
        Some("Ok") => {}
        Some("Dropped") => return Ok(Transformed::Dropped),
        Some("ProcessingFailed") => {
            return Err(rejection("ProcessingFailed", "the function returned ProcessingFailed"));
        }
        _ => return Err(rejection("InvalidReturnFormat", "result must be Ok, Dropped or ProcessingFailed")),
    }

    let data = returned.data.as_ref().or(returned.kafka_record_value.as_ref());
    let data = data.and_then(|data| STANDARD.decode(data).ok());
    let data = data.ok_or_else(|| rejection("InvalidReturnFormat", "the record's data is missing or not base64"))?;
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

fn rejection(code: &str, message: &str) -> Failure {
    Failure::permanent(format!("Lambda.{code}"), message)
}
