//! The timer task: calls `tick` at each partition's deadline, and `expire` periodically.

use std::sync::Weak;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use super::Shared;
use super::partition::NO_DEADLINE;
use crate::state_machine::StateMachine;

/// Bounds a sleep, because the host may be suspended during it.
const MAX_SLEEP_MS: i64 = 60_000;

/// Interrupts the timer task's sleep.
#[derive(Default)]
pub struct TimerWakeup {
    sleeping_until_ms: AtomicI64,
    notify: Notify,
}

impl TimerWakeup {
    /// Wakes the task if it would sleep past `deadline_ms`.
    pub fn wake_by(&self, deadline_ms: i64) {
        if deadline_ms < self.sleeping_until_ms.load(Ordering::Acquire) {
            self.notify.notify_one();
        }
    }
}

/// Runs until the runtime is dropped or shut down.
pub async fn run<S: StateMachine>(shared: Weak<Shared<S>>) {
    let mut next_expiration_ms = None;
    while let Some(shared) = shared.upgrade() {
        // From here on every earlier deadline notifies the task. Deadlines are read afterwards, so none is missed.
        shared.timers.sleeping_until_ms.store(NO_DEADLINE, Ordering::Release);
        let partitions = shared.partitions();
        let now_ms = shared.now().monotonic_ms;
        let interval_ms = shared.runtime_config().expiration_interval_ms.max(1);
        let expiration_ms = next_expiration_ms.get_or_insert(now_ms + interval_ms);
        if *expiration_ms <= now_ms {
            *expiration_ms = now_ms + interval_ms;
            for partition in partitions.iter() {
                partition.run_if_active(&shared, S::expire);
            }
        }

        for partition in &partitions {
            if partition.next_deadline_ms.load(Ordering::Acquire) <= now_ms {
                partition.run_if_active(&shared, S::tick);
            }
        }

        let next_ms = partitions.into_iter().map(|partition| partition.next_deadline_ms.load(Ordering::Acquire)).min();
        let until_ms = next_ms.unwrap_or(NO_DEADLINE).min(*expiration_ms).min(now_ms + MAX_SLEEP_MS);
        shared.timers.sleeping_until_ms.store(until_ms, Ordering::Release);

        let sleep_ms = (until_ms - shared.now().monotonic_ms).max(0) as u64;
        tokio::select! {
            () = tokio::time::sleep(Duration::from_millis(sleep_ms)) => {}
            () = shared.timers.notify.notified() => {}
        }
    }
}
