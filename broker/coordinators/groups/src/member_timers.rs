//! The timeouts of a member of a consumer, share or streams group.

use millrace_coordinator::{SlidingDeadline, TimerId, Timers};

#[derive(Debug, Default)]
pub struct MemberTimers {
    pub session: SlidingDeadline,
    /// By when the member must revoke its partitions or tasks or, in the classic protocol, join or sync. Members of
    /// share groups have no deadline.
    pub deadline: Option<TimerId>,
}

impl MemberTimers {
    pub fn cancel<K>(&mut self, timers: &mut Timers<K>) {
        self.session.cancel(timers);
        self.cancel_deadline(timers);
    }

    pub fn cancel_deadline<K>(&mut self, timers: &mut Timers<K>) {
        if let Some(timer) = self.deadline.take() {
            timers.cancel(timer);
        }
    }
}
