//! Share sessions: the partitions that a member fetches from this broker, and the owner of its locks
//! (`ShareSessionCache.java`). `C` identifies the connection that a session ends with.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_metadata::{ErrorCode, TopicId};

use crate::partition::Owner;

/// The epochs of the requests that open and close a session.
pub const INITIAL_EPOCH: i32 = 0;
pub const FINAL_EPOCH: i32 = -1;

pub type TopicPartition = (TopicId, i32);

/// A group id and a member id.
pub type SessionKey<'a> = (&'a str, &'a str);

/// A session as one request sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionView {
    pub group: Arc<str>,
    pub owner: Owner,
    /// Sorted.
    pub partitions: Arc<[TopicPartition]>,
}

/// A session that has ended. Its locks must be released.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Closed {
    pub group: Arc<str>,
    pub owner: Owner,
}

struct Session<C> {
    view: SessionView,
    next_epoch: i32,
    connection: C,
}

pub struct Sessions<C> {
    /// No group is empty.
    groups: BTreeMap<Arc<str>, BTreeMap<String, Session<C>>>,
    len: usize,
    last_owner: u64,
}

impl<C> Default for Sessions<C> {
    fn default() -> Self {
        Sessions { groups: BTreeMap::new(), len: 0, last_owner: 0 }
    }
}

impl<C> Sessions<C> {
    pub fn count(&self) -> usize {
        self.len
    }

    pub fn has_group(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }

    pub fn connection(&self, (group, member): SessionKey<'_>) -> Option<&C> {
        Some(&self.groups.get(group)?.get(member)?.connection)
    }

    pub fn owner(&self, key: SessionKey<'_>) -> Option<Owner> {
        let (group, member) = key;
        Some(self.groups.get(group)?.get(member)?.view.owner)
    }

    /// Opens a session without partitions. A member that replaces its session keeps its locks.
    ///
    /// # Errors
    /// `SHARE_SESSION_LIMIT_REACHED`
    pub fn open(
        &mut self,
        (group, member): SessionKey<'_>,
        connection: C,
        max_sessions: usize,
    ) -> Result<(), ErrorCode> {
        let previous = self.close((group, member));
        if self.len >= max_sessions {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        self.last_owner += 1;
        let owner = previous.map_or(Owner(self.last_owner), |previous| previous.owner);
        let view = SessionView { group: group.into(), owner, partitions: Arc::default() };
        let members = self.groups.entry(view.group.clone()).or_default();
        members.insert(member.to_owned(), Session { view, next_epoch: INITIAL_EPOCH, connection });
        self.len += 1;
        Ok(())
    }

    /// Counts a request, and adds and removes partitions. Returns the session before and after the change.
    ///
    /// # Errors
    /// The session does not exist, expects another epoch, or would exceed `max_partitions`. It is unchanged.
    pub fn advance(
        &mut self,
        (group, member): SessionKey<'_>,
        epoch: i32,
        added: &[TopicPartition],
        forgotten: &[TopicPartition],
        max_partitions: usize,
    ) -> Result<[SessionView; 2], ErrorCode> {
        let session = self.groups.get_mut(group).and_then(|members| members.get_mut(member));
        let session = session.ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch != FINAL_EPOCH && epoch != session.next_epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }

        let before = session.view.clone();
        if !forgotten.is_empty() || added.iter().any(|partition| before.partitions.binary_search(partition).is_err()) {
            let mut partitions: std::collections::BTreeSet<_> = before.partitions.iter().chain(added).collect();
            for partition in forgotten {
                partitions.remove(partition);
            }
            if partitions.len() > max_partitions {
                return Err(ErrorCode::InvalidRequest);
            }
            session.view.partitions = partitions.into_iter().copied().collect();
        }

        session.next_epoch = session.next_epoch.checked_add(1).unwrap_or(1);
        Ok([before, session.view.clone()])
    }

    pub fn close(&mut self, (group, member): SessionKey<'_>) -> Option<Closed> {
        let members = self.groups.get_mut(group)?;
        let SessionView { group, owner, .. } = members.remove(member)?.view;
        if members.is_empty() {
            self.groups.remove(&group);
        }
        self.len -= 1;
        Some(Closed { group, owner })
    }

    /// Closes the sessions whose connections have ended.
    pub fn close_disconnected(&mut self, has_ended: impl Fn(&C) -> bool) -> Vec<Closed> {
        let mut closed = Vec::new();
        self.groups.retain(|group, members| {
            let ended = members.extract_if(.., |_, session| has_ended(&session.connection));
            closed.extend(ended.map(|(_, session)| Closed { group: group.clone(), owner: session.view.owner }));
            !members.is_empty()
        });
        self.len -= closed.len();
        closed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: SessionKey<'_> = ("g", "a");
    const P: [TopicPartition; 3] = [(TopicId([1; 16]), 0), (TopicId([1; 16]), 1), (TopicId([2; 16]), 0)];

    #[test]
    fn epochs_count_requests_and_a_refused_request_changes_nothing() {
        let mut sessions = Sessions::default();
        assert_eq!(sessions.advance(A, 1, &[], &[], 2), Err(ErrorCode::ShareSessionNotFound));
        sessions.open(A, (), 1).unwrap();
        sessions.advance(A, 0, &P[..2], &[], 2).unwrap();
        assert_eq!(sessions.advance(A, 2, &[], &P, 2), Err(ErrorCode::InvalidShareSessionEpoch));
        assert_eq!(sessions.advance(A, 1, &P, &[], 2), Err(ErrorCode::InvalidRequest));
        let [before, after] = sessions.advance(A, 1, &P[2..], &P[..1], 2).unwrap();
        assert_eq!((&*before.partitions, &*after.partitions), (&P[..2], &P[1..]));
    }

    #[test]
    fn a_replaced_session_keeps_its_owner_and_its_slot() {
        let mut sessions = Sessions::default();
        sessions.open(A, 1, 1).unwrap();
        let [_, first] = sessions.advance(A, 0, &P, &[], 9).unwrap();
        assert_eq!(sessions.open(("g", "b"), 2, 1), Err(ErrorCode::ShareSessionLimitReached));
        sessions.open(A, 3, 1).unwrap();
        assert_eq!(sessions.close_disconnected(|connection| *connection == 1), []);
        let closed = sessions.close_disconnected(|connection| *connection == 3);
        assert_eq!(closed, [Closed { group: "g".into(), owner: first.owner }]);
        assert_eq!((sessions.count(), sessions.has_group("g")), (0, false));
    }
}
