//! The encoding of commands, outcomes and stored values: CBOR, with serde's names of fields and variants.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// A value of DynamoDB has 32 levels, and so has an expression. Each takes two levels here.
const MAX_DEPTH: usize = 160;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid encoding: {0}")]
pub struct DecodeError(pub(crate) String);

pub fn encode(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    append(&mut bytes, value);
    bytes
}

pub(crate) fn append(bytes: &mut Vec<u8>, value: &impl Serialize) {
    // Writing to memory cannot fail.
    let _ = ciborium::into_writer(value, bytes);
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    ciborium::de::from_reader_with_recursion_limit(bytes, MAX_DEPTH).map_err(|error| DecodeError(error.to_string()))
}
