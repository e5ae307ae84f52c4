//! Documents as JSON values.

use millrace_metadata::command::DocumentChange;
use millrace_metadata::document::{ABSENT, Document};
use millrace_metadata::{ApiError, ErrorCode, Image};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::error::ClusterError;

fn invalid(key: &str, error: &serde_json::Error) -> ClusterError {
    ClusterError::Rejected(ApiError::new(
        ErrorCode::InvalidRequest,
        format!("The stored form of {key} is invalid: {error}"),
    ))
}

pub fn parse<T: DeserializeOwned>(document: &Document) -> Result<T, ClusterError> {
    serde_json::from_str(&document.value).map_err(|error| invalid(&document.key, &error))
}

/// A document's value and version.
pub fn load<T: DeserializeOwned>(image: &Image, prefix: &str, name: &str) -> Result<Option<(T, u64)>, ClusterError> {
    let document = image.documents().get(&format!("{prefix}{name}"));
    document.map(|document| Ok((parse(document)?, document.version))).transpose()
}

/// The change that stores `value`, if the document has the version `expected`, which may be [`ABSENT`].
pub fn put(key: &str, expected: u64, value: &impl Serialize) -> Result<DocumentChange, ClusterError> {
    let value = serde_json::to_string(value).map_err(|error| invalid(key, &error))?;
    // The second half of a random UUID is never zero.
    let version = uuid::Uuid::new_v4().as_u64_pair().1;
    Ok(DocumentChange { value: Some(value), version, ..delete(key, expected) })
}

/// The change that deletes a document and its topic.
pub fn delete(key: &str, expected: u64) -> DocumentChange {
    DocumentChange { key: key.to_owned(), expected, version: ABSENT, value: None, create_topic: None, layout: None }
}
