//! The current failures, for `doctor`, the console and the metrics.

use std::collections::{BTreeMap, BTreeSet};

use millrace_log::PartitionKey;
use millrace_metadata::tiering::ObjectId;
use parking_lot::Mutex;

use crate::error::{Cause, TieringError};
use crate::format::parse_object_name;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Activity {
    /// Checks the claim, writes shared objects and commits.
    Round,
    Snapshot,
    Sweep,
    Upload(PartitionKey),
    /// Moves a partition out of older shared objects.
    Refresh(PartitionKey),
    Compaction(PartitionKey),
    Retention(PartitionKey),
    Rebuild(PartitionKey),
    Read(PartitionKey),
    /// Reads the offsets that the metadata lists as damaged.
    Verification(PartitionKey),
    /// Reads the roots, without which the broker evicts nothing.
    Eviction,
    /// Deletes old snapshots and leases.
    Expiry,
}

impl Activity {
    pub fn partition(self) -> Option<PartitionKey> {
        match self {
            Activity::Round | Activity::Snapshot | Activity::Sweep | Activity::Eviction | Activity::Expiry => None,
            Activity::Upload(key)
            | Activity::Refresh(key)
            | Activity::Compaction(key)
            | Activity::Retention(key)
            | Activity::Rebuild(key)
            | Activity::Verification(key)
            | Activity::Read(key) => Some(key),
        }
    }

    /// The name in responses and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Activity::Round | Activity::Upload(_) => "upload",
            Activity::Snapshot => "snapshot",
            Activity::Sweep | Activity::Expiry => "sweep",
            Activity::Compaction(_) => "compaction",
            Activity::Retention(_) => "retention",
            Activity::Rebuild(_) => "rebuild",
            Activity::Read(_) | Activity::Refresh(_) | Activity::Verification(_) | Activity::Eviction => "read",
        }
    }

    /// Completes "failed to".
    pub fn verb(self) -> &'static str {
        match self {
            Activity::Round | Activity::Upload(_) => "upload to the bucket",
            Activity::Snapshot => "write a complete snapshot to the bucket",
            Activity::Sweep => "delete unused objects from the bucket",
            Activity::Expiry => "delete old snapshots from the bucket",
            Activity::Eviction => "read the index in the bucket, which eviction requires",
            Activity::Compaction(_) => "compact uploaded records",
            Activity::Retention(_) => "apply retention to uploaded records",
            Activity::Rebuild(_) => "start a replica from the bucket",
            Activity::Read(_) | Activity::Refresh(_) | Activity::Verification(_) => "read from the bucket",
        }
    }
}

/// Times are in ms since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub activity: Activity,
    /// Of the latest attempt, like `message`.
    pub cause: Option<Cause>,
    pub message: String,
    /// The first failure since the last success.
    pub since_ms: i64,
    pub last_ms: i64,
}

impl Failure {
    /// Selects the remedy: the name of the cause, or else that of the activity.
    pub fn kind(&self) -> &'static str {
        self.cause.map_or(self.activity.name(), Cause::name)
    }
}

type UnreadableObjects = BTreeMap<PartitionKey, BTreeSet<ObjectId>>;

#[derive(Debug, Default)]
pub struct Status {
    /// The controller does not know of them yet.
    unreadable: Mutex<UnreadableObjects>,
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

    pub fn fail(&self, activity: Activity, error: &TieringError, now_ms: i64) {
        self.insert(activity, error.cause(), error, now_ms);

        if let Some(name) = error.unreadable_object()
            && let Some(key) = activity.partition().filter(|key| activity != Activity::Verification(*key))
        {
            self.unreadable.lock().entry(key).or_default().extend(parse_object_name(name));
        }
    }

    /// See [`crate::damage::report_failed_reads`].
    pub fn has_unreported_damage(&self) -> bool {
        !self.unreadable.lock().is_empty()
    }

    pub(crate) fn unreadable_objects(&self) -> UnreadableObjects {
        self.unreadable.lock().clone()
    }

    pub(crate) fn forget_unreadable(&self, reported: &UnreadableObjects) {
        self.unreadable.lock().retain(|key, ids| reported.get(key) != Some(ids));
    }

    /// Notes a failure that does not come from the bucket or the log.
    pub fn fail_with_text(&self, activity: Activity, why: &str, now_ms: i64) {
        self.insert(activity, None, &why, now_ms);
    }

    /// When the last attempt was, if it found a missing or damaged object.
    pub(crate) fn damage_ms(&self, activity: Activity) -> Option<i64> {
        let failures = self.failures.lock();
        failures.get(&activity).filter(|failure| failure.cause == Some(Cause::Damage)).map(|failure| failure.last_ms)
    }

    /// Logs only the first failure in a row, and one with a new cause.
    fn insert(&self, activity: Activity, cause: Option<Cause>, error: &dyn std::fmt::Display, now_ms: i64) {
        let message = format!("failed to {}: {error}", activity.verb());
        let mut failures = self.failures.lock();
        let since_ms = failures.get(&activity).map(|failure| failure.since_ms);
        let is_new = failures.get(&activity).is_none_or(|last| cause.is_some() && cause != last.cause);

        if is_new {
            let partition = activity.partition().map(|(topic, index)| format!("{topic}-{index}"));
            tracing::warn!(partition, "{message}");
        }
        let since_ms = since_ms.unwrap_or(now_ms);
        failures.insert(activity, Failure { activity, cause, message, since_ms, last_ms: now_ms });
    }

    pub fn failures(&self) -> BTreeMap<Activity, Failure> {
        self.failures.lock().clone()
    }

    /// Forgets the failures of work that nobody repeats any more.
    pub fn retain(&self, keeps: impl Fn(Activity, &Failure) -> bool) {
        self.failures.lock().retain(|activity, failure| keeps(*activity, failure));
    }
}
