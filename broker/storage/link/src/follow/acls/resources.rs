//! The topics and groups whose rules follow the source's, and those that keep theirs.

use std::collections::BTreeSet;

use millrace_client::name_of;
use millrace_metadata::link::Link;
use millrace_metadata::{ErrorCode, Image, TopicImage};

use crate::access::plan::Resources;
use crate::comparison::Comparison;
use crate::error::{LinkError, code_of};
use crate::follow::pass::is_followed;
use crate::follow::siblings::siblings;
use crate::known_groups::KnownGroups;
use crate::source;
use crate::source::snapshot::Snapshot;

pub(super) async fn topics<'a>(
    image: &'a Image,
    link: &'a Link,
    snapshot: &'a Snapshot,
    last: &Comparison,
) -> Result<Resources<'a>, LinkError> {
    // A promoted topic outlasts its link.
    let ended = image.topics().filter(|topic| topic.copy.is_some() && !is_followed(topic));
    let deleted = link.deleted_topics.iter().filter(|name| image.topic(name).is_none_or(|topic| !is_followed(topic)));
    let mut frozen: BTreeSet<&str> = ended.map(|topic| &*topic.name).chain(deleted.map(String::as_str)).collect();

    let selected = snapshot.metadata.topics.iter().map(name_of);
    let mut followed: BTreeSet<&str> = selected.filter(|name| image.topic(name).is_none()).collect();
    for (topic, _) in image.copies(link.id) {
        let is_lost = snapshot.source_of(topic).is_none() || has_shrunk(snapshot, last, topic);
        let topics = if is_lost { &mut frozen } else { &mut followed };
        topics.insert(&topic.name);
    }

    for sibling in Vec::from_iter(siblings(image, link)) {
        followed.extend(image.copies(sibling.id).map(|(topic, _)| &*topic.name));
        frozen.extend(lost_copies(image, sibling, snapshot).await?);
    }
    Ok(Resources { followed: &followed - &frozen, frozen })
}

/// The copies of another link whose topics the source no longer has.
async fn lost_copies<'a>(image: &'a Image, sibling: &Link, snapshot: &Snapshot) -> Result<Vec<&'a str>, LinkError> {
    let copying = image.copies(sibling.id).filter(|(topic, _)| is_followed(topic));
    let names: Vec<String> = copying.map(|(topic, _)| topic.name.to_string()).collect();
    let metadata = snapshot.client.metadata(Some(&names)).await?;

    let lost = metadata.topics.iter().filter_map(|source| {
        let topic = image.topic(name_of(source))?;
        let is_lost = match code_of(source.error_code) {
            ErrorCode::None => source::is_recreated(source, topic.copy.as_ref()?),
            // A link that follows the ACLs keeps the rules of its own topics.
            ErrorCode::TopicAuthorizationFailed => sibling.acls.is_empty(),
            _ => true,
        };
        is_lost.then_some(&*topic.name)
    });
    Ok(lost.collect())
}

/// The source has lost records, so the copy is about to fail.
fn has_shrunk(snapshot: &Snapshot, last: &Comparison, topic: &TopicImage) -> bool {
    let mut ends = snapshot.ends.of_topic(&topic.name);
    ends.any(|(index, now)| {
        last.source_ends(topic.id, index).is_some_and(|last| now.high_watermark < last.high_watermark)
    })
}

/// A group keeps its rules once it has moved, or one of its topics is promoted.
pub(super) fn groups<'a>(own: &'a KnownGroups, others: &'a [KnownGroups]) -> Resources<'a> {
    let all = others.iter().chain([own]);
    let ended = all.clone().flat_map(|groups| groups.moved.keys().chain(groups.last_copied.keys()));
    let frozen: BTreeSet<&str> = ended.map(String::as_str).collect();

    let copied = all.flat_map(|groups| groups.copied.keys()).map(String::as_str);
    Resources { followed: copied.filter(|id| !frozen.contains(id)).collect(), frozen }
}
