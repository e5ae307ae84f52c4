//! The tags of streams and consumers.

use std::sync::Arc;

use millrace_aws::tags::{self, Tag, Tags};
use millrace_aws::{Call, Empty, Error, Response, paging, validate};
use millrace_security::Operation;
use serde::{Deserialize, Serialize};

use super::names::{self, ConsumerRef, StreamRef};
use crate::service::{Kinesis, View};
use crate::stream::Stream;

const MAX_PER_CALL: usize = 50;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Input {
    #[serde(flatten)]
    stream: StreamRef,
    #[serde(rename = "ResourceARN")]
    resource_arn: Option<String>,
    tags: Option<Tags>,
    tag_keys: Option<Vec<String>>,
    exclusive_start_tag_key: Option<String>,
    limit: Option<i64>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ListOutput {
    tags: Vec<Tag>,
    has_more_tags: bool,
}

impl Input {
    /// Returns the stream, and the consumer if the tags are a consumer's.
    fn authorize(&self, call: &Call, operation: Operation) -> Result<(&str, Option<ConsumerRef>), Error> {
        let (stream, consumer) = match self.resource_arn.as_deref().filter(|_| call.operation.ends_with("Resource")) {
            Some(arn) => names::parse_arn(arn)?,
            None => (self.stream.name()?, None),
        };
        match &consumer {
            Some(consumer) => consumer.authorize(call, operation)?,
            None => names::authorize(call, stream, operation)?,
        }
        Ok((stream, consumer))
    }
}

async fn change(
    kinesis: &Kinesis,
    call: Call,
    input: &Input,
    edit: impl Fn(&mut Tags) -> Result<(), Error>,
) -> Result<Response, Error> {
    let (name, consumer) = input.authorize(&call, Operation::AlterConfigs)?;
    let edit = |view: &View, stream: &mut Stream| {
        consumer.as_ref().map(|consumer| consumer.find(view)).transpose()?;
        let of_consumer = consumer.as_ref().and_then(|consumer| stream.consumers.get_mut(&consumer.name));
        edit(of_consumer.map_or(&mut stream.tags, |consumer| &mut consumer.tags)).map(|()| None)
    };
    kinesis.update(name, edit).await?;
    call.reply(&Empty {})
}

pub async fn add(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let mut input: Input = call.input()?;
    let new = input.tags.take().unwrap_or_default();
    validate::length("tags", new.len(), 1..=200)?;
    change(&kinesis, call, &input, |tags| tags::add(tags, new.clone())).await
}

pub async fn remove(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let mut input: Input = call.input()?;
    let keys = input.tag_keys.take().unwrap_or_default();
    validate::length("tagKeys", keys.len(), 1..=MAX_PER_CALL)?;
    let remove = |tags: &mut Tags| {
        tags.retain(|key, _| !keys.contains(key));
        Ok(())
    };
    change(&kinesis, call, &input, remove).await
}

pub async fn list(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: Input = call.input()?;
    let (name, consumer) = input.authorize(&call, Operation::Describe)?;
    let limit = validate::number("limit", input.limit.unwrap_or(MAX_PER_CALL as i64), 1..=MAX_PER_CALL as i64)?;
    let view = kinesis.current(name).await?;
    let all = if let Some(consumer) = consumer { &consumer.find(&view)?.tags } else { &view.tags };
    let (tags, has_more_tags) =
        paging::page(tags::after(all, input.exclusive_start_tag_key.as_deref()), limit as usize);
    call.reply(&ListOutput { tags, has_more_tags })
}
