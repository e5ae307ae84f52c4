//! StreamsGroupDescribe.

use crate::effects::Waiters;
use crate::shard::Shard;
use crate::streams::{StreamsGroupDescription, StreamsMemberDescription};

impl<W: Waiters> Shard<W> {
    /// `None` unless the group exists and is a streams group.
    pub fn describe_streams_group(&self, id: &str) -> Option<StreamsGroupDescription> {
        let group = self.streams_group(id)?;
        let image = self.images.borrow();
        let mut topology = group.topology.as_deref().cloned().unwrap_or_default();
        topology.subtopologies.sort_by(|a, b| a.subtopology_id.cmp(&b.subtopology_id));
        for sub in topology.subtopologies.iter_mut().filter(|_| group.is_ready()) {
            for topic in sub.repartition_source_topics.iter_mut().chain(&mut sub.state_changelog_topics) {
                if let Some(known) = image.topic(&topic.name) {
                    topic.partitions = known.partitions.len() as i32;
                }
            }
        }

        let members = group.members.iter().map(|(id, member)| StreamsMemberDescription {
            id: id.to_string(),
            epoch: member.current.epoch,
            metadata: member.metadata.clone(),
            assignment: member.current.assigned.keys().cloned().collect(),
            target: member.target.clone(),
            offsets: member.offsets.clone(),
        });

        Some(StreamsGroupDescription {
            state: group.state(),
            epoch: group.metadata.epoch,
            assignment_epoch: group.assignment.assignment_epoch,
            topology,
            members: members.collect(),
            last_rebalance: group.last_rebalance.clone(),
        })
    }
}
