//! Schedules the active controller's background work: fencing dead brokers, preferred leader election, unclean leader
//! election, delegation token expiry, and advancing operations.

use millrace_metadata::NodeId;
use millrace_state::Sessions;

use crate::leader::broker_liveness::BrokerLiveness;
use crate::options::{CHECK_INTERVAL_MS, PeriodicTaskOptions};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Task {
    /// `session_expired` is false if the broker's connection broke instead.
    Fence {
        broker: NodeId,
        epoch: i64,
        session_expired: bool,
    },
    Balance,
    ElectUnclean,
    RemoveTokens,
    /// Takes the next step of the current operation.
    Advance,
}

/// The time at which each task is next due, on the monotonic clock.
pub struct PeriodicTasks {
    options: PeriodicTaskOptions,
    balance_ms: i64,
    unclean_ms: i64,
    tokens_ms: i64,
    operations_ms: i64,
}

impl PeriodicTasks {
    pub fn new(options: PeriodicTaskOptions) -> PeriodicTasks {
        let never = i64::MAX;
        PeriodicTasks { options, balance_ms: never, unclean_ms: never, tokens_ms: never, operations_ms: never }
    }

    /// Starts the timers when this controller becomes active.
    pub fn start(&mut self, now_ms: i64) {
        self.balance_ms = self.options.balance_every_ms.map_or(i64::MAX, |every| now_ms + every);
        self.unclean_ms = now_ms + self.options.unclean_every_ms;
        self.tokens_ms = now_ms.saturating_add(self.options.tokens_every_ms);
        self.operations_ms = now_ms + self.options.operations_every_ms;
    }

    /// Returns one due task at a time, so that each decision sees the effect of the previous one.
    pub fn next(&mut self, sessions: &Sessions, liveness: &BrokerLiveness, now_ms: i64) -> Option<Task> {
        if let Some((broker, epoch)) = liveness.take_dead(now_ms) {
            return Some(Task::Fence { broker, epoch, session_expired: false });
        }
        if let Some((broker, epoch)) = sessions.expired(now_ms) {
            return Some(Task::Fence { broker, epoch, session_expired: true });
        }
        if now_ms >= self.balance_ms {
            self.balance_ms = self.options.balance_every_ms.map_or(i64::MAX, |every| now_ms + every);
            return Some(Task::Balance);
        }

        if now_ms >= self.unclean_ms {
            self.unclean_ms = now_ms + self.options.unclean_every_ms;
            return Some(Task::ElectUnclean);
        }
        if now_ms >= self.tokens_ms {
            self.tokens_ms = now_ms.saturating_add(self.options.tokens_every_ms);
            return Some(Task::RemoveTokens);
        }
        if now_ms >= self.operations_ms {
            self.operations_ms = now_ms + self.options.operations_every_ms;
            return Some(Task::Advance);
        }
        None
    }

    /// Makes a task due again because it reached its batch limit.
    pub fn reschedule_now(&mut self, task: Task, now_ms: i64) {
        match task {
            Task::Fence { .. } | Task::Advance => {}
            Task::Balance => self.balance_ms = now_ms,
            Task::ElectUnclean => self.unclean_ms = now_ms,
            Task::RemoveTokens => self.tokens_ms = now_ms,
        }
    }

    /// When the decision loop must next wake up.
    pub fn wake_ms(&self, sessions: &Sessions, liveness: &BrokerLiveness, now_ms: i64) -> i64 {
        let own = self.balance_ms.min(self.unclean_ms).min(self.tokens_ms).min(self.operations_ms);
        let due = [liveness.next_expiry_ms(), sessions.next_expiry_ms(), Some(own)];
        due.into_iter().flatten().min().unwrap_or(i64::MAX).min(now_ms + CHECK_INTERVAL_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    use crate::clock::MonotonicClock;
    use millrace_state::Session;

    #[test]
    fn dead_brokers_are_fenced_first_then_expired_sessions_then_timers_run() {
        let liveness = Arc::new(BrokerLiveness::new(MonotonicClock::frozen(), 200));
        let mut sessions = Sessions::new(3000);
        for (broker, last_heard_ms) in [(1, 0), (2, 500)] {
            sessions
                .record_heartbeat(broker, Session { broker_epoch: 10, last_heartbeat_ms: last_heard_ms, applied: 0 });
        }
        let options = PeriodicTaskOptions {
            balance_every_ms: Some(3100),
            unclean_every_ms: 3200,
            tokens_every_ms: 5000,
            operations_every_ms: 6000,
            ..PeriodicTaskOptions::default()
        };
        let mut tasks = PeriodicTasks::new(options);
        tasks.start(0);
        assert_eq!(tasks.next(&sessions, &liveness, 2999), None);
        assert_eq!(tasks.wake_ms(&sessions, &liveness, 2999), 3000);
        drop(liveness.connect(3, 11));
        assert!((200..3000).contains(&tasks.wake_ms(&sessions, &liveness, 2999)));
        let fence = |broker, epoch, session_expired| Some(Task::Fence { broker, epoch, session_expired });
        assert_eq!(tasks.next(&sessions, &liveness, 3000), fence(3, 11, false));
        assert_eq!(tasks.next(&sessions, &liveness, 3000), fence(1, 10, true));
        sessions.remove(1);
        assert_eq!(tasks.next(&sessions, &liveness, 3200), Some(Task::Balance));
        assert_eq!(tasks.next(&sessions, &liveness, 3200), Some(Task::ElectUnclean));
        assert_eq!(tasks.next(&sessions, &liveness, 3200), None);
        tasks.reschedule_now(Task::Balance, 3201);
        assert_eq!(tasks.next(&sessions, &liveness, 3201), Some(Task::Balance));
        sessions.extend_all(500);
        assert_eq!(tasks.next(&sessions, &liveness, 3700), None);
        sessions.clear();
        assert_eq!(tasks.next(&sessions, &liveness, 5000), Some(Task::RemoveTokens));
        assert_eq!(tasks.next(&sessions, &liveness, 6000), Some(Task::Advance));
    }
}
