//! A stream's KMS key. It is only a label for volumes that the operator has encrypted.

use std::sync::Arc;

use millrace_aws::{Call, Empty, Error, Response};
use millrace_aws_model::kinesis::{EncryptionType, StartStreamEncryptionInput, StopStreamEncryptionInput};
use millrace_aws_model::required;
use millrace_security::Operation;

use super::names::StreamRef;
use super::settings::set;
use crate::service::Kinesis;

pub async fn start(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: StartStreamEncryptionInput = call.decode()?;
    let name = StreamRef::new(&input.stream_name, &input.stream_arn).authorize(&call, Operation::AlterConfigs)?;
    let key_id = required("keyId", input.key_id)?;
    if input.encryption_type != EncryptionType::Kms {
        return Err(Error::invalid_argument("EncryptionType must be KMS."));
    }
    kinesis.volumes.accept("EncryptionType KMS")?;
    kinesis.require_keys_and_policies().await?;

    set(&kinesis, name, |stream| stream.kms_key_id = Some(key_id.clone())).await?;
    call.reply(&Empty {})
}

/// Terraform also calls it for a stream without a key.
pub async fn stop(kinesis: Arc<Kinesis>, mut call: Call) -> Result<Response, Error> {
    let input: StopStreamEncryptionInput = call.decode()?;
    let name = StreamRef::new(&input.stream_name, &input.stream_arn).authorize(&call, Operation::AlterConfigs)?;

    set(&kinesis, name, |stream| stream.kms_key_id = None).await?;
    call.reply(&Empty {})
}
