//! Why a replica of an uploaded partition keeps its oldest batch.

use millrace_metadata::Image;
use millrace_metadata::config::Retention;
use millrace_metadata::names::is_service_state;
use millrace_replica::Partition;
use millrace_tiering::Activity;

use super::failures::Failures;

/// `docs/monitoring.md` explains each.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    AwaitsBucket,
    InternalTopic,
    TieringOff,
    Empty,
    StorageFailed,
    CopyDisabled,
    NoLocalRetention,
    HighWatermark,
    LocalRetention,
    BucketNotOwned,
    UploadFailing,
    NextEviction,
    OpenTransaction,
    CopyLag,
    NextUpload,
    BucketDamaged,
    Disabling,
}

impl Reason {
    /// The name in responses and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Reason::AwaitsBucket => "awaits_bucket",
            Reason::InternalTopic => "internal_topic",
            Reason::TieringOff => "tiering_off",
            Reason::Empty => "empty",
            Reason::StorageFailed => "storage_failed",
            Reason::CopyDisabled => "copy_disabled",
            Reason::NoLocalRetention => "no_local_retention",
            Reason::HighWatermark => "high_watermark",
            Reason::LocalRetention => "local_retention",
            Reason::BucketNotOwned => "bucket_not_owned",
            Reason::UploadFailing => "upload_failing",
            Reason::NextEviction => "next_eviction",
            Reason::OpenTransaction => "open_transaction",
            Reason::CopyLag => "copy_lag",
            Reason::NextUpload => "next_upload",
            Reason::BucketDamaged => "bucket_damaged",
            Reason::Disabling => "disabling",
        }
    }
}

/// What the reasons of a broker's replicas have in common.
pub(super) struct Conditions<'a> {
    pub has_bucket: bool,
    pub lacks_claim: bool,
    pub failures: &'a Failures,
    pub image: &'a Image,
    /// Wall-clock time.
    pub now_ms: i64,
}

impl Conditions<'_> {
    /// `is_elected` means that the metadata makes this replica the leader. Blocks on disk.
    pub fn reason(&self, partition: &Partition, is_elected: bool) -> Reason {
        if is_elected && self.awaits_bucket(partition) {
            return Reason::AwaitsBucket;
        }
        self.lasting_reason(partition).unwrap_or_else(|| self.oldest_batch_reason(partition))
    }

    fn awaits_bucket(&self, partition: &Partition) -> bool {
        let Some(head) = partition.log().remote_head().filter(|_| !partition.is_leader()) else { return false };
        let required_end = head.restore.map_or(head.end, |restore| restore.end);
        partition.log_end_offset() < required_end || self.failures.has(Activity::Rebuild(partition.key()))
    }

    /// The reasons that do not depend on the batch.
    fn lasting_reason(&self, partition: &Partition) -> Option<Reason> {
        let config = partition.log().config();
        let reasons = [
            (is_service_state(partition.topic()), Reason::InternalTopic),
            (self.image.tiering().is_disabling(&partition.topic_id()), Reason::Disabling),
            (!self.has_bucket, Reason::TieringOff),
            (partition.failure().is_some(), Reason::StorageFailed),
            (config.remote.is_copy_disabled, Reason::CopyDisabled),
            (partition.size_bytes() == 0, Reason::Empty),
            (config.local_retention() == config.retention(), Reason::NoLocalRetention),
        ];
        reasons.into_iter().find(|(applies, _)| *applies).map(|(_, reason)| reason)
    }

    fn oldest_batch_reason(&self, partition: &Partition) -> Reason {
        let log = partition.log();
        let config = log.config();
        let start = partition.local_start_offset();
        let high_watermark = partition.high_watermark();
        if high_watermark <= start {
            return Reason::HighWatermark;
        }

        let keeps = |retention: Retention| {
            log.retained_from(start..high_watermark, retention, self.now_ms).is_ok_and(|kept| kept <= start)
        };
        if keeps(config.local_retention()) {
            return Reason::LocalRetention;
        }

        // While its rounds fail, a broker also keeps what is uploaded.
        if self.failures.round().is_some() {
            return if self.lacks_claim { Reason::BucketNotOwned } else { Reason::UploadFailing };
        }
        if self
            .image
            .tiering()
            .damage(partition.key())
            .is_some_and(|damage| (damage.start..damage.end).contains(&start))
        {
            return Reason::BucketDamaged;
        }
        if log.remote_head().is_some_and(|head| start < head.end) {
            let is_unreadable = self.failures.has(Activity::Eviction) || partition.readable_end() <= start;
            return if is_unreadable { Reason::BucketDamaged } else { Reason::NextEviction };
        }

        if self.failures.has(Activity::Upload(partition.key())) {
            Reason::UploadFailing
        } else if log.last_stable_offset(high_watermark).is_some_and(|stable| stable <= start) {
            Reason::OpenTransaction
        } else if config.remote.copy_lag(config.retention()).is_some_and(keeps) {
            Reason::CopyLag
        } else {
            Reason::NextUpload
        }
    }
}
