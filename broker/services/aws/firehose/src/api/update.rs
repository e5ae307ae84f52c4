//! UpdateDestination and DeleteDeliveryStream.

use std::sync::Arc;

use millrace_aws::{Call, Empty, Error, Response};
use millrace_aws_model::firehose::{DeleteDeliveryStreamInput, UpdateDestinationInput};
use millrace_aws_model::required;
use millrace_frontend::cluster;
use millrace_security::Operation;

use super::lookup::{alter, authorize, authorize_source, check, find, modify};
use crate::config::destination::{DESTINATION_ID, Destination};
use crate::config_error::ConfigError;
use crate::documents::DeliveryStream;
use crate::record::now_ms;
use crate::service::Firehose;

pub async fn destination(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let request: UpdateDestinationInput = call.decode().map_err(ConfigError::Model)?;
    let name = request.delivery_stream_name.as_str();
    authorize(&call, name, Operation::Alter)?;
    let expected = required("currentDeliveryStreamVersionId", request.current_delivery_stream_version_id.as_deref())?;

    let update = |stream: &mut DeliveryStream| {
        // The caller could otherwise send the source's records to a destination of their own.
        authorize_source(&call, &stream.source.kind)?;
        if expected != stream.version.to_string() {
            let message = format!("The current version of {name} is {}; describe it and try again.", stream.version);
            return Err(Error::new("ConcurrentModificationException", message));
        }
        if request.destination_id.as_deref() != Some(DESTINATION_ID) {
            return Err(Error::invalid_argument(format!("DestinationId must be {DESTINATION_ID}.")));
        }

        let destination = match firehose.decrypt(&stream.destination, &stream.id) {
            Ok(current) => current.update(&request)?,
            // Without the master key, only an update that brings its own secret is complete.
            Err(failure) => {
                let updated = stream.destination.without_secrets().update(&request)?;
                Some(updated).filter(Destination::has_credentials).ok_or(Error::invalid_argument(failure.message))?
            }
        };
        stream.destination = firehose.encrypt(&destination, &stream.id)?;
        stream.version += 1;
        stream.updated = Some(now_ms());
        check(&firehose, stream, &destination)
    };
    modify(&firehose, &call, name, update).await?;
    call.reply(&Empty {})
}

/// The supervisors remove the progress document and the staging topic.
pub async fn delete(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let DeleteDeliveryStreamInput { delivery_stream_name: name } = call.decode()?;
    authorize(&call, &name, Operation::Delete)?;
    let attempt = || async {
        let (stream, version) = find(&firehose, &call, &name).await?;
        Ok(vec![cluster::delete(&stream.key(), version)])
    };
    alter(&firehose, attempt).await?;
    call.reply(&Empty {})
}
