//! An application's tags.

use std::sync::Arc;

use millrace_aws::tags::{self, Tag};
use millrace_aws::{Call, Empty, Error, Location, Response};
use serde::Deserialize;
use serde_json::json;

use super::request::{SERVICE, authorize, aws_error};
use crate::analytics::reconcile::Applications;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Input {
    #[serde(rename = "ResourceARN")]
    resource_arn: String,
    #[serde(default)]
    tags: Vec<Tag>,
    #[serde(default)]
    tag_keys: Vec<String>,
}

/// The application's name and the input.
fn input(call: &mut Call) -> Result<(String, Input), Error> {
    let input: Input = call.input()?;
    let name =
        Location::resource(SERVICE, &input.resource_arn).and_then(|resource| resource.strip_prefix("application/"));
    let name = name.ok_or_else(|| Error::invalid_argument("ResourceARN is not the ARN of an application."))?.to_owned();
    authorize(call, &name).map(|()| (name, input))
}

pub async fn add(service: Arc<Applications>, mut call: Call) -> Result<Response, Error> {
    let (name, input) = input(&mut call)?;
    let added = service.store.update(&name, |application| {
        let new = input.tags.into_iter().map(|tag| (tag.key, tag.value));
        tags::add(&mut application.tags, new).map_err(|error| crate::Error::Invalid(error.message))
    });
    added.map_err(aws_error)?;
    call.reply(&Empty {})
}

pub async fn remove(service: Arc<Applications>, mut call: Call) -> Result<Response, Error> {
    let (name, input) = input(&mut call)?;
    let removed =
        service.store.set(&name, |application| application.tags.retain(|key, _| !input.tag_keys.contains(key)));
    removed.map_err(aws_error)?;
    call.reply(&Empty {})
}

pub async fn list(service: Arc<Applications>, mut call: Call) -> Result<Response, Error> {
    let (name, _) = input(&mut call)?;
    let application = service.store.get(&name).map_err(aws_error)?;
    call.reply(&json!({"Tags": Vec::from_iter(tags::after(&application.tags, None))}))
}
