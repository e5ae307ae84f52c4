//! DescribeConfigurations (Millrace extension): the named cluster configurations, their revisions, and the revision
//! that each broker runs.

use std::future::ready;

use millrace_metadata::Image;
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_metadata::features::require_configurations;
use millrace_metadata::named_config::RevisionId;
use millrace_wire::extensions::{
    BrokerRevision, Configuration, ConfigurationRevision, DescribeConfigurationsRequest,
    DescribeConfigurationsResponse, OverwrittenSetting,
};

use crate::{Cx, Response};

pub fn handle(
    cx: Cx,
    request: DescribeConfigurationsRequest,
) -> impl Future<Output = Response<DescribeConfigurationsResponse>> + Send + 'static {
    let described = describe(&cx.broker.image(), request.name.as_deref());
    ready(Response::Send(described.unwrap_or_else(|error| failed(error.code, error.message))))
}

fn describe(image: &Image, name: Option<&str>) -> Result<DescribeConfigurationsResponse, ApiError> {
    require_configurations(image)?;
    let all = image.configurations();
    if let Some(name) = name.filter(|name| all.revisions(name).is_none()) {
        let reason = format!("There is no configuration '{name}'.");
        return Err(ApiError::new(ErrorCode::ResourceNotFound, reason));
    }

    let selected = all.iter().filter(|(key, _)| name.is_none_or(|name| name == **key));
    let configurations = selected.map(|(key, revisions)| {
        let revisions = revisions.iter().map(|(number, revision)| ConfigurationRevision {
            number: *number,
            created_ms: revision.created_ms,
            description: revision.description.clone(),
            properties: name.map(|_| revision.properties.clone()),
        });
        Configuration { name: key.clone(), revisions: revisions.collect() }
    });

    let text = |id: Option<&RevisionId>| id.map(RevisionId::to_string);
    let brokers = image.brokers().map(|broker| {
        let report = all.report(broker.id);
        let refused = report.and_then(|report| report.rejected.as_ref());
        BrokerRevision {
            broker: broker.id,
            wanted: text(image.revision_for(broker.id)),
            runs: text(report.and_then(|report| report.running.as_ref())),
            refused: refused.and_then(|(id, _)| text(id.as_ref())),
            reason: refused.map(|(_, reason)| reason.clone()),
        }
    });

    let overwritten = all.applied().overwritten.clone().into_iter();
    Ok(DescribeConfigurationsResponse {
        overwritten: overwritten.map(|(key, value)| OverwrittenSetting { key, value }).collect(),
        in_force: text(all.applied().current.as_ref()),
        before: text(all.applied().previous.as_ref()),
        configurations: configurations.collect(),
        brokers: brokers.collect(),
        ..DescribeConfigurationsResponse::default()
    })
}

fn failed(error: ErrorCode, message: String) -> DescribeConfigurationsResponse {
    DescribeConfigurationsResponse { error_code: error.code(), error_message: Some(message), ..Default::default() }
}

pub fn refuse(_: &DescribeConfigurationsRequest, _: i16, error: ErrorCode) -> DescribeConfigurationsResponse {
    failed(error, error.default_message().to_owned())
}
