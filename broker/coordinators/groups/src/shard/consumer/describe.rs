//! ConsumerGroupDescribe.

use super::assignment::assignor_of;
use crate::consumer::Member;
use crate::effects::Waiters;
use crate::shard::Shard;
use crate::types::{ConsumerDescription, ConsumerGroupDescription};

impl<W: Waiters> Shard<W> {
    /// `None` unless the group exists and is a consumer group.
    pub fn describe_consumer_group(&self, id: &str) -> Option<ConsumerGroupDescription> {
        let group = self.consumer_group(id)?;
        Some(ConsumerGroupDescription {
            state: group.state(),
            epoch: group.epoch.0,
            assignment_epoch: group.assignment.0,
            assignor: assignor_of(group, &self.settings).map_or("", |(name, _)| name),
            members: group.members.iter().map(|(id, member)| describe(id, member)).collect(),
            last_rebalance: group.last_rebalance.clone(),
        })
    }
}

fn describe(id: &str, member: &Member) -> ConsumerDescription {
    let subscription = member.subscription.clone();
    let current = &member.current;
    ConsumerDescription {
        member_id: id.to_string(),
        instance_id: subscription.instance_id,
        rack_id: subscription.rack_id,
        epoch: current.epoch,
        client_id: subscription.client_id,
        client_host: subscription.client_host,
        topics: subscription.topics,
        regex: subscription.regex,
        assignment: current.assigned.keys().chain(current.revoking.keys()).copied().collect(),
        target: member.target.clone(),
        is_classic: member.is_classic(),
    }
}
