//! What the active controller does unasked: it fences brokers that died or fell silent, gives leaderships back to
//! preferred leaders, elects somebody where that may cost records and is allowed to, removes expired tokens, and takes the steps of
//! operations.

use millrace_metadata::NodeId;
use millrace_state::Sessions;

use crate::leader::broker_liveness::Presence;
use crate::options::{DutyOptions, LOOK_MS};

/// One thing to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Duty {
    /// `silent`: its session ran out; otherwise its connection broke.
    Fence {
        broker: NodeId,
        epoch: i64,
        silent: bool,
    },
    Balance,
    ElectUnclean,
    RemoveTokens,
    /// Takes the next step of the operation under way.
    Advance,
}

/// When what is due. Times are of the steady clock.
pub struct Duties {
    options: DutyOptions,
    balance_ms: i64,
    unclean_ms: i64,
    tokens_ms: i64,
    operations_ms: i64,
}

impl Duties {
    pub fn new(options: DutyOptions) -> Duties {
        let never = i64::MAX;
        Duties { options, balance_ms: never, unclean_ms: never, tokens_ms: never, operations_ms: never }
    }

    /// This controller became the active one.
    pub fn begin(&mut self, now_ms: i64) {
        self.balance_ms = self.options.balance_every_ms.map_or(i64::MAX, |every| now_ms + every);
        self.unclean_ms = now_ms + self.options.unclean_every_ms;
        self.tokens_ms = now_ms.saturating_add(self.options.tokens_every_ms);
        self.operations_ms = now_ms + self.options.operations_every_ms;
    }

    /// What is due now, one thing at a time, so that each decision sees the effect of the one before.
    pub fn next(&mut self, sessions: &Sessions, presence: &Presence, now_ms: i64) -> Option<Duty> {
        if let Some((broker, epoch)) = presence.take_dead(now_ms) {
            return Some(Duty::Fence { broker, epoch, silent: false });
        }
        if let Some((broker, epoch)) = sessions.expired(now_ms) {
            return Some(Duty::Fence { broker, epoch, silent: true });
        }
        if now_ms >= self.balance_ms {
            self.balance_ms = self.options.balance_every_ms.map_or(i64::MAX, |every| now_ms + every);
            return Some(Duty::Balance);
        }
        if now_ms >= self.unclean_ms {
            self.unclean_ms = now_ms + self.options.unclean_every_ms;
            return Some(Duty::ElectUnclean);
        }
        if now_ms >= self.tokens_ms {
            self.tokens_ms = now_ms.saturating_add(self.options.tokens_every_ms);
            return Some(Duty::RemoveTokens);
        }
        if now_ms >= self.operations_ms {
            self.operations_ms = now_ms + self.options.operations_every_ms;
            return Some(Duty::Advance);
        }
        None
    }

    /// There is more to do than was done at once.
    pub fn again(&mut self, duty: Duty, now_ms: i64) {
        match duty {
            Duty::Fence { .. } | Duty::Advance => {}
            Duty::Balance => self.balance_ms = now_ms,
            Duty::ElectUnclean => self.unclean_ms = now_ms,
            Duty::RemoveTokens => self.tokens_ms = now_ms,
        }
    }

    /// When to look again.
    pub fn wake_ms(&self, sessions: &Sessions, presence: &Presence, now_ms: i64) -> i64 {
        let own = self.balance_ms.min(self.unclean_ms).min(self.tokens_ms).min(self.operations_ms);
        let due = [presence.next_ms(), sessions.next_expiry_ms(), Some(own)];
        due.into_iter().flatten().min().unwrap_or(i64::MAX).min(now_ms + LOOK_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    use crate::clock::Steady;
    use millrace_state::Session;

    #[test]
    fn the_dead_come_before_the_silent_and_both_before_the_rest() {
        let presence = Arc::new(Presence::new(Steady::frozen(), 200));
        let mut sessions = Sessions::new(3000);
        for (broker, last_heard_ms) in [(1, 0), (2, 500)] {
            sessions.heard(broker, Session { broker_epoch: 10, last_heard_ms, applied: 0 });
        }
        let options = DutyOptions {
            balance_every_ms: Some(3100),
            unclean_every_ms: 3200,
            tokens_every_ms: 5000,
            operations_every_ms: 6000,
            ..DutyOptions::default()
        };
        let mut duties = Duties::new(options);
        duties.begin(0);
        assert_eq!(duties.next(&sessions, &presence, 2999), None);
        assert_eq!(duties.wake_ms(&sessions, &presence, 2999), 3000);
        drop(presence.come(3, 11));
        assert!((200..3000).contains(&duties.wake_ms(&sessions, &presence, 2999)));
        let fence = |broker, epoch, silent| Some(Duty::Fence { broker, epoch, silent });
        assert_eq!(duties.next(&sessions, &presence, 3000), fence(3, 11, false));
        assert_eq!(duties.next(&sessions, &presence, 3000), fence(1, 10, true));
        sessions.lost(1);
        assert_eq!(duties.next(&sessions, &presence, 3200), Some(Duty::Balance));
        assert_eq!(duties.next(&sessions, &presence, 3200), Some(Duty::ElectUnclean));
        assert_eq!(duties.next(&sessions, &presence, 3200), None);
        duties.again(Duty::Balance, 3201);
        assert_eq!(duties.next(&sessions, &presence, 3201), Some(Duty::Balance));
        sessions.forgive(500);
        assert_eq!(duties.next(&sessions, &presence, 3700), None);
        sessions.clear();
        assert_eq!(duties.next(&sessions, &presence, 5000), Some(Duty::RemoveTokens));
        assert_eq!(duties.next(&sessions, &presence, 6000), Some(Duty::Advance));
    }
}
