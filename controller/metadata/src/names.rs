//! Topic name validation and the names of internal topics.

use crate::document::{FIREHOSE_TOPIC_PREFIX, VIDEO_TOPIC_PREFIX};
use crate::error::{ApiError, ErrorCode};
use crate::limits::TOPIC_NAME_MAX;

/// The client id with which a broker reads and writes partitions for the callers of its AWS APIs.
pub const FRONT_END_CLIENT_ID: &str = "__aws";

/// Begins the topics and the group through which the manager's Kafka Connect workers are configured.
pub const CONNECT_PREFIX: &str = "__millrace_connect_";
/// Begins the one of those topics that exactly-once tasks write to themselves.
pub const CONNECT_OFFSETS_PREFIX: &str = "__millrace_connect_offsets_";

/// Holds the committed offsets and the members of consumer groups.
pub const CONSUMER_OFFSETS: &str = "__consumer_offsets";
/// Holds the state of transactions.
pub const TRANSACTION_STATE: &str = "__transaction_state";
/// Holds the state of share groups.
pub const SHARE_GROUP_STATE: &str = "__share_group_state";
/// Holds the lease tables of KCL applications.
pub const LEASE_TABLES: &str = "__lease_tables";
/// Holds the schema registry. Clients see an ordinary topic, as with other registries.
pub const SCHEMAS: &str = "_schemas";
/// In ACLs, a subject of the schema registry is the topic with this prefix and the subject's name.
pub const SUBJECT_PREFIX: &str = "__subject.";

/// Whether clients see the topic as internal.
pub fn is_internal(name: &str) -> bool {
    matches!(name, CONSUMER_OFFSETS | TRANSACTION_STATE | SHARE_GROUP_STATE | LEASE_TABLES)
}

/// Whether a service of the cluster loads its state from the topic. Such a topic is uploaded for restores, and is never
/// evicted.
pub fn is_service_state(name: &str) -> bool {
    SERVICE_STATE.contains(&name)
}

/// The topics for which [`is_service_state`] holds.
pub const SERVICE_STATE: [&str; 5] = [CONSUMER_OFFSETS, TRANSACTION_STATE, SHARE_GROUP_STATE, LEASE_TABLES, SCHEMAS];

/// Whether a service of the cluster uses the name, for a topic or in ACLs. No stream may take it.
pub fn is_reserved(name: &str) -> bool {
    const PREFIXES: [&str; 4] = [CONNECT_PREFIX, FIREHOSE_TOPIC_PREFIX, SUBJECT_PREFIX, VIDEO_TOPIC_PREFIX];

    is_service_state(name) || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Validates a topic name as Kafka does (`clients/…/common/internals/Topic.java`).
///
/// # Errors
/// `INVALID_TOPIC_EXCEPTION`, with the violated rule.
pub fn validate_topic_name(name: &str) -> Result<(), ApiError> {
    if name.is_empty() {
        return Err(invalid_topic("Topic name is invalid: it must not be empty.".to_owned()));
    }
    if name == "." || name == ".." {
        return Err(invalid_topic(format!("Topic name is invalid: '{name}' is not allowed.")));
    }
    if name.len() > TOPIC_NAME_MAX {
        return Err(invalid_topic(format!("Topic name is invalid: it is longer than {TOPIC_NAME_MAX} characters.")));
    }

    if !name.bytes().all(|c| c.is_ascii_alphanumeric() || matches!(c, b'.' | b'_' | b'-')) {
        return Err(invalid_topic(format!(
            "Topic name is invalid: '{name}' contains characters other than ASCII letters, digits, '.', '_' and '-'."
        )));
    }
    Ok(())
}

fn invalid_topic(why: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidTopicException, why)
}

/// Escapes the characters that end a line, control a terminal or reorder text.
pub fn escape_controls(text: &str) -> std::borrow::Cow<'_, str> {
    if !text.contains(is_control) {
        return text.into();
    }
    text.chars().map(|c| if is_control(c) { c.escape_default().to_string() } else { c.to_string() }).collect()
}

fn is_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{200e}' | '\u{200f}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names() {
        for good in ["a", "A.b_c-9", &"x".repeat(249), "..."] {
            assert_eq!(validate_topic_name(good), Ok(()), "{good}");
        }
        for bad in ["", ".", "..", "a b", "a/b", "ä", "a\0", &"x".repeat(250)] {
            assert_eq!(validate_topic_name(bad).unwrap_err().code, ErrorCode::InvalidTopicException, "{bad}");
        }
    }
}
