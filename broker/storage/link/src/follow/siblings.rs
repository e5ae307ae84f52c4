//! The other links from the same source. An ACL or a group can concern the copies of all.

use std::sync::Arc;

use millrace_metadata::Image;
use millrace_metadata::link::Link;

use crate::documents;
use crate::error::LinkError;
use crate::known_groups::{GROUPS, KnownGroups};

pub(super) fn siblings<'a>(image: &'a Image, link: &'a Link) -> impl Iterator<Item = &'a Arc<Link>> {
    image.links().values().filter(|other| other.id != link.id && other.source_cluster_id == link.source_cluster_id)
}

pub(super) fn groups_of_siblings(image: &Image, link: &Link) -> Result<Vec<KnownGroups>, LinkError> {
    siblings(image, link).map(|sibling| documents::read(image, sibling, GROUPS)).collect()
}
