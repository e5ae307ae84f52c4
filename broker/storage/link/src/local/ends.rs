//! The partitions of a link's copies as their leaders have reported them, and which of them are compared with the source.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use millrace_client::name_of;
use millrace_metadata::TopicImage;
use millrace_wire::extensions::CopiedPartition;
use millrace_wire::messages::MetadataResponse;

pub(crate) struct LocalEnds {
    pub(super) topics: HashMap<String, HashMap<i32, CopiedPartition>>,
    pub(super) asked_at: Instant,
}

impl LocalEnds {
    /// `None` unless the partition's leader has responded in the epoch that `topic` has.
    pub fn partition(&self, topic: &TopicImage, index: i32) -> Option<&CopiedPartition> {
        let epoch = topic.partition(index)?.leader_epoch;
        self.topics.get(&*topic.name)?.get(&index).filter(|partition| partition.leader_epoch == epoch)
    }

    /// As [`LocalEnds::partition`], but `None` while the source may have other records at the copy's offsets.
    pub fn verified(&self, topic: &TopicImage, index: i32) -> Option<&CopiedPartition> {
        self.partition(topic, index).filter(|partition| !partition.is_unverified)
    }

    /// As [`LocalEnds::verified`], but also `None` while compaction may hide a restore of the source.
    pub fn proven(&self, topic: &TopicImage, index: i32) -> Option<&CopiedPartition> {
        self.verified(topic, index).filter(|partition| partition.unproven_tail_id == 0)
    }

    /// Marks the partitions as unverified whose source has had an election since they were compared. Their leaders may
    /// not know that yet, because a fetch from a dead broker ends only with a timeout.
    pub fn distrust_former_leaders(&mut self, source: &MetadataResponse) {
        for topic in &source.topics {
            let Some(copies) = self.topics.get_mut(name_of(topic)) else { continue };

            for partition in &topic.partitions {
                if let Some(copy) = copies.get_mut(&partition.partition_index) {
                    copy.is_unverified |= (0..partition.leader_epoch).contains(&copy.verified_source_epoch);
                }
            }
        }
    }

    /// Marks the partitions as unverified whose last fetch is older than a connection to the source. The source may have
    /// been restored in between, and its leader epochs need not show that.
    ///
    /// Returns whether one of them has no error, so that its next fetch should end soon.
    pub fn distrust_fetches_before(&mut self, connected_at: Instant) -> bool {
        let connection_age = self.asked_at.saturating_duration_since(connected_at);
        let mut awaits_fetch = false;

        for copy in self.topics.values_mut().flat_map(HashMap::values_mut) {
            if Duration::from_millis(copy.verified_age_ms.unsigned_abs()) > connection_age {
                copy.is_unverified = true;
                awaits_fetch |= copy.error.is_none();
            }
        }
        awaits_fetch
    }

    /// All partitions of the topic, if each has committed its whole log.
    pub fn committed(&self, topic: &TopicImage) -> Option<Vec<&CopiedPartition>> {
        (0..)
            .take(topic.partitions.len())
            .map(|index| self.partition(topic, index).filter(|it| it.high_watermark == it.log_end_offset))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use millrace_wire::messages::TopicName;
    use millrace_wire::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};

    use super::*;

    fn ends_of(copy: CopiedPartition) -> LocalEnds {
        let topics = HashMap::from([("orders".to_owned(), HashMap::from([(0, copy)]))]);
        LocalEnds { topics, asked_at: Instant::now() }
    }

    #[test]
    fn a_comparison_holds_until_the_next_connection_to_the_source() {
        // An age of 0 also comes from an earlier release, and from a copy that needs no comparison.
        for (verified_age_ms, error, is_unverified, awaits_fetch) in [
            (0, None, false, false),
            (1000, None, false, false),
            (1001, None, true, true),
            (1001, Some("refused"), true, false),
        ] {
            let error = error.map(str::to_owned);
            let mut ends = ends_of(CopiedPartition { verified_age_ms, error, ..CopiedPartition::default() });
            let connected_at = ends.asked_at;
            ends.asked_at += Duration::from_secs(1);

            assert_eq!(ends.distrust_fetches_before(connected_at), awaits_fetch, "{verified_age_ms}");
            assert_eq!(ends.topics["orders"][&0].is_unverified, is_unverified, "{verified_age_ms}");
        }
    }

    #[test]
    fn a_comparison_holds_until_the_sources_next_election() {
        // An epoch of −1 comes from an earlier release, or from a source without epochs.
        for (verified_source_epoch, source_epoch, is_unverified) in
            [(3, 3, false), (3, 4, true), (0, 1, true), (4, 3, false), (-1, 4, false), (3, -1, false)]
        {
            let copy = CopiedPartition { verified_source_epoch, ..CopiedPartition::default() };
            let mut ends = ends_of(copy);
            let partition = MetadataResponsePartition::default().with_leader_epoch(source_epoch);
            let topic = MetadataResponseTopic::default().with_name(Some(TopicName("orders".into())));

            ends.distrust_former_leaders(
                &MetadataResponse::default().with_topics(vec![topic.with_partitions(vec![partition])]),
            );
            assert_eq!(
                ends.topics["orders"][&0].is_unverified, is_unverified,
                "{verified_source_epoch} {source_epoch}"
            );
        }
    }
}
