//! The order in which waiting fetches get a partition's records: the one that has waited longest is first.
//!
//! New records wake all waiting fetches. Without an order, the scheduler could prefer the same one every time.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use millrace_replica::DelayedFetch;
use millrace_share::Owner;

/// A fetch loses its place if it keeps others waiting this long, as it does while its connection is blocked.
pub const TURN_TIMEOUT_MS: i64 = 1_000;

#[derive(Default)]
pub struct Turns {
    /// At most one entry per share session.
    queue: VecDeque<Place>,
    /// Since when the first fetch has kept another waiting.
    blocking_since_ms: Option<i64>,
}

struct Place {
    owner: Owner,
    /// Set if the fetch saw records and let an earlier one go first.
    deferred: Weak<DelayedFetch>,
}

impl Turns {
    /// Queues a fetch, unless it has a place. Returns its position.
    pub fn join(&mut self, owner: Owner) -> usize {
        self.queue.iter().position(|place| place.owner == owner).unwrap_or_else(|| {
            self.queue.push_back(Place { owner, deferred: Weak::new() });
            self.queue.len() - 1
        })
    }

    /// Whether the fetch must leave the available records to an earlier one. `waiter` is then woken when it is first.
    pub fn defer_unless_next(&mut self, owner: Owner, waiter: &Arc<DelayedFetch>, now_ms: i64) -> bool {
        if self.is_first(owner) {
            return false;
        }
        if self.blocking_since_ms.is_some_and(|since_ms| now_ms - since_ms >= TURN_TIMEOUT_MS) {
            self.advance();
            if self.is_first(owner) {
                return false;
            }
        }

        self.blocking_since_ms.get_or_insert(now_ms);
        let position = self.join(owner);
        self.queue[position].deferred = Arc::downgrade(waiter);
        true
    }

    pub fn leave(&mut self, owner: Owner) {
        if self.is_first(owner) {
            self.advance();
        } else {
            self.queue.retain(|place| place.owner != owner);
        }
    }

    fn is_first(&self, owner: Owner) -> bool {
        self.queue.front().is_none_or(|first| first.owner == owner)
    }

    fn advance(&mut self) {
        self.queue.pop_front();
        self.blocking_since_ms = None;
        if let Some(waiter) = self.queue.front().and_then(|next| next.deferred.upgrade()) {
            waiter.fire();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWNERS: [Owner; 3] = [Owner(0), Owner(1), Owner(2)];

    #[test]
    fn fetches_are_served_in_the_order_in_which_they_began_to_wait() {
        let mut turns = Turns::default();
        for owner in OWNERS {
            turns.join(owner);
        }

        for served in [0, 1, 2, 0, 1] {
            let waiters = OWNERS.map(|_| DelayedFetch::new(1));
            for at in [2, 1, 0] {
                assert_eq!(turns.defer_unless_next(OWNERS[at], &waiters[at], 0), at != served);
            }

            turns.leave(OWNERS[served]);
            turns.join(OWNERS[served]);
            assert_eq!(waiters.map(|waiter| waiter.has_fired()), [0, 1, 2].map(|at| at == (served + 1) % 3));
        }
    }

    #[test]
    fn a_stalled_fetch_loses_its_place() {
        let [stalled, next, _] = OWNERS;
        let waiter = DelayedFetch::new(1);
        let mut turns = Turns::default();
        assert!(!turns.defer_unless_next(next, &waiter, 0), "nobody waits");

        turns.join(stalled);
        assert!(turns.defer_unless_next(next, &waiter, 1_000));
        assert!(turns.defer_unless_next(next, &waiter, 1_000 + TURN_TIMEOUT_MS - 1));
        assert!(!turns.defer_unless_next(next, &waiter, 1_000 + TURN_TIMEOUT_MS));
    }
}
