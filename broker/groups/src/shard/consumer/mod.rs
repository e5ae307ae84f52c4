//! The transitions of consumer groups (`GroupMetadataManager.java`: consumerGroupHeartbeat and below).

mod assignment;
mod classic_members;
mod describe;
mod heartbeat;
mod migration;
mod replay;

use std::sync::Arc;

use millrace_coordinator::{Now, Records, TimerId, Timers};
use millrace_metadata::{ApiError, ErrorCode, Image};

pub use heartbeat::Matcher;

use super::{Group, Shard, TimerKey};
use crate::config::{GroupSettings, group_config};
use crate::consumer::{ConsumerGroup, Member};
use crate::effects::{Effects, Waiters};
use crate::records::consumer_group::{ConsumerKey, Subscription, Value};
use crate::types::Rebalance;

/// The context of one transition of one consumer group.
pub(super) struct Change<'a> {
    id: Arc<str>,
    group: &'a mut ConsumerGroup,
    settings: &'a GroupSettings,
    image: Arc<Image>,
    timers: &'a mut Timers<TimerKey>,
    now: Now,
    records: &'a mut Records,
}

impl<W: Waiters> Shard<W> {
    pub(super) fn consumer_group(&self, id: &str) -> Option<&ConsumerGroup> {
        let Group::Consumer(group) = &self.groups.get(id)?.group else { return None };
        Some(group)
    }

    /// Starts a transition; `None` unless the group exists and is a consumer group.
    pub(super) fn change<'a>(&'a mut self, id: &str, now: Now, records: &'a mut Records) -> Option<Change<'a>> {
        let id = self.groups.get_key_value(id)?.0.clone();
        let Group::Consumer(group) = &mut self.groups.get_mut(&id)?.group else { return None };
        let image = self.images.borrow().clone();
        Some(Change { id, group, settings: &self.settings, image, timers: &mut self.timers, now, records })
    }

    /// Removes the member if `timer` is its session or its deadline.
    pub(super) fn on_consumer_timeout(
        &mut self,
        group: &str,
        id: &Arc<str>,
        timer: TimerId,
        now: Now,
        out: &mut Effects<W>,
    ) {
        let Some(change) = self.change(group, now, &mut out.records) else { return };
        let Some(member) = change.group.members.get_mut(id) else { return };
        let again = || TimerKey::Consumer { group: change.id.clone(), member: id.clone() };
        let cause = if member.deadline == Some(timer) {
            "did not complete a rebalance within max.poll.interval.ms"
        } else if member.session.fire(change.timers, timer, now.monotonic_ms, again) {
            "sent no heartbeat within the session timeout"
        } else {
            return;
        };
        self.fence(group, std::slice::from_ref(id), cause, now, out);
    }

    /// Removes members. If only classic ones remain, the group becomes classic.
    fn fence(&mut self, group: &str, ids: &[Arc<str>], cause: &str, now: Now, out: &mut Effects<W>) {
        let Some(mut change) = self.change(group, now, &mut out.records) else { return };
        let Some(member) = ids.iter().filter_map(|id| change.remove(id)).reduce(|_, last| last) else { return };
        change.drop_unused_regexes();
        let reason = format!("{} {cause}", member.label());
        if change.should_downgrade() {
            self.downgrade(group, Some(reason), now, out);
        } else {
            change.bump(reason);
        }
    }
}

