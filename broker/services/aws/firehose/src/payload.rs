//! Encodes and decodes the JSON that Firehose exchanges with other systems.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// Members are sorted by name, flattened ones too.
pub fn encode(payload: &impl Serialize) -> String {
    // Only a map whose keys are not strings can fail.
    serde_json::to_value(payload).unwrap_or_default().to_string()
}

/// For `deserialize_with`: a member of another type counts as absent, and does not fail the response.
pub fn lenient<'de, T: DeserializeOwned + Default, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    Ok(T::deserialize(Value::deserialize(deserializer)?).unwrap_or_default())
}
