//! Tags: pairs of a name and a text.

use webm_iterable::matroska_spec::MatroskaSpec as Element;

use super::ebml::{self, TAGS};
use super::error::MediaError;

/// Starts the names of the tags that GetMedia adds.
pub const AWS_TAG_PREFIX: &str = "AWS_KINESISVIDEO_";
const TAG: u32 = 0x7373;
const SIMPLE_TAG: u32 = 0x67C8;
const TAG_NAME: u32 = 0x45A3;
const TAG_STRING: u32 = 0x4487;

/// The pairs in a Tags element.
pub fn read_tags(element: &[u8]) -> Result<Vec<(String, String)>, MediaError> {
    let mut tags: Vec<(String, String)> = Vec::new();
    ebml::visit(element, |element| match (element, tags.last_mut()) {
        (Element::TagName(name), _) => tags.push((name, String::new())),
        (Element::TagString(text), Some((_, value))) => *value = text,
        _ => {}
    })?;
    Ok(tags)
}

/// A Tags element. Each name gets [`AWS_TAG_PREFIX`].
pub fn write_tags(tags: &[(&str, String)]) -> Vec<u8> {
    let simple_tag = |(name, value): &(&str, String)| {
        let name = ebml::write(TAG_NAME, format!("{AWS_TAG_PREFIX}{name}").as_bytes());
        ebml::write(SIMPLE_TAG, &[name, ebml::write(TAG_STRING, value.as_bytes())].concat())
    };
    ebml::write(TAGS, &ebml::write(TAG, &tags.iter().flat_map(simple_tag).collect::<Vec<_>>()))
}
