//! This broker's share sessions and share partitions. A share partition is loaded by its first fetch and dropped after
//! the last session of its group.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use millrace_metadata::{ErrorCode, TopicId};
use millrace_net::Conn;
use millrace_share::{
    Closed, Owner, Rules, SessionKey, SessionView, Sessions, ShareKey, SharePartition, TopicPartition,
};
use parking_lot::Mutex;

use super::hosted::Hosted;

/// A session may name this many partitions more than the cluster has, because a client's metadata can be newer.
const MAX_UNKNOWN_PARTITIONS: usize = 1_000;

#[derive(Default)]
pub struct Registry(pub(crate) Mutex<State>);

#[derive(Default)]
pub(crate) struct State {
    pub sessions: Sessions<Weak<Conn>>,
    pub partitions: BTreeMap<ShareKey, Arc<Hosted>>,
    pub has_sweeper: bool,
    pub is_stopped: bool,
}

/// The settings of a group.
pub type RulesOf<'a> = &'a dyn Fn(&str) -> Rules;

impl State {
    fn of_group(&self, group: &Arc<str>) -> impl Iterator<Item = &Arc<Hosted>> {
        let first = ShareKey { group: group.clone(), topic: TopicId::default(), partition: i32::MIN };
        self.partitions.range(first..).take_while(move |(key, _)| key.group == *group).map(|(_, hosted)| hosted)
    }

    /// Releases the locks of a session that has ended.
    fn release(&self, Closed { group, owner }: &Closed, rules: &Rules) {
        for hosted in self.of_group(group) {
            hosted.change(rules, |state| state.release_all(*owner, rules));
        }
    }

    fn retire_unused(&self, group: &Arc<str>) {
        if !self.sessions.has_group(group) {
            for hosted in self.of_group(group) {
                hosted.retire();
            }
        }
    }

    pub fn close_disconnected(&mut self, rules: RulesOf<'_>) {
        let closed = self.sessions.close_disconnected(has_ended);
        for session in closed.iter() {
            self.release(session, &rules(&session.group));
        }
        for session in closed.iter() {
            self.retire_unused(&session.group);
        }
    }

    /// Opens a session, which lasts no longer than `conn`.
    pub fn open(
        &mut self,
        key: SessionKey<'_>,
        conn: &Arc<Conn>,
        max_sessions: usize,
        rules: RulesOf<'_>,
    ) -> Result<(), ErrorCode> {
        if self.sessions.count() >= max_sessions || self.sessions.connection(key).is_some_and(has_ended) {
            self.close_disconnected(rules);
        }
        self.sessions.open(key, Arc::downgrade(conn), max_sessions)?;
        // A session of a former member may have kept the partitions loaded while the offsets were reset. The write is
        // then fenced.
        let rules = rules(key.0);
        for hosted in self.of_group(&key.0.into()) {
            hosted.change(&rules, SharePartition::touch);
        }
        Ok(())
    }
}

fn has_ended(conn: &Weak<Conn>) -> bool {
    conn.strong_count() == 0
}

impl Registry {
    /// Counts a request of a session. `cluster_partitions` bounds its size. See [`Sessions::advance`].
    pub fn advance(
        &self,
        key: SessionKey<'_>,
        epoch: i32,
        added: &[TopicPartition],
        forgotten: &[TopicPartition],
        cluster_partitions: usize,
    ) -> Result<[SessionView; 2], ErrorCode> {
        let sessions = &mut self.0.lock().sessions;
        if sessions.connection(key).is_some_and(has_ended) {
            return Err(ErrorCode::ShareSessionNotFound);
        }
        sessions.advance(key, epoch, added, forgotten, cluster_partitions + MAX_UNKNOWN_PARTITIONS)
    }

    /// Whether the session whose locks have this owner is still open.
    pub fn is_open(&self, key: SessionKey<'_>, owner: Owner) -> bool {
        self.0.lock().sessions.owner(key) == Some(owner)
    }

    /// Ends a session and releases its records.
    pub fn close(&self, key: SessionKey<'_>, rules: &Rules) {
        let mut state = self.0.lock();
        if let Some(closed) = state.sessions.close(key) {
            state.release(&closed, rules);
            state.retire_unused(&closed.group);
        }
    }

    /// A share partition that is in use.
    pub fn get(&self, key: &ShareKey) -> Option<Arc<Hosted>> {
        self.0.lock().partitions.get(key).filter(|hosted| hosted.is_open()).cloned()
    }

    /// The number of sessions and of share partitions.
    pub fn counts(&self) -> (usize, usize) {
        let state = self.0.lock();
        (state.sessions.count(), state.partitions.len())
    }

    /// Ends all tasks.
    pub fn shutdown(&self) {
        let mut state = self.0.lock();
        state.is_stopped = true;
        for hosted in state.partitions.values() {
            hosted.close(ErrorCode::NotLeaderOrFollower);
        }
    }
}
