//! Clients and other registries write `null` for members that they do not set.

use serde::{Deserialize, Deserializer};

pub fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(from: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}
