//! How long a copy may have been behind when it passes offsets that the source has compacted.

/// Of one partition on one leader.
#[derive(Debug)]
pub(super) struct TombstoneRule {
    /// The log was empty, and has not caught up since.
    is_first_copy: bool,
    /// The source was unreachable during that time, and so were its settings.
    was_interrupted: bool,
    allowance: Option<Allowance>,
}

/// The metadata says that the keys below `end` must be compared.
#[derive(Debug, Clone, Copy)]
pub(super) struct Allowance {
    pub end: i64,
    /// The source's present `delete.retention.ms`. `None` lets the copy continue after any time.
    pub retention_ms: Option<i64>,
}

impl TombstoneRule {
    pub fn new(log_end: i64) -> TombstoneRule {
        TombstoneRule { is_first_copy: log_end == 0, was_interrupted: false, allowance: None }
    }

    pub fn is_first_copy(&self) -> bool {
        self.is_first_copy
    }

    pub fn on_caught_up(&mut self) {
        self.is_first_copy = false;
    }

    pub fn on_interruption(&mut self) {
        self.was_interrupted = true;
    }

    pub fn allow(&mut self, allowance: Allowance) {
        self.allowance = Some(allowance);
    }

    pub fn allowance(&self, log_end: i64) -> Option<Allowance> {
        self.allowance.filter(|allowance| log_end < allowance.end)
    }

    /// `stored_ms` is the value in the metadata. 0 makes the copier stop at the next gap, which then needs an allowance.
    pub fn retention_ms(&self, stored_ms: i64, log_end: i64) -> i64 {
        match self.allowance(log_end) {
            Some(allowance) => allowance.retention_ms.map_or(i64::MAX, |present_ms| present_ms.min(stored_ms)),
            None if self.is_first_copy && !self.was_interrupted => stored_ms,
            None => 0,
        }
    }
}
