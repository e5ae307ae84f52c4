//! Repeats an assignment that a member has not reported after a heartbeat interval. Its response may have been lost, or
//! have answered a late copy of an earlier heartbeat.

/// When to send the assignment again, on the monotonic clock.
#[derive(Debug, Default)]
pub struct AssignmentRepeat(Option<i64>);

impl AssignmentRepeat {
    /// Returns whether this response must have the assignment, and schedules its repetition. `is_reported` is `None`
    /// if the heartbeat omits what it owns.
    pub fn on_heartbeat(&mut self, is_new: bool, is_reported: Option<bool>, now_ms: i64, interval_ms: i32) -> bool {
        let is_behind = match is_reported {
            Some(is_reported) => !is_reported,
            None => is_new || self.0.is_some(),
        };
        let sends = is_new || (is_behind && self.0.is_some_and(|at_ms| now_ms >= at_ms));

        let pending = self.0.filter(|_| !sends);
        self.0 = if is_behind { Some(pending.unwrap_or(now_ms + i64::from(interval_ms))) } else { None };
        sends
    }
}
