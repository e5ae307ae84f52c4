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
    /// Not 0 if compaction may also hide a restore of the source. Each such comparison of the last batch has a new id.
    #[serde(default)]
    pub unproven_tail_id: i64,
}

impl Gaps {
    pub fn doubt_keys(&mut self, end: i64) {
        self.unverified_end = self.unverified_end.max(Some(end));
    }

    pub fn doubt_tail(&mut self, end: i64) {
        self.doubt_keys(end);
        self.unproven_tail_id = rand::random_range(1..=i64::MAX);
    }

    /// The keys below `end` were equal. If the id has changed since, the source may have been restored meanwhile.
    pub fn confirm_keys(&mut self, end: i64, unproven_tail_id: i64) {
        if self.unverified_end <= Some(end) && self.unproven_tail_id == unproven_tail_id {
            self.unverified_end = None;
            self.unproven_tail_id = 0;
        }
    }
}

pub(crate) fn read(image: &Image, link: &Link, partition: (TopicId, i32)) -> Result<Gaps, LinkError> {
    documents::read(image, link, &name(partition.0, partition.1))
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
        let gaps = read(image, link, (id, index))?;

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
            let what = if gaps.unproven_tail_id == 0 || !topic.is_read_only() {
                "compaction may hide a difference from the source, such as a deleted key that is still here"
            } else {
                "compaction may hide a restore of the source, so group offsets wait until the keys are compared"
            };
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_keys_remove_only_the_doubts_from_before_their_comparison() {
        let mut gaps = Gaps::default();
        gaps.doubt_keys(10);
        gaps.confirm_keys(9, 0);
        assert_eq!(gaps.unverified_end, Some(10));

        for _ in 0..2 {
            let earlier = gaps.unproven_tail_id;
            gaps.doubt_tail(10);
            gaps.confirm_keys(10, earlier);
            assert_eq!(gaps.unverified_end, Some(10));
        }

        gaps.confirm_keys(10, gaps.unproven_tail_id);
        assert_eq!(gaps, Gaps::default());
    }

    #[test]
    fn a_document_may_lack_the_id() {
        let gaps: Gaps = serde_json::from_str(r#"{"deleted":null,"unverified_end":7}"#).unwrap();
        assert_eq!(gaps, Gaps { unverified_end: Some(7), ..Gaps::default() });
    }
}
