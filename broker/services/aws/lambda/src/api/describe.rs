//! GetEventSourceMapping and ListEventSourceMappings.

use std::sync::Arc;

use millrace_aws::{Call, Error, Response, paging};
use millrace_aws_model::lambda::{EventSourceMappingConfiguration, ListEventSourceMappingsResponse};
use millrace_client::admin::status_text::MappingCode;
use millrace_frontend::cluster::{load, parse};
use millrace_security::{Operation, ResourceKind};

use super::lookup::{find, invalid};
use super::settings::function_arn;
use super::source::Source;
use crate::documents::{MAPPINGS, Mapping, PROGRESS, Progress};
use crate::service::Lambda;

/// The most items in a page, whatever its `MaxItems`.
const PAGE: usize = 100;

pub fn describe(lambda: &Lambda, call: &Call, mapping: Mapping) -> EventSourceMappingConfiguration {
    let (progress, _) =
        load::<Progress>(&lambda.cluster.image(), PROGRESS, mapping.uuid()).ok().flatten().unwrap_or_default();
    let result = match progress.error {
        Some(error) => {
            let text = format!("{}: {}", error.code, error.message);
            let may_read = Source::of(&mapping).is_ok_and(|source| source.is_readable(call));
            format!("PROBLEM: {}", if may_read { text } else { MappingCode::redact(&text) })
        }
        None if progress.has_succeeded => "OK".to_owned(),
        None => "No records processed".to_owned(),
    };

    let volumes = lambda.outputs.outbound.settings.volumes;
    EventSourceMappingConfiguration {
        state: Some(if mapping.is_enabled { "Enabled" } else { "Disabled" }.to_owned()),
        state_transition_reason: Some("User action".to_owned()),
        last_processing_result: Some(result),
        kms_key_arn: volumes.shown(mapping.configuration.kms_key_arn.clone()),
        ..mapping.configuration
    }
}

pub async fn get(lambda: Arc<Lambda>, call: Call) -> Result<Response, Error> {
    let (mapping, _) = find(&lambda, &call, call.label("UUID"), Operation::Describe).await?;
    let description = describe(&lambda, &call, mapping);
    call.reply(&description)
}

pub async fn list(lambda: Arc<Lambda>, call: Call) -> Result<Response, Error> {
    let is_visible = call.authorize_listing_of(ResourceKind::Group)?;
    let source = call.query("EventSourceArn").next();
    let function = call.query("FunctionName").next().map(|given| function_arn(&call, &given));
    let after = call.query("Marker").next().unwrap_or_default();
    let limit = call.query("MaxItems").next().map_or(Some(PAGE), |text| text.parse().ok().filter(|limit| *limit > 0));
    let limit = limit.ok_or_else(|| invalid("MaxItems must be a positive number."))?.min(PAGE);

    let image = lambda.cluster.current_image().await;
    let following = image.documents().under(MAPPINGS).filter(|document| document.key[MAPPINGS.len()..] > *after);
    let wanted = following.filter_map(|document| parse::<Mapping>(document).ok()).filter(move |mapping| {
        source.as_ref().is_none_or(|source| source == mapping.source_arn())
            && (function.is_none() || function == mapping.configuration.function_arn)
            && is_visible(&mapping.acl_name())
    });

    let (mappings, has_more) = paging::page(wanted, limit);
    let response = ListEventSourceMappingsResponse {
        next_marker: mappings.last().filter(|_| has_more).map(|mapping| mapping.uuid().to_owned()),
        event_source_mappings: Some(mappings.into_iter().map(|mapping| describe(&lambda, &call, mapping)).collect()),
    };
    call.reply(&response)
}
