//! The tags of a stream.

use std::sync::Arc;

use millrace_aws::tags::{self, Tags};
use millrace_aws::{Call, Empty, Error, Response};
use millrace_aws_model::video::{
    ListTagsForStreamInput, ListTagsForStreamOutput, TagResourceInput, TagStreamInput, UntagStreamInput,
};
use millrace_security::Operation;

use super::lookup::StreamRef;
use crate::service::Video;
use crate::stream::View;

async fn change(
    video: &Video,
    call: Call,
    stream: StreamRef<'_>,
    edit: impl Fn(&mut Tags) -> Result<(), Error>,
) -> Result<Response, Error> {
    let edit = |view: &View| {
        let mut stream = view.stream.clone();
        edit(&mut stream.tags)?;
        Ok(view.replace(&stream)?)
    };
    stream.change(video, &call, Operation::AlterConfigs, edit).await?;
    call.reply(&Empty {})
}

pub async fn add_map(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let input: TagStreamInput = call.decode()?;
    change(&video, call, StreamRef::new(&input.stream_name, &input.stream_arn), |all| {
        tags::add(all, input.tags.clone())
    })
    .await
}

pub async fn add_list(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let input: TagResourceInput = call.decode()?;
    let new: Tags = input.tags.into_iter().map(|tag| (tag.key, tag.value)).collect();
    change(&video, call, StreamRef::new(&input.stream_name, &input.resource_arn), |all| tags::add(all, new.clone()))
        .await
}

pub async fn remove(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let input: UntagStreamInput = call.decode()?;
    let edit = |all: &mut Tags| {
        all.retain(|key, _| !input.tag_key_list.contains(key));
        Ok(())
    };
    change(&video, call, StreamRef::new(&input.stream_name, &input.stream_arn), edit).await
}

pub async fn list(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let input: ListTagsForStreamInput = call.decode()?;
    let target = StreamRef::new(&input.stream_name, &input.stream_arn);
    let view = target.authorize(&video, &call, Operation::DescribeConfigs).await?;
    call.reply(&ListTagsForStreamOutput { tags: Some(view.stream.tags), next_token: None })
}
