//! The tags of a delivery stream.

use std::sync::Arc;

use millrace_aws::tags::{self, Tag};
use millrace_aws::{Call, Empty, Error, Response, paging, validate};
use millrace_security::Operation;
use serde::Deserialize;
use serde_json::json;

use super::lookup::{authorize, find, modify};
use crate::documents::DeliveryStream;
use crate::service::Firehose;

/// In one request or response.
const MAX_TAGS: usize = 50;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AddInput {
    delivery_stream_name: String,
    tags: Vec<Tag>,
}

pub async fn add(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let AddInput { delivery_stream_name: name, tags: new } = call.input()?;
    authorize(&call, &name, Operation::Alter)?;
    validate::length("tags", new.len(), 1..=MAX_TAGS)?;
    let add =
        |stream: &mut DeliveryStream| tags::add(&mut stream.tags, new.iter().cloned().map(|tag| (tag.key, tag.value)));
    modify(&firehose, &call, &name, add).await?;
    call.reply(&Empty {})
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RemoveInput {
    delivery_stream_name: String,
    tag_keys: Vec<String>,
}

pub async fn remove(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let RemoveInput { delivery_stream_name: name, tag_keys } = call.input()?;
    authorize(&call, &name, Operation::Alter)?;
    validate::length("tagKeys", tag_keys.len(), 1..=MAX_TAGS)?;
    let remove = |stream: &mut DeliveryStream| {
        stream.tags.retain(|key, _| !tag_keys.contains(key));
        Ok(())
    };
    modify(&firehose, &call, &name, remove).await?;
    call.reply(&Empty {})
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListInput {
    delivery_stream_name: String,
    exclusive_start_tag_key: Option<String>,
    limit: Option<usize>,
}

pub async fn list(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let ListInput { delivery_stream_name: name, exclusive_start_tag_key: after, limit } = call.input()?;
    authorize(&call, &name, Operation::Describe)?;
    let limit = validate::number("limit", limit.unwrap_or(MAX_TAGS), 1..=MAX_TAGS)?;
    let (stream, _) = find(&firehose, &call, &name).await?;
    let (page, more) = paging::page(tags::after(&stream.tags, after.as_deref()), limit);
    call.reply(&json!({ "Tags": page, "HasMoreTags": more }))
}
