//! A time limit for a report that takes several requests.

use std::sync::Arc;
use std::time::Duration;

use millrace_wire::ClientError;
use tokio::time::{Instant, timeout_at};

use crate::error::Error;

/// Without a limit, each request still has its own timeout.
#[derive(Debug, Clone, Copy)]
pub struct Deadline(Option<Limit>);

#[derive(Debug, Clone, Copy)]
struct Limit {
    start: Instant,
    end: Instant,
}

impl Deadline {
    pub const NONE: Deadline = Deadline(None);

    pub fn after(limit: Duration) -> Deadline {
        let start = Instant::now();
        Deadline(Some(Limit { start, end: start + limit }))
    }

    /// The deadline of a first step, which leaves half of the remaining time to the next.
    #[must_use]
    pub fn half(self) -> Deadline {
        let halve = |limit: Limit| {
            let remaining = limit.end.saturating_duration_since(Instant::now());
            Limit { end: limit.end - remaining / 2, ..limit }
        };
        Deadline(self.0.map(halve))
    }

    /// In whole milliseconds. `Duration::MAX` without a limit.
    pub fn remaining(self) -> Duration {
        let Some(limit) = self.0 else { return Duration::MAX };
        Duration::from_millis(limit.end.saturating_duration_since(Instant::now()).as_millis() as u64)
    }

    /// # Errors
    /// A timeout, or the error of `work`.
    pub async fn run<T, E: Into<Error>>(self, work: impl Future<Output = Result<T, E>>) -> Result<T, Error> {
        let work = Box::pin(work);
        let Some(Limit { start, end }) = self.0 else { return work.await.map_err(Into::into) };
        match timeout_at(end, work).await {
            Ok(result) => result.map_err(Into::into),
            Err(_) => {
                let waited = Duration::from_millis((end - start).as_millis() as u64);
                Err(Error::Call(Arc::new(ClientError::Timeout(waited))))
            }
        }
    }
}
