//! DescribeConfigurations, an API of Millrace's own: configurations of the cluster, their revisions, and which one every
//! broker runs.

use std::future::{Future, ready};

use millrace_metadata::Image;
use millrace_metadata::configuration::{RevisionId, supported};
use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_wire::own::{
    BrokerRevision, Configuration, ConfigurationRevision, DescribeConfigurationsRequest, DescribeConfigurationsResponse,
};

use crate::{Answer, Cx};

/// Answers from the image.
pub fn handle(
    cx: Cx,
    request: DescribeConfigurationsRequest,
) -> impl Future<Output = Answer<DescribeConfigurationsResponse>> + Send + 'static {
    let described = describe(&cx.broker.image(), request.name.as_deref());
    ready(Answer::Send(described.unwrap_or_else(|error| failed(error.code, error.message))))
}

fn describe(image: &Image, name: Option<&str>) -> Result<DescribeConfigurationsResponse, ApiError> {
    supported(image)?;
    let all = image.configurations();
    if let Some(name) = name.filter(|name| all.revisions(name).is_none()) {
        let why = format!("There is no configuration '{name}'.");
        return Err(ApiError::new(ErrorCode::ResourceNotFound, why));
    }
    let chosen = all.iter().filter(|(own, _)| name.is_none_or(|name| name == **own));
    let configurations = chosen.map(|(own, revisions)| {
        let revisions = revisions.iter().map(|(number, revision)| ConfigurationRevision {
            number: *number,
            created_ms: revision.created_ms,
            description: revision.description.clone(),
            properties: name.map(|_| revision.properties.clone()),
        });
        Configuration { name: own.clone(), revisions: revisions.collect() }
    });
    let text = |id: Option<&RevisionId>| id.map(RevisionId::to_string);
    let brokers = image.brokers().map(|broker| {
        let report = all.report(broker.id);
        let refused = report.and_then(|report| report.refused.as_ref());
        BrokerRevision {
            broker: broker.id,
            wanted: text(image.revision_for(broker.id)),
            runs: text(report.and_then(|report| report.runs.as_ref())),
            refused: refused.and_then(|(id, _)| text(id.as_ref())),
            reason: refused.map(|(_, why)| why.clone()),
        }
    });
    Ok(DescribeConfigurationsResponse {
        in_force: text(all.applied().now.as_ref()),
        before: text(all.applied().before.as_ref()),
        configurations: configurations.collect(),
        brokers: brokers.collect(),
        ..DescribeConfigurationsResponse::default()
    })
}

fn failed(error: ErrorCode, message: String) -> DescribeConfigurationsResponse {
    DescribeConfigurationsResponse { error_code: error.code(), error_message: Some(message), ..Default::default() }
}

/// Answers with the error.
pub fn refuse(_: &DescribeConfigurationsRequest, _: i16, error: ErrorCode) -> DescribeConfigurationsResponse {
    failed(error, error.default_message().to_owned())
}
