//! Limits the merges that copy many live bytes to free few dead ones.

use std::time::{Duration, Instant};

/// The budget grows to this many bytes…
const MAX_BYTES: u64 = 4 << 30;
/// …at this rate.
const BYTES_PER_SECOND: u64 = 1 << 20;

/// Starts full.
#[derive(Default)]
pub(crate) struct CopyBudget {
    full_at: Option<Instant>,
}

impl CopyBudget {
    /// Takes `bytes` from the budget, if it has as many.
    pub(crate) fn take(&mut self, bytes: u64, now: Instant) -> bool {
        let full_at = self.full_at.map_or(now, |at| at.max(now)) + time_for(bytes);

        let is_covered = full_at <= now + time_for(MAX_BYTES);
        if is_covered {
            self.full_at = Some(full_at);
        }
        is_covered
    }
}

fn time_for(bytes: u64) -> Duration {
    Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spent_budget_refills_up_to_its_limit() {
        let start = Instant::now();
        let mut budget = CopyBudget::default();
        assert!(budget.take(MAX_BYTES, start));
        assert!(!budget.take(2 * BYTES_PER_SECOND, start + Duration::from_secs(1)));
        assert!(budget.take(2 * BYTES_PER_SECOND, start + Duration::from_secs(2)));
        assert!(!budget.take(MAX_BYTES + BYTES_PER_SECOND, start + Duration::from_secs(86_400)));
    }
}
