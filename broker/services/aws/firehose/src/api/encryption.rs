//! A delivery stream's KMS key. It is only a label for volumes that the operator has encrypted.

use std::sync::Arc;

use millrace_aws::{Call, Empty, Error, Response};
use millrace_aws_model::firehose::{
    DeliveryStreamEncryptionConfiguration, DeliveryStreamEncryptionConfigurationInput, DeliveryStreamEncryptionStatus,
    KeyType, StartDeliveryStreamEncryptionInput, StopDeliveryStreamEncryptionInput,
};
use millrace_frontend::cluster::load;
use millrace_security::Operation;

use super::lookup::{authorize, find, modify, require_kms_keys};
use crate::documents::{DeliveryStream, STREAMS, SourceKind};
use crate::service::Firehose;

pub async fn start(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let input: StartDeliveryStreamEncryptionInput = call.decode()?;
    let name = &input.delivery_stream_name;
    authorize(&call, name, Operation::Alter)?;

    let aws_owned = DeliveryStreamEncryptionConfigurationInput { key_arn: None, key_type: KeyType::AwsOwnedCmk };
    let key = input.delivery_stream_encryption_configuration_input.unwrap_or(aws_owned);
    let start = |stream: &mut DeliveryStream| {
        check_key(&firehose, &stream.source.kind, &key)?;
        stream.encryption = Some(key.clone());
        Ok(())
    };
    modify(&firehose, &call, name, start).await?;
    call.reply(&Empty {})
}

pub async fn stop(firehose: Arc<Firehose>, mut call: Call) -> Result<Response, Error> {
    let StopDeliveryStreamEncryptionInput { delivery_stream_name: name } = call.decode()?;
    authorize(&call, &name, Operation::Alter)?;

    let stop = |stream: &mut DeliveryStream| {
        stream.encryption = None;
        Ok(())
    };
    if find(&firehose, &call, &name).await?.0.encryption.is_some() {
        modify(&firehose, &call, &name, stop).await?;
    }
    call.reply(&Empty {})
}

pub fn check_key(
    firehose: &Firehose,
    source: &SourceKind,
    key: &DeliveryStreamEncryptionConfigurationInput,
) -> Result<(), Error> {
    firehose.outbound.settings.volumes.accept("Server-side encryption")?;
    if !matches!(source, SourceKind::DirectPut(_)) {
        return Err(Error::invalid_argument(
            "Only a DirectPut stream has a key of its own; encrypt the source instead.",
        ));
    }
    if key.key_arn.is_some() != (key.key_type == KeyType::CustomerManagedCmk) {
        return Err(Error::invalid_argument("Give KeyARN with the KeyType CUSTOMER_MANAGED_CMK, and only with that."));
    }
    require_kms_keys(firehose)
}

/// Reads the document only on encrypted volumes.
pub fn is_encrypted(firehose: &Firehose, name: &str) -> bool {
    let stored = || load::<DeliveryStream>(&firehose.cluster.image(), STREAMS, name).ok().flatten();
    firehose.outbound.settings.volumes.is_encrypted && stored().is_some_and(|(stream, _)| stream.encryption.is_some())
}

pub fn description(firehose: &Firehose, stream: &DeliveryStream) -> DeliveryStreamEncryptionConfiguration {
    let key = firehose.outbound.settings.volumes.shown(stream.encryption.as_ref());
    let status =
        if key.is_some() { DeliveryStreamEncryptionStatus::Enabled } else { DeliveryStreamEncryptionStatus::Disabled };

    DeliveryStreamEncryptionConfiguration {
        key_arn: key.and_then(|key| key.key_arn.clone()),
        key_type: key.map(|key| key.key_type),
        status: Some(status),
    }
}
