//! The invariants of consumer groups, checked on what their members are told.
//!
//! A member may go on consuming after its coordinator has removed it, so exclusive ownership holds only between members
//! with a lease: a session that cannot have expired at any coordinator.

use std::collections::{BTreeMap, BTreeSet};

use millrace_groups::types::{Assignment, ConsumerGroupDescription, Partition};
use millrace_metadata::Image;
use millrace_metadata::names::is_internal;

use crate::group_member::GroupMember;
use crate::invariants::Violation;

pub const SESSION_TIMEOUT_MS: i32 = 1_500;

pub const ONE_OWNER: &str = "a partition has one owner per epoch";
pub const EXCLUSIVE: &str = "a partition is assigned only after its owner has revoked it";
pub const STAYS: &str = "a member with a live session stays in its group";
pub const EPOCHS: &str = "a member's epoch never decreases";
pub const CONVERGES: &str = "a consumer group converges";

#[derive(Debug, Default)]
pub struct Ownership {
    /// By group, epoch and partition.
    owners: BTreeMap<(String, i32, Partition), String>,
    /// When each member's lease ends, in µs.
    leases: BTreeMap<String, u64>,
    /// Members for which the protocol promises nothing, as in Kafka: a deposed coordinator answered them, or an
    /// abandoned heartbeat overtook a later one.
    unprotected: BTreeSet<String>,
    /// The members with such a heartbeat.
    reordered: BTreeSet<String>,
    /// The number of each member's latest heartbeat that reached a broker.
    arrived: BTreeMap<String, u64>,
    /// The broker that last answered each group as its coordinator.
    coordinators: BTreeMap<String, i32>,
    /// How often a partition got another owner.
    pub handovers: u64,
    /// How often a group got another coordinator.
    pub failovers: u64,
    last_owners: BTreeMap<(String, Partition), String>,
}

impl Ownership {
    pub fn heartbeat_arrived(&mut self, member: &str, number: u64) {
        let latest = self.arrived.entry(member.to_owned()).or_default();
        if number <= std::mem::replace(latest, number.max(*latest)) {
            self.unprotected.insert(member.to_owned());
            self.reordered.insert(member.to_owned());
        }
    }

    /// As in Kafka, an abandoned heartbeat can bring back an earlier subscription, which the member does not correct.
    pub fn as_subscribed(&self, member: &GroupMember, group: Option<&ConsumerGroupDescription>) -> GroupMember {
        let mut member = member.clone();
        let known = group.and_then(|group| group.members.iter().find(|known| known.member_id == member.id));
        if let Some(known) = known.filter(|_| self.reordered.contains(&member.id)) {
            member.topics.clone_from(&known.topics);
        }
        member
    }

    pub fn claim(&mut self, group: &str, epoch: i32, partition: Partition, member: &str) -> Result<(), Violation> {
        let owner = self.owners.entry((group.to_owned(), epoch, partition)).or_insert_with(|| member.to_owned());
        if owner == member {
            return Ok(());
        }
        Err(Violation::new(ONE_OWNER, format!("{group}: {owner} and {member} both got {partition:?} in epoch {epoch}")))
    }

    fn has_lease(&self, member: &GroupMember, now: u64) -> bool {
        let is_protected = !member.has_stopped && !member.is_slow && !self.unprotected.contains(&member.id);
        is_protected && self.leases.get(&member.id).is_some_and(|end| now < *end)
    }

    /// Checks a member that has just accepted a response. `coordinator` is `None` if a deposed one sent it.
    pub fn check_accepted<'a>(
        &mut self,
        (member, sent_epoch): (&GroupMember, i32),
        coordinator: Option<i32>,
        all: impl Iterator<Item = &'a GroupMember>,
        now: u64,
    ) -> Result<(), Violation> {
        let GroupMember { group, id, epoch, .. } = member;
        if *epoch < sent_epoch {
            return Err(Violation::new(EPOCHS, format!("{id} went from {sent_epoch} to {epoch}")));
        }
        for partition in &member.assigned {
            self.claim(group, *epoch, *partition, member.owner())?;
            let previous = self.last_owners.insert((group.clone(), *partition), id.clone());
            self.handovers += u64::from(previous.is_some_and(|previous| previous != *id));
        }
        let Some(coordinator) = coordinator else {
            self.unprotected.insert(id.clone());
            return Ok(());
        };
        let previous = self.coordinators.insert(group.clone(), coordinator);
        self.failovers += u64::from(previous.is_some_and(|previous| previous != coordinator));
        // The coordinator's clock has millisecond resolution.
        self.leases.insert(id.clone(), member.sent.1 + (SESSION_TIMEOUT_MS as u64 - 1) * 1_000);
        let mut others = all.filter(|other| other.group == *group && other.id != *id && self.has_lease(other, now));
        match others.find(|other| self.has_lease(member, now) && !other.owned.is_disjoint(&member.owned)) {
            Some(other) => Err(Violation::new(EXCLUSIVE, format!("{member:?} overlaps {other:?}"))),
            None => Ok(()),
        }
    }

    /// Checks a member that the current coordinator does not know.
    pub fn check_unknown(&self, member: &GroupMember, now: u64) -> Result<(), Violation> {
        if self.has_lease(member, now) { Err(Violation::new(STAYS, format!("{member:?}"))) } else { Ok(()) }
    }
}

/// The final check of one group: the coordinator and the running members agree on the current epoch's assignment, which
/// gives each partition of a subscribed topic to one subscriber.
pub fn check_converged(
    members: &[GroupMember],
    group: Option<ConsumerGroupDescription>,
    image: &Image,
) -> Result<(), Violation> {
    let fail = |what: &str| Err(Violation::new(CONVERGES, format!("{what}: {members:?} in {group:?}")));
    let Some(described) = &group else { return fail("no coordinator has the group") };
    let known = described.members.iter().map(|m| (&m.member_id, m.epoch, &m.assignment, &m.target));
    let running = members.iter().map(|m| (&m.id, m.epoch, &m.owned, &m.assigned));
    if BTreeSet::from_iter(known) != BTreeSet::from_iter(running) {
        return fail("the members and the coordinator disagree");
    }
    if members.iter().any(|member| member.epoch != described.epoch || member.owned != member.assigned) {
        return fail("a member is behind");
    }
    let mut subscribed = Assignment::new();
    for topic in image.topics().filter(|topic| !is_internal(&topic.name)) {
        let subscribers = || members.iter().filter(|member| member.subscribes(&topic.name));
        for partition in (0..topic.partitions.len() as i32).map(|index| (topic.id, index)) {
            if subscribers().next().is_some() && !subscribers().any(|member| member.owned.contains(&partition)) {
                return fail(&format!("no subscriber owns {partition:?}"));
            }
            subscribed.extend(subscribers().next().map(|_| partition));
        }
    }
    if members.iter().map(|member| member.owned.len()).sum::<usize>() != subscribed.len() {
        return fail("a partition is owned twice, or without a subscription");
    }
    Ok(())
}
