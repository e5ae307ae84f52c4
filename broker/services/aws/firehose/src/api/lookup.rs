//! What the handlers share: authorization, and reading and changing a delivery stream's document.

use millrace_aws::allowance::Allowance;
use millrace_aws::{Call, Error, Location};
use millrace_frontend::cluster::{ClusterError, load, put};
use millrace_metadata::command::DocumentChange;
use millrace_metadata::document::VIDEO_TOPIC_PREFIX;
use millrace_metadata::features::{self, KEYS_AND_POLICIES};
use millrace_security::{Operation, ResourceKind, is_protected_topic};

use crate::config::destination::Destination;
use crate::config::pipeline::Pipeline;
use crate::documents::{DeliveryStream, STREAMS, SourceKind, acl_name};
use crate::service::Firehose;

/// As JSON.
const MAX_DESTINATION_BYTES: usize = 128 << 10;
/// With a copy in each plan, this leaves part of the documents' space to the other services.
const MAX_TOTAL_BYTES: usize = 24 << 20;
/// How often a change is tried when others change the same document.
const MAX_CONFLICTS: usize = 20;

pub fn arn(call: &Call, name: &str) -> String {
    call.location.arn("firehose", format_args!("deliverystream/{name}"))
}

/// `operation` is what an ACL must allow.
pub fn authorize(call: &Call, name: &str, operation: Operation) -> Result<(), Error> {
    call.authorize(&arn(call, name), (operation, ResourceKind::Topic, &acl_name(name)))
}

/// The topic of a stream or Kafka source, if the caller may read it. Deliveries run with the broker's rights.
pub fn authorize_source<'a>(call: &Call, kind: &'a SourceKind) -> Result<Option<&'a str>, Error> {
    match kind {
        SourceKind::DirectPut(_) => Ok(None),
        SourceKind::Stream(source) => {
            let resource = Location::resource("kinesis", &source.kinesis_stream_arn);
            let name = resource.and_then(|resource| resource.strip_prefix("stream/"));
            let name = name.ok_or_else(|| Error::invalid_argument("KinesisStreamARN is not the ARN of a stream."))?;
            let arn = call.location.arn("kinesis", format_args!("stream/{name}"));
            call.authorize_action("kinesis:GetRecords", &arn, (Operation::Read, ResourceKind::Topic, name))?;
            Ok(Some(name))
        }
        SourceKind::Kafka(source) => {
            let name = source.topic_name.as_str();
            if name.starts_with(VIDEO_TOPIC_PREFIX) {
                return Err(Error::invalid_argument(
                    "A video stream's topic cannot be a source. Read it with GetMedia.",
                ));
            }

            call.authorize_topic(Operation::Read, name)?;
            // This broker may not know the topic's owner yet.
            if is_protected_topic(name) {
                return Err(Error::invalid_argument(
                    "The topic of a delivery stream or a connector's worker cannot be a source.",
                ));
            }
            Ok(Some(name))
        }
    }
}

/// Whether the caller may read the records. Whoever may change the destination of a DirectPut stream can.
pub fn may_read(call: &Call, stream: &DeliveryStream) -> bool {
    match &stream.source.kind {
        SourceKind::DirectPut(_) => {
            let name = acl_name(&stream.name);
            let by_acl =
                call.would_acls_allow(Operation::Read, &name).max(call.would_acls_allow(Operation::Alter, &name));
            by_acl.unwrap_or_else(|| call.would_allow("UpdateDestination", &arn(call, &stream.name)))
        }
        SourceKind::Stream(source) => {
            let name = source.kinesis_stream_arn.rsplit('/').next().unwrap_or_default();
            let arn = call.location.arn("kinesis", format_args!("stream/{name}"));
            call.would_acls_allow(Operation::Read, name)
                .unwrap_or_else(|| call.would_allow_action("kinesis:GetRecords", &arn))
        }
        SourceKind::Kafka(source) => call.would_allow_topic(Operation::Read, &source.topic_name),
    }
}

/// Checks the rules that span several members, the sizes, and that this broker's settings permit the destination.
pub fn check(firehose: &Firehose, stream: &DeliveryStream, destination: &Destination) -> Result<(), Error> {
    let bytes = destination.to_json().to_string().len();
    if bytes > MAX_DESTINATION_BYTES {
        let why = format!(
            "The destination has {bytes} bytes, and the limit is {MAX_DESTINATION_BYTES}; use fewer mappings and attributes."
        );
        return Err(Error::invalid_argument(why));
    }

    let image = firehose.cluster.image();
    let total: usize = image.documents().under(STREAMS).map(|document| document.value.len()).sum();
    let replaced = image.documents().get(&stream.key()).map_or(0, |document| document.value.len());
    let allowance = Allowance { prefixes: &[STREAMS], count: usize::MAX, bytes: MAX_TOTAL_BYTES };
    if bytes > replaced
        && total - replaced + bytes > MAX_TOTAL_BYTES
        && !allowance.has_reserve_for(&image, &stream.key(), bytes, stream.creator.as_deref())
    {
        let why =
            format!("The descriptions of all delivery streams would exceed {MAX_TOTAL_BYTES} bytes; delete some.");
        return Err(Error::limit_exceeded(why));
    }

    let pipeline = Pipeline::new(destination, &stream.name, stream.version)?;
    pipeline.check_settings(&firehose.outbound.settings).map_err(Error::invalid_argument)?;
    if pipeline.uses_kms() {
        require_kms_keys(firehose)?;
    }
    Ok(())
}

/// Earlier releases would drop a key, and upload objects without it.
pub fn require_kms_keys(firehose: &Firehose) -> Result<(), Error> {
    features::require(&firehose.cluster.image(), KEYS_AND_POLICIES, "KMS keys").map_err(ClusterError::from)?;
    Ok(())
}

pub fn not_found(call: &Call, name: &str) -> Error {
    Error::not_found(format!("Firehose {name} not found under account {}.", call.location.account))
}

/// The delivery stream and its document's version, including changes that other brokers have acknowledged.
pub async fn find(firehose: &Firehose, call: &Call, name: &str) -> Result<(DeliveryStream, u64), Error> {
    load(&*firehose.cluster.current_image().await, STREAMS, name)?.ok_or_else(|| not_found(call, name))
}

/// Applies the changes that `attempt` returns, and starts again after a conflict.
pub async fn alter<F: Future<Output = Result<Vec<DocumentChange>, Error>>>(
    firehose: &Firehose,
    attempt: impl Fn() -> F,
) -> Result<(), Error> {
    for _ in 0..MAX_CONFLICTS {
        match firehose.cluster.alter(attempt().await?).await {
            Err(ClusterError::Conflict) => {}
            result => return Ok(result?),
        }
    }
    Err(ClusterError::Conflict.into())
}

pub async fn modify(
    firehose: &Firehose,
    call: &Call,
    name: &str,
    change: impl Fn(&mut DeliveryStream) -> Result<(), Error>,
) -> Result<(), Error> {
    let attempt = || async {
        let (mut stream, version) = find(firehose, call, name).await?;
        change(&mut stream)?;
        Ok(vec![put(&stream.key(), version, &stream)?])
    };
    alter(firehose, attempt).await
}
