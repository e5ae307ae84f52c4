//! How long a request waits for the active controller.

use std::time::Duration;

use millrace_config::LiveConfig;

#[derive(Debug, Clone, Copy)]
pub struct SubmitLimits {
    pub timeout: Duration,
    /// Shorter than `timeout`, so that the client is still waiting when the error names the cause.
    pub retry_for: Duration,
}

impl SubmitLimits {
    /// A timeout of zero or less selects `request.timeout.ms`.
    pub fn new(timeout_ms: i32, config: &LiveConfig) -> SubmitLimits {
        let ms = if timeout_ms > 0 { timeout_ms } else { config.current().request_timeout_ms };
        let timeout = Duration::from_millis(u64::try_from(ms).unwrap_or_default());
        SubmitLimits { timeout, retry_for: timeout - timeout / 10 }
    }
}
