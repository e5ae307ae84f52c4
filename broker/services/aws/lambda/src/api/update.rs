//! UpdateEventSourceMapping and DeleteEventSourceMapping.

use std::sync::Arc;

use millrace_aws::{Call, Error, Response};
use millrace_aws_model::lambda::{EventSourceMappingConfiguration, UpdateEventSourceMappingRequest};
use millrace_frontend::cluster::{self, ClusterError};
use millrace_security::Operation;

use super::describe::describe;
use super::lookup::{authorize, conflict, decode, find, invalid, modify, translated};
use super::settings::{apply, check};
use crate::documents::{MAPPINGS, Mapping};
use crate::service::Lambda;

pub async fn update(lambda: Arc<Lambda>, mut call: Call) -> Result<Response, Error> {
    let request: UpdateEventSourceMappingRequest = decode(&mut call)?;
    let uuid = call.label("UUID");
    let group =
        request.amazon_managed_kafka_event_source_config.as_ref().and_then(|it| it.consumer_group_id.as_deref());
    // Stopping a mapping moves no data, and must work whatever has become of its source and destination.
    let only_disables = request == UpdateEventSourceMappingRequest { enabled: Some(false), ..Default::default() };

    let change = |mapping: &mut Mapping| {
        if group.is_some_and(|group| group != mapping.consumer_group().unwrap_or(uuid)) {
            return Err(invalid("ConsumerGroupId cannot be updated; create a new mapping."));
        }

        apply(&lambda, &call, mapping, request.clone())?;
        if only_disables {
            return Ok(());
        }
        authorize(&call, uuid, Operation::Read, &mapping.acl_name())?;
        check(&lambda, &call, &lambda.cluster.image(), mapping)
    };

    let mapping = modify(&lambda, &call, uuid, change).await?;
    let description = describe(&lambda, &call, mapping);
    call.reply_with_status(202, &description)
}

/// The scheduler removes the progress document.
pub async fn delete(lambda: Arc<Lambda>, call: Call) -> Result<Response, Error> {
    let uuid = call.label("UUID");
    let (mapping, version) = find(&lambda, &call, uuid, Operation::Delete).await?;
    let description =
        EventSourceMappingConfiguration { state: Some("Deleting".to_owned()), ..describe(&lambda, &call, mapping) };

    match lambda.cluster.alter(vec![cluster::delete(&format!("{MAPPINGS}{uuid}"), version)]).await {
        Ok(()) => call.reply_with_status(202, &description),
        Err(ClusterError::Conflict) => Err(conflict("The mapping was updated during the call; repeat it.")),
        Err(error) => Err(translated(error)),
    }
}
