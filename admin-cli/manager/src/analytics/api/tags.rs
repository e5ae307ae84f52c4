//! An application's tags.

use millrace_aws::{Call, Empty, Error, tags};
use millrace_aws_model::analytics as model;

use super::request::{aws_error, name_in};
use crate::analytics::reconcile::Applications;

pub fn add(service: &Applications, _: &Call, input: model::TagResourceRequest) -> Result<Empty, Error> {
    let name = name_in(&input.resource_arn)?;
    let added = service.store.update(name, |application| {
        let new = input.tags.into_iter().map(|tag| (tag.key, tag.value));
        tags::add(&mut application.tags, new).map_err(|error| crate::Error::Invalid(error.message))
    });
    added.map_err(aws_error)?;
    Ok(Empty {})
}

pub fn remove(service: &Applications, _: &Call, input: model::UntagResourceRequest) -> Result<Empty, Error> {
    let name = name_in(&input.resource_arn)?;
    let removed =
        service.store.set(name, |application| application.tags.retain(|key, _| !input.tag_keys.contains(key)));
    removed.map_err(aws_error)?;
    Ok(Empty {})
}

pub fn list(
    service: &Applications,
    _: &Call,
    input: model::ListTagsForResourceRequest,
) -> Result<model::ListTagsForResourceResponse, Error> {
    let name = name_in(&input.resource_arn)?;
    let application = service.store.get(name).map_err(aws_error)?;
    let tags = application.tags.into_iter().map(|(key, value)| model::Tag { key, value });
    Ok(model::ListTagsForResourceResponse { tags: tags.collect() })
}
