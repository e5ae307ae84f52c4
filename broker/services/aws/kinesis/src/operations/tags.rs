//! The tags of streams and consumers.

use std::sync::Arc;

use millrace_aws::tags::{self, Tags};
use millrace_aws::{Call, Empty, Error, Response, paging};
use millrace_aws_model::kinesis::{
    AddTagsToStreamInput, ListTagsForStreamInput, ListTagsForStreamOutput, RemoveTagsFromStreamInput, Tag,
};
use millrace_security::Operation;

use super::names::{Resource, StreamRef};
use crate::service::{Kinesis, View};
use crate::stream::Stream;

const PAGE: usize = 50;

fn authorize<'a>(
    call: &Call,
    stream: StreamRef<'a>,
    resource_arn: Option<&'a str>,
    operation: Operation,
) -> Result<Resource<'a>, Error> {
    let resource = match resource_arn.filter(|_| call.operation.ends_with("Resource")) {
        Some(arn) => Resource::parse(arn)?,
        None => Resource { stream: stream.name()?, consumer: None },
    };
    resource.authorize(call, operation)
}

async fn change(
    kinesis: &Kinesis,
    call: Call,
    tagged: Resource<'_>,
    edit: impl Fn(&mut Tags) -> Result<(), Error>,
) -> Result<Response, Error> {
    let edit = |view: &View, stream: &mut Stream| {
        let of_consumer = tagged.consumer_mut(view, &mut stream.consumers)?;
        edit(of_consumer.map_or(&mut stream.tags, |consumer| &mut consumer.tags)).map(|()| None)
    };
    kinesis.update(tagged.stream, edit).await?;
    call.reply(&Empty {})
}

pub async fn add(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: AddTagsToStreamInput = call.decode()?;
    let stream = StreamRef::new(&input.stream_name, &input.stream_arn);
    let tagged = authorize(&call, stream, input.resource_arn.as_deref(), Operation::AlterConfigs)?;

    change(&kinesis, call, tagged, |tags| tags::add(tags, input.tags.clone())).await
}

pub async fn remove(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: RemoveTagsFromStreamInput = call.decode()?;
    let stream = StreamRef::new(&input.stream_name, &input.stream_arn);
    let tagged = authorize(&call, stream, input.resource_arn.as_deref(), Operation::AlterConfigs)?;

    let remove = |tags: &mut Tags| {
        tags.retain(|key, _| !input.tag_keys.contains(key));
        Ok(())
    };
    change(&kinesis, call, tagged, remove).await
}

pub async fn list(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: ListTagsForStreamInput = call.decode()?;
    let stream = StreamRef::new(&input.stream_name, &input.stream_arn);
    let tagged = authorize(&call, stream, input.resource_arn.as_deref(), Operation::Describe)?;

    let view = kinesis.current(tagged.stream).await?;
    let all = if let Some(consumer) = tagged.consumer { &consumer.find(&view)?.tags } else { &view.tags };
    let listed = tags::after(all, input.exclusive_start_tag_key.as_deref());
    let listed = listed.map(|(key, value)| Tag { key: key.clone(), value: Some(value.clone()) });
    let (tags, has_more_tags) = paging::page(listed, input.limit.unwrap_or(PAGE));
    call.reply(&ListTagsForStreamOutput { tags, has_more_tags })
}
