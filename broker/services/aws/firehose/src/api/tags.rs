//! The tags of a delivery stream.

use std::sync::Arc;

use millrace_aws::{Call, Empty, Error, Response, paging, tags};
use millrace_aws_model::firehose::{
    ListTagsForDeliveryStreamInput, ListTagsForDeliveryStreamOutput, Tag, TagDeliveryStreamInput,
    UntagDeliveryStreamInput,
};
use millrace_security::Operation;

use super::lookup::{authorize, find, modify};
use crate::documents::DeliveryStream;
use crate::service::Firehose;

pub async fn add(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let TagDeliveryStreamInput { delivery_stream_name: name, tags: new } = call.decode()?;
    authorize(&call, &name, Operation::Alter)?;
    let add =
        |stream: &mut DeliveryStream| tags::add(&mut stream.tags, new.iter().cloned().map(|tag| (tag.key, tag.value)));
    modify(&firehose, &call, &name, add).await?;
    call.reply(&Empty {})
}

pub async fn remove(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let UntagDeliveryStreamInput { delivery_stream_name: name, tag_keys } = call.decode()?;
    authorize(&call, &name, Operation::Alter)?;
    let remove = |stream: &mut DeliveryStream| {
        stream.tags.retain(|key, _| !tag_keys.contains(key));
        Ok(())
    };
    modify(&firehose, &call, &name, remove).await?;
    call.reply(&Empty {})
}

pub async fn list(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let ListTagsForDeliveryStreamInput { delivery_stream_name: name, exclusive_start_tag_key: after, limit } =
        call.decode()?;
    authorize(&call, &name, Operation::Describe)?;
    let (stream, _) = find(&firehose, &call, &name).await?;

    let listed =
        tags::after(&stream.tags, after.as_deref()).map(|(key, value)| Tag { key: key.clone(), value: value.clone() });
    let (tags, has_more_tags) = paging::page(listed, limit);
    call.reply(&ListTagsForDeliveryStreamOutput { tags, has_more_tags })
}
