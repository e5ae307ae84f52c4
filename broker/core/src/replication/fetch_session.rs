//! The follower's side of an incremental fetch session (KIP-227, Kafka's `FetchSessionHandler`). The fetcher tracks
//! which partitions changed; this module tracks the session id and epoch.

const NO_SESSION: i32 = 0;
const INITIAL_EPOCH: i32 = 0;

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct FetchSession {
    pub id: i32,
    /// Epoch of the next request.
    pub epoch: i32,
}

impl FetchSession {
    /// Whether the next request must be a full one.
    pub fn is_new(&self) -> bool {
        self.epoch == INITIAL_EPOCH
    }

    /// Handles a response without a top-level error.
    pub fn advance(&mut self, id: i32) {
        if id == NO_SESSION {
            // The leader created no session, so requests stay full.
            return self.reset();
        }
        self.id = id;
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
    }

    /// Makes the next request open a new session. That request carries the old id, if any, so that the leader can close
    /// the old session.
    pub fn reset(&mut self) {
        self.epoch = INITIAL_EPOCH;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epochs_count_responses_and_wrap_to_one() {
        let mut session = FetchSession::default();
        assert!(session.is_new());
        session.advance(77);
        assert_eq!(session, FetchSession { id: 77, epoch: 1 });
        session.epoch = i32::MAX;
        session.advance(77);
        assert_eq!(session.epoch, 1);
    }

    #[test]
    fn a_lost_or_denied_session_restarts_with_a_full_request() {
        let mut session = FetchSession::default();
        session.advance(77);
        session.reset();
        assert_eq!((session.id, session.is_new()), (77, true));
        session.advance(78);
        session.advance(0);
        assert!(session.is_new());
    }
}
