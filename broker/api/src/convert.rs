//! Conversions between `kafka-protocol` field types and Millrace's types.

use millrace_metadata::error::{ApiError, ErrorCode};
use millrace_metadata::ids::{NodeId, TopicId};
use millrace_wire::kp::protocol::StrBytes;
use millrace_wire::messages::{BrokerId, TopicName};
use uuid::Uuid;

pub fn text(value: &str) -> StrBytes {
    StrBytes::from_string(value.to_owned())
}

/// Copies a nullable wire string.
pub fn owned(value: &Option<StrBytes>) -> Option<String> {
    value.as_ref().map(|text| text.to_string())
}

pub fn topic_name(value: &str) -> TopicName {
    TopicName(text(value))
}

pub fn uuid(id: TopicId) -> Uuid {
    Uuid::from_bytes(id.0)
}

pub fn topic_id(id: Uuid) -> TopicId {
    TopicId(*id.as_bytes())
}

pub fn broker_ids(nodes: &[NodeId]) -> Vec<BrokerId> {
    nodes.iter().map(|id| BrokerId(*id)).collect()
}

/// The error code and optional error message of a result.
pub fn error_fields(result: &Result<(), ApiError>) -> (i16, Option<StrBytes>) {
    match result {
        Ok(()) => (ErrorCode::None.code(), None),
        Err(error) => (error.code.code(), specific_message(error)),
    }
}

/// The error's message, or `None` if it equals the code's default. Kafka omits default messages from most responses.
pub fn specific_message(error: &ApiError) -> Option<StrBytes> {
    message_field(error).filter(|message| **message != *error.code.default_message())
}

/// The error's message, or `None` if it is empty.
pub fn message_field(error: &ApiError) -> Option<StrBytes> {
    (!error.message.is_empty()).then(|| text(&error.message))
}
