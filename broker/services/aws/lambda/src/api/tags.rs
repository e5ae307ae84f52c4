//! The tags of a mapping.

use std::sync::Arc;

use millrace_aws::{Call, Error, Location, Response, tags};
use millrace_aws_model::lambda::{ListTagsResponse, TagResourceRequest};
use millrace_security::Operation;

use super::lookup::{decode, find, invalid, modify, translated};
use crate::documents::Mapping;
use crate::service::Lambda;

fn uuid(call: &Call) -> Result<&str, Error> {
    let resource = Location::resource("lambda", call.label("Resource"));
    let uuid = resource.and_then(|resource| resource.strip_prefix("event-source-mapping:"));
    uuid.ok_or_else(|| invalid("Only an event source mapping has tags here; give its ARN."))
}

pub async fn list(lambda: Arc<Lambda>, call: Call) -> Result<Response, Error> {
    let (mapping, _) = find(&lambda, &call, uuid(&call)?, Operation::Describe).await?;
    call.reply(&ListTagsResponse { tags: Some(mapping.tags) })
}

pub async fn add(lambda: Arc<Lambda>, mut call: Call) -> Result<Response, Error> {
    let request: TagResourceRequest = decode(&mut call)?;
    let change = |mapping: &mut Mapping| tags::add(&mut mapping.tags, request.tags.clone()).map_err(translated);
    modify(&lambda, &call, uuid(&call)?, change).await?;
    call.reply_without_content()
}

pub async fn remove(lambda: Arc<Lambda>, call: Call) -> Result<Response, Error> {
    let change = |mapping: &mut Mapping| {
        for key in call.query("tagKeys") {
            mapping.tags.remove(&key);
        }
        Ok(())
    };
    modify(&lambda, &call, uuid(&call)?, change).await?;
    call.reply_without_content()
}
