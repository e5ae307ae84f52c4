//! Requests that several verbs make.

pub mod acls;
pub mod advice;
pub mod arrivals;
pub mod balance;
pub mod brokers;
pub mod configs;
pub mod coordinator;
pub mod elections;
pub mod follow;
pub mod groups;
pub mod growth;
pub mod lifecycle;
pub mod log_dirs;
pub mod moment;
pub mod offsets;
pub mod operations;
pub mod placement;
pub mod quorum;
pub mod quotas;
pub mod reassign;
pub mod settings;
pub mod stamps;
pub mod throttle;
pub mod trial;
pub mod users;

use std::time::{SystemTime, UNIX_EPOCH};

use millrace_wire::kp::messages::MetadataResponse;
use millrace_wire::kp::messages::metadata_response::MetadataResponseTopic;

use crate::access::Session;
use crate::frame::{Error, check};

/// Longest that the cluster may take for a change, in milliseconds.
pub const CHANGE_MS: i32 = 30_000;

/// Milliseconds since 1970.
pub fn now_ms() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}

/// A few names in one line, and how many there are besides.
pub fn some(names: impl IntoIterator<Item = String>) -> String {
    const SHOWN: usize = 3;
    let names: Vec<String> = names.into_iter().collect();
    let rest = names.len().saturating_sub(SHOWN);
    let shown = names.iter().take(SHOWN).cloned().collect::<Vec<_>>().join(", ");
    if rest > 0 { format!("{shown} and {rest} more") } else { shown }
}

/// The name of a topic, which newer versions of the protocol may leave out.
pub fn name_of(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_ref().map_or("", |name| name.as_str())
}

/// These topics, or all of them without the internal ones where none is named; sorted by name.
///
/// # Errors
/// With the first topic that does not exist or may not be seen.
pub async fn topics(session: &mut Session, names: &[String]) -> Result<MetadataResponse, Error> {
    let wanted = (!names.is_empty()).then_some(names);
    let mut metadata = session.metadata(wanted).await?;
    metadata.topics.retain(|topic| wanted.is_some() || !topic.is_internal);
    metadata.topics.sort_by(|a, b| name_of(a).cmp(name_of(b)));
    for topic in &metadata.topics {
        check(&format!("topic {}", name_of(topic)), topic.error_code, None)?;
    }
    Ok(metadata)
}
