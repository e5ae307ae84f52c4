//! The automatic takeover of release 0.3.0, which remains for its callers.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use millrace_metadata::Image;
use millrace_metadata::tiering::{BucketClaim, Generation, TieringCommand};
use millrace_tiering::bucket::MemoryBucket;
use millrace_tiering::claim::{self, StoredClaim};
use millrace_tiering::snapshots::{self, Snapshot};
use millrace_tiering::takeover::{Now, OBSERVED_INTERVALS, SILENT_INTERVALS, Takeover};
use millrace_tiering::{Cause, Objects, PageCache, Settings};

const CLAIM: BucketClaim =
    BucketClaim { generation: Generation { incarnation: 0, number: 1 }, token: 7, opened_ms: 0, is_rolled_back: true };
const RECLAIM: Result<TieringCommand, Option<Cause>> = Ok(TieringCommand::Reclaim { incarnation: 1 });
const WAITS: Result<TieringCommand, Option<Cause>> = Err(Some(Cause::AwaitsTakeover));

/// Times are in upload intervals.
struct Restored {
    objects: Objects,
    settings: Settings,
    takeover: Takeover,
}

impl Restored {
    fn new() -> Restored {
        let objects = Objects { bucket: Arc::new(MemoryBucket::default()), pages: PageCache::new(0) };
        let stored = StoredClaim { token: CLAIM.token, ..StoredClaim::default() };
        claim::create(&*objects.bucket, 0, &stored).now_or_never().unwrap().unwrap();
        Restored { objects, settings: Settings::new(0), takeover: Takeover::default() }
    }

    /// The original cluster writes a snapshot.
    fn snapshot(&self, time: i64, generation: u32) {
        let generation = Generation { incarnation: 0, number: generation };
        let snapshot = Snapshot { generation, is_partial: false, roots: Vec::new(), body: Bytes::new() };
        let written = snapshots::write(&*self.objects.bucket, &snapshot, 1, time * self.settings.upload_interval_ms);
        written.now_or_never().unwrap().unwrap();
    }

    fn check(&mut self, time: i64) -> Result<TieringCommand, Option<Cause>> {
        let time_ms = time * self.settings.upload_interval_ms;
        let now = Now { wall_ms: time_ms, monotonic_ms: time_ms };
        let image = Image::default();
        let checked = self.takeover.check(&self.objects, &image, CLAIM, &self.settings, now);
        checked.now_or_never().unwrap().map_err(|error| error.cause())
    }
}

/// After an outage, the newest snapshot is old although its cluster runs.
#[test]
fn an_old_snapshot_does_not_prove_silence() {
    let mut restored = Restored::new();
    restored.snapshot(0, 1);
    assert_eq!(restored.check(100), WAITS);

    restored.snapshot(101, 1);
    let silent = 101 + SILENT_INTERVALS;
    for time in 101..silent + OBSERVED_INTERVALS {
        assert_eq!(restored.check(time), WAITS, "{time}");
    }
    assert_eq!(restored.check(silent + OBSERVED_INTERVALS), RECLAIM);
}

#[test]
fn a_backup_is_too_old_only_if_later_generations_were_opened() {
    for (generation, expected) in [(2, RECLAIM), (3, Err(Some(Cause::Outdated)))] {
        let mut restored = Restored::new();
        let late = restored.settings.erasure_deadline_ms / restored.settings.upload_interval_ms;
        restored.snapshot(late, generation);

        assert!(restored.check(late + SILENT_INTERVALS).is_err());
        assert_eq!(restored.check(late + SILENT_INTERVALS + OBSERVED_INTERVALS), expected);
    }
}
