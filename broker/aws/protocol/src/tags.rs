//! Resource tags.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::validate;

/// Tags per resource.
const MAX_TAGS: usize = 50;
const MAX_KEY_CHARS: usize = 128;
const MAX_VALUE_CHARS: usize = 256;

pub type Tags = BTreeMap<String, String>;

/// A tag in the APIs that use lists.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Tag {
    pub key: String,
    #[serde(default)]
    pub value: String,
}

/// Adds or replaces tags. After an error, `tags` must be discarded.
pub fn add(tags: &mut Tags, new: impl IntoIterator<Item = (String, String)>) -> Result<(), Error> {
    for (key, value) in new {
        validate::length("tags.key", key.chars().count(), 1..=MAX_KEY_CHARS)?;
        validate::length("tags.value", value.chars().count(), 0..=MAX_VALUE_CHARS)?;
        if key.starts_with("aws:") {
            return Err(Error::invalid_argument(format!("The tag {key} uses the reserved prefix aws:.")));
        }
        tags.insert(key, value);
        if tags.len() > MAX_TAGS {
            return Err(Error::invalid_argument(format!(
                "A resource cannot have more than {MAX_TAGS} tags; remove some."
            )));
        }
    }

    Ok(())
}

/// The tags whose keys follow `after`.
pub fn after<'a>(tags: &'a Tags, after: Option<&'a str>) -> impl Iterator<Item = Tag> + 'a {
    let later = tags.iter().filter(move |(key, _)| after.is_none_or(|after| key.as_str() > after));
    later.map(|(key, value)| Tag { key: key.clone(), value: value.clone() })
}
