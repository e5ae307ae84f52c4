//! The offsets that a copy has passed without their records. A leader stores them before it appends the next batch.

use std::collections::BTreeMap;
use std::ops::Range;

use millrace_metadata::link::Link;
use millrace_metadata::{Image, TopicId};
use serde::{Deserialize, Serialize};

use crate::comparison::{Differences, Kind};
use crate::documents;
use crate::error::LinkError;
use crate::host::LinkHost;

/// Followed by `<topic id>/<partition>`.
const PREFIX: &str = "gaps/";
/// The log start offsets, and the last stable offsets of compacted topics.
pub(crate) const FIRST_STARTS: &str = "first-starts";
pub(crate) const FIRST_ENDS: &str = "first-ends";

/// By topic and partition: the source's offsets when the copy was created, without those that were 0.
pub(crate) type FirstOffsets = BTreeMap<String, BTreeMap<i32, i64>>;

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Gaps {
    /// From the first to the last record that the source has deleted before it was copied.
    pub deleted: Option<Range<i64>>,
    /// Compaction may have removed a tombstone below this offset. Only a comparison of the keys can tell.
    pub unverified_end: Option<i64>,
}

impl Gaps {
    pub fn doubt_keys(&mut self, end: i64) {
        self.unverified_end = self.unverified_end.max(Some(end));
    }
}

pub(crate) async fn update(
    host: &dyn LinkHost,
    link: &Link,
    partition: (TopicId, i32),
    change: impl FnOnce(&mut Gaps),
) -> Result<(), LinkError> {
    documents::update(host, link, &name(partition.0, partition.1), change).await
}

fn name(topic: TopicId, index: i32) -> String {
    format!("{PREFIX}{topic}/{index}")
}

fn partitions(image: &Image, link: &Link) -> Vec<(TopicId, i32)> {
    let prefix = documents::key(link, PREFIX);
    let partitions = image.documents().under(&prefix).filter_map(|document| {
        let (topic, index) = document.key.strip_prefix(&prefix)?.split_once('/')?;
        Some((topic.parse().ok()?, index.parse().ok()?))
    });
    partitions.collect()
}

pub(crate) async fn forget_deleted_copies(host: &dyn LinkHost, link: &Link) -> Result<(), LinkError> {
    let image = host.image();

    for partition in partitions(&image, link) {
        if image.topic_by_id(&partition.0).is_none() {
            update(host, link, partition, |gaps| *gaps = Gaps::default()).await?;
        }
    }
    Ok(())
}

pub(crate) fn report(image: &Image, link: &Link, differences: &mut Differences) -> Result<(), LinkError> {
    for (id, index) in partitions(image, link) {
        let Some(topic) = image.topic_by_id(&id) else { continue };
        let gaps: Gaps = documents::read(image, link, &name(id, index))?;

        if let Some(Range { start, end }) = gaps.deleted {
            let records = differences.of(Kind::Records);
            records.warning(
                &topic.name,
                "the source deleted records before they were copied",
                "Raise the source's retention or the link's throttle. `millrace link resume` clears this warning.",
            );
            records.note(&topic.name, format!("partition {index} skipped records between offsets {start} and {end}"));
        }
        if gaps.unverified_end.is_some() {
            let what = "compaction may hide a difference from the source, such as a deleted key that is still here";
            let remedy =
                "Compare the keys once the copy has caught up. Otherwise the promotion takes the time for that.";
            let command = format!("millrace link verify {}", link.name);
            differences.of(Kind::Keys).warning(&topic.name, what, remedy).with_command(command);
        }
    }
    Ok(())
}

/// An operator has seen that the source deleted records.
pub(crate) async fn acknowledge(host: &dyn LinkHost, link: &Link) -> Result<(), LinkError> {
    for partition in partitions(&host.image(), link) {
        update(host, link, partition, |gaps| gaps.deleted = None).await?;
    }
    Ok(())
}
