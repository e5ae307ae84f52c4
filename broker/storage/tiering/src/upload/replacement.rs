//! Uploads a partition again whose manifest is damaged, if the leader's log still has all its records. Like a compaction,
//! it writes beside the rounds, and a round installs the result. Everything here blocks on disk.

use std::ops::Range;
use std::sync::Arc;

use millrace_log::{PartitionKey, RemoteState};
use millrace_metadata::tiering::{Generation, RemoteHead};
use millrace_replica::Partition;

use super::draft::Draft;
use super::output::Output;
use super::writer::{Writer, Written};
use crate::error::TieringError;
use crate::settings::Settings;
use crate::status::{Activity, Status};

/// The work that a replacement lets succeed again, apart from the uploads.
pub const REPAIRED: [fn(PartitionKey) -> Activity; 3] = [Activity::Refresh, Activity::Compaction, Activity::Read];

pub struct Replacement {
    partition: Arc<Partition>,
    leader_epoch: i32,
    offsets: Range<i64>,
}

/// The contents of the new manifest.
pub struct Replaced {
    pub written: Written,
    pub state: RemoteState,
    /// Without a root.
    pub head: RemoteHead,
    pub generation: Generation,
    leader_epoch: i32,
}

impl Replaced {
    /// The log must still have the batches that follow.
    pub fn applies_to(&self, partition: &Partition, leader_epoch: i32, head: &RemoteHead) -> bool {
        leader_epoch == self.leader_epoch
            && head.root.is_some()
            && (head.start + 1).max(partition.local_start_offset()) <= self.head.end
    }
}

impl Replacement {
    /// `None` unless one is due and possible. `now_ms` is wall-clock time.
    pub fn plan(
        partition: Arc<Partition>,
        leader_epoch: i32,
        status: &Status,
        settings: &Settings,
        now_ms: i64,
    ) -> Result<Option<Replacement>, TieringError> {
        let log = partition.log();
        let Some(head) = log.remote_head().filter(|head| head.root.is_some()) else { return Ok(None) };
        let is_damaged = |activity: fn(PartitionKey) -> Activity| status.damage_ms(activity(partition.key())).is_some();
        // A replacement resets that time, so a bucket that keeps damaging objects gets one per period.
        let has_waited = settings.has_elapsed(settings.period_ms(), head.cleaning.cleaned_ms, now_ms);
        let is_due = is_damaged(Activity::Upload) || (has_waited && REPAIRED.into_iter().any(is_damaged));
        if !is_due || partition.local_start_offset() > head.start {
            return Ok(None);
        }

        log.load()?;
        let until = partition.upload_end(head.end, now_ms)?;
        // The remote end never decreases, and no record may be missing because of one that is not uploaded.
        let is_possible = partition.last_stable_offset() >= head.end
            && log.bytes_between(head.end - 1, until)? > 0
            && log.removed_end()? <= until;
        if !is_possible {
            return Ok(None);
        }
        Ok(Some(Replacement { partition: partition.clone(), leader_epoch, offsets: head.start..until }))
    }

    pub async fn run(self, output: Output<'_>, now_ms: i64) -> Result<Replaced, TieringError> {
        let mut draft = Draft {
            writer: Writer::new(output, Vec::new()),
            state: RemoteState::default(),
            head: RemoteHead::empty(0, self.offsets.start, now_ms),
        };
        draft.append(self.partition.log(), self.offsets, u64::MAX, now_ms).await?;

        let Draft { writer, state, head } = draft;
        let written = writer.finish().await?;
        Ok(Replaced { written, state, head, generation: output.generation, leader_epoch: self.leader_epoch })
    }
}
