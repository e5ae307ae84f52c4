//! Registers, describes, lists and deregisters the consumers of enhanced fan-out.

use std::sync::Arc;

use millrace_aws::tags::{self, Tags};
use millrace_aws::{Call, Empty, Error, Response, Timestamp, paging};
use millrace_aws_model::kinesis::{
    ConsumerDescription, ConsumerStatus, DescribeStreamConsumerInput, DescribeStreamConsumerOutput,
    ListStreamConsumersInput, ListStreamConsumersOutput, RegisterStreamConsumerInput, RegisterStreamConsumerOutput,
};
use millrace_security::Operation;

use super::names::{self, ConsumerRef, StreamRef, stream_arn};
use crate::service::{Kinesis, View};
use crate::stream::{Consumer, Stream};

/// Per stream.
const MAX_CONSUMERS: usize = 20;

fn description(call: &Call, stream: &str, name: &str, consumer: &Consumer) -> ConsumerDescription {
    ConsumerDescription {
        consumer_name: name.to_owned(),
        consumer_arn: ConsumerRef::of(stream, name, consumer.created_ms).arn(call),
        consumer_status: ConsumerStatus::Active,
        consumer_creation_timestamp: Timestamp(consumer.created_ms),
        stream_arn: stream_arn(call, stream),
    }
}

/// Authorizes the call on the consumer, before it reveals whether the consumer exists.
async fn authorize(kinesis: &Kinesis, call: &mut Call, operation: Operation) -> Result<ConsumerRef, Error> {
    // DeregisterStreamConsumer has the same members.
    let input: DescribeStreamConsumerInput = call.decode()?;
    let consumer = match (&input.consumer_arn, &input.consumer_name) {
        (Some(arn), _) => ConsumerRef::parse(arn)?,
        (None, Some(name)) => {
            let stream = StreamRef::new(&input.stream_name, &input.stream_arn).name()?;
            let name = names::check(name)?;
            let view = kinesis.current(stream).await.ok();
            ConsumerRef::of(stream, name, view.and_then(|view| Some(view.consumers.get(name)?.created_ms)).unwrap_or(0))
        }
        (None, None) => {
            return Err(Error::invalid_argument("Either ConsumerARN, or StreamARN and ConsumerName, are required."));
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

pub async fn register(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: RegisterStreamConsumerInput = call.decode()?;
    let stream_name = StreamRef::new(&input.stream_name, &input.stream_arn).authorize(&call, Operation::Read)?;
    let name = input.consumer_name.as_str();
    names::authorize_tags(&call, "kinesis:TagResource", stream_name, Operation::Read, input.tags.as_ref())?;

    let mut consumer = Consumer { created_ms: Timestamp::now().0, tags: Tags::new(), policy: None };
    tags::add(&mut consumer.tags, input.tags.clone().unwrap_or_default())?;
    let add = |_: &View, stream: &mut Stream| match stream.consumers.insert(name.to_owned(), consumer.clone()) {
        Some(_) => Err(Error::in_use(format!("Consumer {name} of stream {stream_name} already exists."))),
        None if stream.consumers.len() > MAX_CONSUMERS => Err(Error::limit_exceeded(format!(
            "A stream cannot have more than {MAX_CONSUMERS} consumers; deregister one."
        ))),
        None => Ok(None),
    };

    kinesis.update(stream_name, add).await?;
    let output = RegisterStreamConsumerOutput { consumer: description(&call, stream_name, name, &consumer) };
    call.reply(&output)
}

pub async fn deregister(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let consumer = authorize(&kinesis, &mut call, Operation::Read).await?;
    let remove = |view: &View, stream: &mut Stream| {
        stream.consumers.remove(&consumer.name);
        consumer.find(view).map(|_| None)
    };
    kinesis.update(&consumer.stream, remove).await?;
    call.reply(&Empty {})
}

pub async fn describe(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let consumer = authorize(&kinesis, &mut call, Operation::Describe).await?;
    let view = kinesis.current(&consumer.stream).await?;
    let output = DescribeStreamConsumerOutput {
        consumer_description: description(&call, view.name(), &consumer.name, consumer.find(&view)?),
    };
    call.reply(&output)
}

pub async fn list(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: ListStreamConsumersInput = call.decode()?;
    let (stream, after): (String, String) = match &input.next_token {
        Some(token) => paging::parse_token(token)?,
        None => (StreamRef::new(&input.stream_name, &input.stream_arn).name()?.to_owned(), String::new()),
    };
    names::authorize(&call, &stream, Operation::Describe)?;

    let limit = input.max_results.unwrap_or(100);
    let view = kinesis.current(&stream).await?;
    let listed = view.consumers.iter().filter(|(name, _)| **name > after);
    let listed = listed.map(|(name, consumer)| description(&call, &stream, name, consumer));
    let (consumers, has_more) = paging::page(listed, limit);
    let next_token = consumers.last().filter(|_| has_more).map(|last| paging::token(&(&stream, &last.consumer_name)));
    call.reply(&ListStreamConsumersOutput { consumers: Some(consumers), next_token })
}
