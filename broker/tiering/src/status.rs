//! The current failures, for `doctor`, the console and the metrics.

use std::collections::BTreeMap;

use millrace_log::PartitionKey;
use parking_lot::Mutex;

use crate::error::TieringError;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Activity {
    /// Checks the claim, writes shared objects and commits.
    Round,
    Snapshot,
    Sweep,
    Upload(PartitionKey),
    Compaction(PartitionKey),
    Retention(PartitionKey),
    Rebuild(PartitionKey),
    Read(PartitionKey),
}

impl Activity {
    pub fn partition(self) -> Option<PartitionKey> {
        match self {
            Activity::Round | Activity::Snapshot | Activity::Sweep => None,
            Activity::Upload(key)
            | Activity::Compaction(key)
            | Activity::Retention(key)
            | Activity::Rebuild(key)
            | Activity::Read(key) => Some(key),
        }
    }

    fn verb(self) -> &'static str {
        match self {
            Activity::Round | Activity::Upload(_) => "upload to the bucket",
            Activity::Snapshot => "write a complete snapshot to the bucket",
            Activity::Sweep => "delete unused objects from the bucket",
            Activity::Compaction(_) => "compact uploaded records",
            Activity::Retention(_) => "apply retention to uploaded records",
            Activity::Rebuild(_) => "start a replica from the bucket",
            Activity::Read(_) => "read from the bucket",
        }
    }
}

/// Times are in ms since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The latest cause.
    pub message: String,
    /// The first failure since the last success.
    pub since_ms: i64,
    pub last_ms: i64,
}

#[derive(Debug, Default)]
pub struct Status {
    failures: Mutex<BTreeMap<Activity, Failure>>,
}

impl Status {
    /// Notes the outcome of an attempt.
    pub fn record<T>(&self, activity: Activity, result: &Result<T, TieringError>, now_ms: i64) {
        match result {
            Ok(_) => self.clear(activity),
            Err(TieringError::Interrupted) => {}
            Err(error) => self.fail(activity, error, now_ms),
        }
    }

    pub fn clear(&self, activity: Activity) {
        self.failures.lock().remove(&activity);
    }

    /// Logs only the first failure in a row.
    pub fn fail(&self, activity: Activity, error: &dyn std::fmt::Display, now_ms: i64) {
        let message = format!("failed to {}: {error}", activity.verb());
        let mut failures = self.failures.lock();
        let since_ms = failures.get(&activity).map(|failure| failure.since_ms);

        if since_ms.is_none() {
            let partition = activity.partition().map(|(topic, index)| format!("{topic}-{index}"));
            tracing::warn!(partition, "{message}");
        }
        failures.insert(activity, Failure { message, since_ms: since_ms.unwrap_or(now_ms), last_ms: now_ms });
    }

    pub fn failures(&self) -> BTreeMap<Activity, Failure> {
        self.failures.lock().clone()
    }

    /// Forgets the failures of work that nobody repeats any more.
    pub fn retain(&self, keeps: impl Fn(Activity, &Failure) -> bool) {
        self.failures.lock().retain(|activity, failure| keeps(*activity, failure));
    }
}
