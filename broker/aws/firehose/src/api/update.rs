//! UpdateDestination, DeleteDeliveryStream and the encryption calls.

use std::sync::Arc;

use millrace_aws::{Call, Empty, Error, Response, cluster, validate};
use millrace_security::Operation;
use serde_json::Value;

use super::lookup::{Named, alter, authorize, authorize_source, check, find, modify};
use crate::config::destination::{DESTINATION_ID, Destination};
use crate::config::model::NO_ENCRYPTION;
use crate::documents::DeliveryStream;
use crate::record::now_ms;
use crate::service::Firehose;
use crate::shape::Members;

pub async fn destination(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let request = Value::Object(call.input()?);
    let name = request.text("DeliveryStreamName");
    authorize(&call, name, Operation::Alter)?;
    let expected =
        validate::required("currentDeliveryStreamVersionId", request["CurrentDeliveryStreamVersionId"].as_str())?;
    let update = |stream: &mut DeliveryStream| {
        // The caller could otherwise send the source's records to a destination of their own.
        authorize_source(&call, stream.source.kind, &stream.source.members)?;
        if expected != stream.version.to_string() {
            let message = format!("The current version of {name} is {}; describe it and try again.", stream.version);
            return Err(Error::new("ConcurrentModificationException", message));
        }
        if request.text("DestinationId") != DESTINATION_ID {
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
    let Named { delivery_stream_name: name } = call.input()?;
    authorize(&call, &name, Operation::Delete)?;
    let attempt = || async {
        let (stream, version) = find(&firehose, &call, &name).await?;
        Ok(vec![cluster::delete(&stream.key(), version)])
    };
    alter(&firehose, attempt).await?;
    call.reply(&Empty {})
}

pub async fn start_encryption(firehose: Arc<Firehose>, call: Call) -> Result<Response, Error> {
    stop_encryption(firehose, call).await?;
    Err(Error::invalid_argument(format!("{NO_ENCRYPTION}.")))
}

/// Encryption is always off, so this only checks the name and the caller.
pub async fn stop_encryption(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let Named { delivery_stream_name: name } = call.input()?;
    authorize(&call, &name, Operation::Alter)?;
    find(&firehose, &call, &name).await?;
    call.reply(&Empty {})
}
