//! ListConfigResources (KIP-1142; version 0 was ListClientMetricsResources of KIP-714).

use std::future::ready;

use millrace_metadata::{ErrorCode, ResourceKind};
use millrace_wire::messages::list_config_resources_response::ConfigResource;
use millrace_wire::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};

use crate::convert::text;
use crate::{Cx, Response};

/// First version that lists more than client metrics.
const ALL_KINDS: i16 = 1;

/// All resource types, by ascending code.
const KINDS: [ResourceKind; 5] = [
    ResourceKind::Topic,
    ResourceKind::Broker,
    ResourceKind::BrokerLogger,
    ResourceKind::ClientMetrics,
    ResourceKind::Group,
];

/// Lists the config resources of the requested types, or of all types if none is given.
pub fn handle(
    cx: Cx,
    request: ListConfigResourcesRequest,
) -> impl Future<Output = Response<ListConfigResourcesResponse>> + Send + 'static {
    let mut response = ListConfigResourcesResponse::default();
    let requested: Result<Vec<ResourceKind>, i8> = if cx.version() < ALL_KINDS {
        Ok(vec![ResourceKind::ClientMetrics])
    } else if request.resource_types.is_empty() {
        Ok(KINDS.to_vec())
    } else {
        request.resource_types.iter().map(|code| ResourceKind::from_code(*code).ok_or(*code)).collect()
    };

    match requested {
        Ok(requested) => {
            for kind in KINDS.into_iter().filter(|kind| requested.contains(kind)) {
                response.config_resources.extend(names(&cx, kind).iter().map(|name| resource(kind, name)));
            }
        }
        Err(_) => response.error_code = ErrorCode::UnsupportedVersion.code(),
    }

    ready(Response::Send(response))
}

/// Every topic and broker is a config resource. Other resources are listed only if they have a config.
fn names(cx: &Cx, kind: ResourceKind) -> Vec<String> {
    let image = cx.broker.image();
    match kind {
        ResourceKind::Topic => image.topics().map(|topic| topic.name.to_string()).collect(),
        ResourceKind::Broker | ResourceKind::BrokerLogger => {
            image.brokers().map(|broker| broker.id.to_string()).collect()
        }
        ResourceKind::ClientMetrics | ResourceKind::Group => {
            image.configs_of(kind).map(|(resource, _)| resource.name.clone()).collect()
        }
    }
}

fn resource(kind: ResourceKind, name: &str) -> ConfigResource {
    ConfigResource::default().with_resource_name(text(name)).with_resource_type(kind.code())
}

pub fn refuse(_request: &ListConfigResourcesRequest, _version: i16, error: ErrorCode) -> ListConfigResourcesResponse {
    ListConfigResourcesResponse::default().with_error_code(error.code())
}
