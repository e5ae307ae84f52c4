//! Adapts fetches to the source's quota. Kafka empties a response that exceeds what the quota has left.

use std::time::Duration;

use tokio::time::Instant;

use crate::source::fetch::smaller;

/// Longer than Kafka's default quota window, after which the whole quota is available again.
const STUCK_AFTER: Duration = Duration::from_secs(15);

pub(super) struct SourceQuota {
    max_bytes: i32,
    /// Since when every response with records was emptied.
    refused_since: Option<Instant>,
}

impl SourceQuota {
    pub fn new() -> SourceQuota {
        SourceQuota { max_bytes: i32::MAX, refused_since: None }
    }

    pub fn limit(&self, bytes: i32) -> i32 {
        bytes.min(self.max_bytes)
    }

    /// Returns whether no smaller request helps, because one batch exceeds the quota.
    pub fn on_refusal(&mut self, requested_bytes: i32) -> bool {
        self.max_bytes = smaller(requested_bytes);
        self.refused_since.get_or_insert_with(Instant::now).elapsed() >= STUCK_AFTER
    }

    pub fn on_response(&mut self) {
        self.max_bytes = self.max_bytes.saturating_mul(2);
        self.refused_since = None;
    }
}
