//! Resource tags.

use std::collections::BTreeMap;

#[doc(hidden)]
pub use crate::compat::in_tags::*;
use millrace_aws_model::{Problem, Violation};

use crate::error::Error;

/// Tags per resource.
const MAX_TAGS: usize = 50;
const MAX_KEY_CHARS: i64 = 128;
const MAX_VALUE_CHARS: i64 = 256;

pub type Tags = BTreeMap<String, String>;

/// Adds or replaces tags. After an error, `tags` must be discarded.
pub fn add(tags: &mut Tags, new: impl IntoIterator<Item = (String, String)>) -> Result<(), Error> {
    for (key, value) in new {
        check_length("tags.key", &key, 1, MAX_KEY_CHARS)?;
        check_length("tags.value", &value, 0, MAX_VALUE_CHARS)?;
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

/// Not every service model has these bounds.
fn check_length(path: &str, text: &str, min: i64, max: i64) -> Result<(), Violation> {
    let length = text.chars().count() as i64;
    if (min..=max).contains(&length) {
        return Ok(());
    }
    Err(Violation { path: path.to_owned(), problem: Problem::Length { min, max, is_below: length < min } })
}

/// The tags whose keys follow `after`.
pub fn after<'a>(tags: &'a Tags, after: Option<&'a str>) -> impl Iterator<Item = (&'a String, &'a String)> {
    tags.iter().filter(move |(key, _)| after.is_none_or(|after| key.as_str() > after))
}