impl Change<'_> {
    /// A group config, or else the broker's setting.
    fn setting(&self, name: &str, default: i32) -> i32 {
        group_config(&self.image, &self.id, name).unwrap_or(default)
    }

    fn put(&mut self, key: ConsumerKey<&str>, value: &impl Value) {
        self.records.put(|out| key.encode(out, &self.id), |out| value.encode(out));
    }

    fn delete(&mut self, key: ConsumerKey<&str>) {
        self.records.delete(|out| key.encode(out, &self.id));
    }

    /// Starts a new group epoch. A later heartbeat computes its assignment.
    fn bump(&mut self, reason: String) {
        self.group.epoch.0 += 1;
        tracing::info!(group = &*self.id, epoch = self.group.epoch.0, reason, "starting a new group epoch");
        self.group.last_rebalance = Some(Rebalance { at_ms: self.now.wall_ms, reason });
        self.put(ConsumerKey::Epoch, &{ self.group.epoch });
    }

    fn check_capacity(&self, id: &str, instance_id: Option<&str>) -> Result<(), ApiError> {
        let group = &*self.group;
        let max = self.settings.consumer.max_size;
        let is_known =
            group.members.contains_key(id) || instance_id.is_some_and(|i| group.static_members.contains_key(i));
        if is_known || group.members.len() < max {
            return Ok(());
        }
        Err(ApiError::new(
            ErrorCode::GroupMaxSizeReached,
            format!("The group has {max} members, the limit of group.consumer.max.size."),
        ))
    }

    /// Stores a member with all its records.
    fn add(&mut self, id: Arc<str>, member: Member) {
        self.put(ConsumerKey::Member(&id), &member.subscription);
        self.put(ConsumerKey::Target(&id), &member.target);
        self.put(ConsumerKey::Current(&id), &member.current);
        self.group.insert(id.clone(), member);
        self.restart_session(&id);
    }

    fn remove(&mut self, id: &str) -> Option<Member> {
        let mut member = self.group.remove(id)?;
        member.session.cancel(self.timers);
        if let Some(timer) = member.deadline.take() {
            self.timers.cancel(timer);
        }
        for key in [ConsumerKey::Current(id), ConsumerKey::Target(id), ConsumerKey::Member(id)] {
            self.delete(key);
        }
        Some(member)
    }

    /// Gives the partitions of a static member to its successor.
    fn replace(&mut self, old_id: &str, id: &Arc<str>) {
        if let Some(mut member) = self.remove(old_id) {
            member.current.epoch = 0;
            member.current.previous_epoch = 0;
            self.add(id.clone(), member);
        }
    }

    /// Adds or updates a member. Returns whether its topics changed.
    fn subscribe(&mut self, id: &Arc<str>, subscription: Subscription) -> bool {
        let old = self.group.members.get(id).map(|member| &member.subscription);
        if old == Some(&subscription) {
            return false;
        }

        let is_changed = match old {
            Some(old) => (&old.topics, &old.regex) != (&subscription.topics, &subscription.regex),
            None => self.group.topics_of(&subscription).next().is_some(),
        };
        let cause = if old.is_some() { "changed its subscription" } else { "joined" };
        self.put(ConsumerKey::Member(id), &subscription);

        let member = Member { subscription, ..self.group.remove(id).unwrap_or_default() };
        let reason = format!("{} {cause}", member.label());
        self.group.insert(id.clone(), member);
        self.restart_session(id);
        if is_changed {
            self.drop_unused_regexes();
            self.bump(reason);
        }
        is_changed
    }

    fn drop_unused_regexes(&mut self) {
        let is_unused =
            |regex: &&String| self.group.members.values().all(|member| member.subscription.regex != **regex);
        for regex in Vec::from_iter(self.group.regexes.keys().filter(is_unused).cloned()) {
            self.group.regexes.remove(&regex);
            self.delete(ConsumerKey::Regex(&regex));
        }
    }

    fn restart_session(&mut self, id: &Arc<str>) {
        let timeout_ms = self.setting("consumer.session.timeout.ms", self.settings.consumer.session_timeout_ms);
        let Some(member) = self.group.members.get_mut(id) else { return };
        let timeout_ms = member.subscription.classic.as_ref().map_or(timeout_ms, |classic| classic.session_timeout_ms);
        let key = || TimerKey::Consumer { group: self.id.clone(), member: id.clone() };
        member.session.reset(self.timers, self.now.monotonic_ms + i64::from(timeout_ms), key);
    }

    /// Starts the member's rebalance timeout unless it is running, or stops it.
    fn set_deadline(&mut self, id: &Arc<str>, is_needed: bool) {
        let Some(member) = self.group.members.get_mut(id) else { return };
        if is_needed {
            let at_ms = self.now.monotonic_ms + i64::from(member.subscription.rebalance_timeout_ms);
            let key = || TimerKey::Consumer { group: self.id.clone(), member: id.clone() };
            member.deadline.get_or_insert_with(|| self.timers.set(at_ms, key()));
        } else if let Some(timer) = member.deadline.take() {
            self.timers.cancel(timer);
        }
    }

    /// Writes tombstones for all records of the group, and stops its timers.
    pub(super) fn clear(&mut self) {
        for id in Vec::from_iter(self.group.members.keys().cloned()).iter() {
            drop(self.remove(id));
        }
        self.drop_unused_regexes();
        self.delete(ConsumerKey::AssignmentEpoch);
        self.delete(ConsumerKey::Epoch);
    }
}
