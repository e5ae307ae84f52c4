//! The tags of a stream.

use std::sync::Arc;

use millrace_aws::tags::{self, Tag, Tags};
use millrace_aws::{Call, Empty, Error, Response};
use millrace_security::Operation;
use serde::Deserialize;
use serde_json::json;

use super::lookup::StreamRef;
use crate::service::Video;
use crate::stream::View;

#[derive(Deserialize)]
struct Input<T> {
    #[serde(flatten)]
    stream: StreamRef,
    #[serde(rename = "Tags", alias = "TagKeyList")]
    tags: T,
}

async fn change(
    video: &Video,
    call: Call,
    stream: &StreamRef,
    edit: impl Fn(&mut Tags) -> Result<(), Error>,
) -> Result<Response, Error> {
    let edit = |view: &View| {
        let mut stream = view.stream.clone();
        edit(&mut stream.tags)?;
        Ok(view.replace(&stream)?)
    };
    stream.change(video, (&call, Operation::AlterConfigs), edit).await?;
    call.reply(&Empty {})
}

pub async fn add_map(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let input: Input<Tags> = call.input()?;
    change(&video, call, &input.stream, |all| tags::add(all, input.tags.clone())).await
}

pub async fn add_list(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let input: Input<Vec<Tag>> = call.input()?;
    let new = Tags::from_iter(input.tags.into_iter().map(|tag| (tag.key, tag.value)));
    change(&video, call, &input.stream, |all| tags::add(all, new.clone())).await
}

pub async fn remove(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let input: Input<Vec<String>> = call.input()?;
    let edit = |all: &mut Tags| {
        all.retain(|key, _| !input.tags.contains(key));
        Ok(())
    };
    change(&video, call, &input.stream, edit).await
}

pub async fn list(video: Arc<Video>, mut call: Call) -> Result<Response, Error> {
    let view = call.input::<StreamRef>()?.authorize(&video, &call, Operation::DescribeConfigs).await?;
    call.reply(&json!({"Tags": view.stream.tags}))
}
