//! Registers, describes, lists and deregisters the consumers of enhanced fan-out.

use std::sync::Arc;

use millrace_aws::tags::{self, Tags};
use millrace_aws::{Call, Empty, Error, Response, Timestamp, paging, validate};
use millrace_security::Operation;
use serde::{Deserialize, Serialize};

use super::names::{self, ConsumerRef, StreamRef, stream_arn};
use crate::service::{Kinesis, View};
use crate::stream::{Consumer, Stream};

/// Per stream.
const MAX_CONSUMERS: usize = 20;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Input {
    #[serde(flatten)]
    stream: StreamRef,
    consumer_name: Option<String>,
    #[serde(rename = "ConsumerARN")]
    consumer_arn: Option<String>,
    tags: Option<Tags>,
    next_token: Option<String>,
    max_results: Option<i64>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Description {
    consumer_name: String,
    #[serde(rename = "ConsumerARN")]
    consumer_arn: String,
    consumer_status: &'static str,
    consumer_creation_timestamp: Timestamp,
    #[serde(rename = "StreamARN")]
    stream_arn: String,
}

/// An output with one field.
#[derive(Serialize)]
enum Described {
    Consumer(Description),
    ConsumerDescription(Description),
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ListOutput {
    consumers: Vec<Description>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_token: Option<String>,
}

fn description(call: &Call, stream: &str, name: &str, consumer: &Consumer) -> Description {
    Description {
        consumer_name: name.to_owned(),
        consumer_arn: ConsumerRef::of(stream, name, consumer.created_ms).arn(call),
        consumer_status: "ACTIVE",
        consumer_creation_timestamp: Timestamp(consumer.created_ms),
        stream_arn: stream_arn(call, stream),
    }
}

impl Input {
    /// Authorizes the call on the consumer, before it reveals whether the consumer exists.
    async fn authorize(&self, kinesis: &Kinesis, call: &Call, operation: Operation) -> Result<ConsumerRef, Error> {
        let consumer = match (&self.consumer_arn, &self.consumer_name) {
            (Some(arn), _) => ConsumerRef::parse(arn)?,
            (None, Some(name)) => {
                let stream = self.stream.name()?;
                let name = names::check("consumerName", name)?;
                let view = kinesis.current(stream).await.ok();
                ConsumerRef::of(
                    stream,
                    name,
                    view.and_then(|view| Some(view.consumers.get(name)?.created_ms)).unwrap_or(0),
                )
            }
            (None, None) => {
                return Err(Error::invalid_argument(
                    "Either ConsumerARN, or StreamARN and ConsumerName, are required.",
                ));
            }
        };

        let hide_time = |mut denied: Error| {
            denied.message = denied
                .message
                .replace(&format!("/{}:{}", consumer.name, consumer.created), &format!("/{}:*", consumer.name));
            denied
        };

        consumer.authorize(call, operation).map_err(hide_time)?;
        Ok(consumer)
    }
}

pub async fn register(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: Input = call.input()?;
    let stream_name = input.stream.authorize(&call, Operation::Read)?;
    let name = names::check("consumerName", validate::required("consumerName", input.consumer_name.as_deref())?)?;
    names::authorize_tags(&call, "kinesis:TagResource", stream_name, Operation::Read, input.tags.as_ref())?;

    let mut consumer = Consumer { created_ms: Timestamp::now().0, tags: Tags::new() };
    tags::add(&mut consumer.tags, input.tags.clone().unwrap_or_default())?;
    let add = |_: &View, stream: &mut Stream| match stream.consumers.insert(name.to_owned(), consumer.clone()) {
        Some(_) => Err(Error::in_use(format!("Consumer {name} of stream {stream_name} already exists."))),
        None if stream.consumers.len() > MAX_CONSUMERS => Err(Error::limit_exceeded(format!(
            "A stream cannot have more than {MAX_CONSUMERS} consumers; deregister one."
        ))),
        None => Ok(None),
    };

    kinesis.update(stream_name, add).await?;
    let output = Described::Consumer(description(&call, stream_name, name, &consumer));
    call.reply(&output)
}

pub async fn deregister(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let consumer = call.input::<Input>()?.authorize(&kinesis, &call, Operation::Read).await?;
    let remove = |view: &View, stream: &mut Stream| {
        stream.consumers.remove(&consumer.name);
        consumer.find(view).map(|_| None)
    };
    kinesis.update(&consumer.stream, remove).await?;
    call.reply(&Empty {})
}

pub async fn describe(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let consumer = call.input::<Input>()?.authorize(&kinesis, &call, Operation::Describe).await?;
    let view = kinesis.current(&consumer.stream).await?;
    let output = Described::ConsumerDescription(description(&call, view.name(), &consumer.name, consumer.find(&view)?));
    call.reply(&output)
}

pub async fn list(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: Input = call.input()?;
    let (stream, after): (String, String) = match &input.next_token {
        Some(token) => paging::parse_token(token)?,
        None => (input.stream.name()?.to_owned(), String::new()),
    };
    names::authorize(&call, &stream, Operation::Describe)?;

    let limit = validate::number("maxResults", input.max_results.unwrap_or(100), 1..=10_000)?;
    let view = kinesis.current(&stream).await?;
    let listed = view.consumers.iter().filter(|(name, _)| **name > after);
    let listed = listed.map(|(name, consumer)| description(&call, &stream, name, consumer));
    let (consumers, has_more) = paging::page(listed, limit as usize);
    let next_token = consumers.last().filter(|_| has_more).map(|last| paging::token(&(&stream, &last.consumer_name)));
    call.reply(&ListOutput { consumers, next_token })
}
