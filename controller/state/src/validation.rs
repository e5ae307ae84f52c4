//! Checks and errors that several commands share.

use std::collections::BTreeMap;

use millrace_metadata::{ApiError, ErrorCode};

pub(crate) fn invalid_request(why: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, why)
}

pub(crate) fn limit_reached(why: String) -> ApiError {
    ApiError::new(ErrorCode::PolicyViolation, why)
}

/// The first item of each key, in request order, with an error if the key is repeated. `what` names the kind of item.
pub(crate) fn distinct<'a, T, K: Ord>(
    items: &'a [T],
    what: &str,
    key: impl Fn(&'a T) -> K,
) -> Vec<(&'a T, Result<(), ApiError>)> {
    let mut positions = BTreeMap::new();
    let mut first = Vec::with_capacity(items.len());
    for item in items {
        let position = *positions.entry(key(item)).or_insert(first.len());
        match first.get_mut(position) {
            Some((_, result)) => {
                *result = Err(invalid_request(format!("The request names this {what} more than once.")))
            }
            None => first.push((item, Ok(()))),
        }
    }

    first
}

pub(crate) fn invalid_config(why: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidConfig, why)
}

pub(crate) fn unknown_topic(name: &str) -> ApiError {
    ApiError::new(ErrorCode::UnknownTopicOrPartition, format!("There is no topic '{name}'."))
}

pub(crate) fn unknown_partition(topic: &str, index: i32) -> ApiError {
    ApiError::new(ErrorCode::UnknownTopicOrPartition, format!("There is no partition {topic}-{index}."))
}
