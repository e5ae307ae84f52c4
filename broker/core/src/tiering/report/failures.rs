//! The work with the bucket whose last attempt failed.

use std::collections::BTreeMap;

use millrace_log::PartitionKey;
use millrace_tiering::{Activity, Cause, Failure};

use crate::Broker;

/// The kinds of work, as the metrics name them.
pub const ACTIVITIES: [&str; 7] = ["upload", "snapshot", "sweep", "compaction", "retention", "rebuild", "read"];

/// Empty on a broker without a bucket.
#[derive(Debug, Default)]
pub struct Failures(BTreeMap<Activity, Failure>);

impl Failures {
    pub fn of(broker: &Broker) -> Failures {
        Failures(broker.tiering.as_ref().map(|tiering| tiering.status.failures()).unwrap_or_default())
    }

    /// Why the broker uploads nothing at all.
    pub fn round(&self) -> Option<&Failure> {
        self.0.get(&Activity::Round)
    }

    /// Those of snapshots, sweeps and the check before an eviction.
    pub fn maintenance(&self) -> impl Iterator<Item = &Failure> {
        [Activity::Snapshot, Activity::Sweep, Activity::Expiry, Activity::Eviction]
            .into_iter()
            .filter_map(|activity| self.0.get(&activity))
    }

    /// `name` is one of [`ACTIVITIES`].
    pub fn count(&self, name: &str) -> usize {
        self.0.keys().filter(|activity| activity.name() == name).count()
    }

    /// The most serious failure of one partition.
    pub(super) fn of_partition(&self, key: PartitionKey) -> Option<&Failure> {
        let activities = [
            Activity::Rebuild,
            Activity::Upload,
            Activity::Verification,
            Activity::Read,
            Activity::Refresh,
            Activity::Compaction,
            Activity::Retention,
        ];
        activities.into_iter().find_map(|activity| self.0.get(&activity(key)))
    }

    pub(super) fn has(&self, activity: Activity) -> bool {
        self.0.contains_key(&activity)
    }

    /// Whether the bucket responds, but does not have this cluster's claim as its newest.
    pub(super) fn lacks_claim(&self) -> bool {
        self.round().and_then(|failure| failure.cause).is_some_and(|cause| cause != Cause::Damage)
    }
}

#[cfg(test)]
mod tests {
    use millrace_tiering::{Status, TieringError};

    use super::*;

    #[test]
    fn a_missing_claim_differs_from_other_failures() {
        let lacks_claim = |error: TieringError| {
            let status = Status::default();
            status.fail(Activity::Round, &error, 0);
            Failures(status.failures()).lacks_claim()
        };
        assert!(lacks_claim(TieringError::Foreign("other".to_owned())));
        assert!(lacks_claim(TieringError::Superseded));
        assert!(!lacks_claim(TieringError::Damaged("claims/1".to_owned())));
    }
}
