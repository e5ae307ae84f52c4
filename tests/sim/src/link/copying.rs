//! Runs a [`Copier`] for one partition in one leader epoch.

use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use millrace_metadata::Image;
use millrace_metadata::link::{LinkCommand, TopicCopy};
use millrace_replica::copy::{Copier, CopyError, CopyFailure, Need, SourceData, SourcePosition, TombstoneWindow};
use millrace_replica::{FetchSpec, Isolation, Partition, ReadError, Reader};

use super::context::{Context, Copied};
use super::stats::LinkCount;
use crate::mutation::Mutation;
use crate::rpc::{LinkResponse, Query, Tp};

/// The pause after an error, and in place of the source's wait for new records.
const PAUSE_MS: i64 = 40;

struct Copying {
    cx: Rc<Context>,
    copied: Copied,
    led: Arc<Partition>,
    leader_epoch: i32,
    copier: Copier,
    source: Tp,
    /// The metadata with the highest leader epoch of the source so far (KIP-320).
    source_image: Arc<Image>,
}

pub async fn run(cx: Rc<Context>, copied: Copied, led: Arc<Partition>) {
    let leader_epoch = led.leader_epoch();
    let copier = Copier::new(led.clone(), leader_epoch);
    let source = (copied.copy.source_id, led.index());
    let mut task = Copying { cx, copied, led, leader_epoch, copier, source, source_image: Arc::default() };

    while task.current_copy().is_some() {
        let before = task.copier.need();
        match task.step().await {
            Ok(()) if task.can_continue(before) => {}
            Ok(()) => task.cx.sleep(PAUSE_MS).await,
            Err(CopyError::Failed(CopyFailure::Truncated { .. }))
                if !task.cx.confirms_leader(&task.source_image, source).await =>
            {
                task.cx.sleep(PAUSE_MS).await;
            }
            Err(CopyError::Failed(failure)) => {
                let reason = failure.to_string();
                task.cx.failures.borrow_mut().push((source, failure));
                return task.fail(reason).await;
            }
            Err(CopyError::Append(_)) => task.cx.sleep(PAUSE_MS).await,
            Err(invalid @ CopyError::Invalid { .. }) => panic!("{source:?}: {invalid}"),
        }
    }
}

impl Copying {
    /// `None` once the leadership or the state has changed, or the link is paused.
    fn current_copy(&self) -> Option<Arc<TopicCopy>> {
        let replica = self.cx.replicas.partition_by_id(&self.copied.topic.id, self.led.index()).ok()?;
        let leads =
            Arc::ptr_eq(&replica, &self.led) && replica.is_leader() && replica.leader_epoch() == self.leader_epoch;

        let copy = self.cx.image().topic_by_id(&self.copied.topic.id)?.copy.clone()?;
        (leads && self.cx.is_active() && copy.version == self.copied.copy.version).then_some(copy)
    }

    /// Whether the step for `before` has made progress, and the next one would not wait at the source.
    fn can_continue(&self, before: Need) -> bool {
        let is_behind = self.copier.source().is_some_and(|source| source.last_stable > self.led.log_end_offset());
        let has_records = self.copier.is_copying() && is_behind;

        self.copier.need() != before && (has_records || !matches!(before, Need::Fetch(_)))
    }

    async fn fail(&self, reason: String) {
        while self.current_copy().is_some() {
            self.cx.submit(LinkCommand::Fail { copy: self.copied.reference(), reason: reason.clone() }).await;
            self.cx.sleep(5 * PAUSE_MS).await;
        }
    }

    async fn step(&mut self) -> Result<(), CopyError> {
        self.refresh_metadata();

        let need = self.copier.need();
        let query = match need {
            Need::Start => Query::Start,
            Need::Fetch(position) => Query::Fetch(self.as_sent(position)),
            Need::Tail(offset) => {
                self.read_tail(offset);
                return Ok(());
            }
        };

        let requested_ms = self.cx.now_ms.get();
        match (need, self.cx.ask(&self.source_image, self.source, query).await) {
            (_, Some(LinkResponse::Start(start))) => self.copier.on_start(start)?,
            (Need::Fetch(position), Some(LinkResponse::Fetched(data))) => {
                self.on_fetch(position, data, requested_ms)?
            }
            _ => {
                self.copier.on_source_change();
                self.cx.sleep(PAUSE_MS).await;
            }
        }
        Ok(())
    }

    fn refresh_metadata(&mut self) {
        let epoch_in = |image: &Image| image.partition_by_id(self.source).map(|known| known.leader_epoch);
        let offered = self.cx.source_image.borrow().clone();

        if epoch_in(&offered) > epoch_in(&self.source_image) {
            self.source_image = offered;
            self.copier.on_source_change();
        }
    }

    fn as_sent(&self, position: SourcePosition) -> SourcePosition {
        let is_mutated = self.cx.mutation == Some(Mutation::CopiesWithoutComparison);
        if is_mutated { SourcePosition { last_epoch: -1, ..position } } else { position }
    }

    /// The copier asks again after an error, and while the bucket is slow.
    fn read_tail(&mut self, offset: i64) {
        if self.cx.mutation == Some(Mutation::CopiesWithoutComparison) {
            return self.copier.on_tail(None);
        }

        let is_evicted = offset < self.led.local_start_offset();
        let spec = FetchSpec {
            reader: Reader::Consumer,
            offset,
            max_bytes: 1,
            at_least_one: true,
            isolation: if is_evicted { Isolation::ReadUncommitted } else { Isolation::LogEnd },
            current_leader_epoch: self.leader_epoch,
            last_fetched_epoch: -1,
        };
        let tail: Option<Bytes> = match self.led.read_blocking(spec) {
            Ok(data) if data.awaits_remote || is_evicted && data.high_watermark <= offset => return,
            Ok(data) => data.batches.into_iter().next(),
            Err(ReadError::OutOfRange { .. }) => None,
            Err(_) => return,
        };

        self.cx.count(LinkCount::Tails, tail.is_some());
        self.cx.count(LinkCount::RemoteTails, tail.is_some() && is_evicted);
        self.copier.on_tail(tail);
    }

    fn on_fetch(&mut self, position: SourcePosition, data: SourceData, requested_ms: i64) -> Result<(), CopyError> {
        let data = match data {
            SourceData::Records(records, ends) if records.is_empty() && self.copier.source() == Some(ends) => {
                SourceData::Unchanged
            }
            other => other,
        };

        let copy = self.current_copy().unwrap_or_else(|| self.copied.copy.clone());
        let is_mutated = self.cx.mutation == Some(Mutation::IgnoresTombstoneWindow);
        let window = TombstoneWindow {
            caught_up_ms: copy.caught_up_ms,
            retention_ms: if is_mutated { i64::MAX } else { copy.tombstone_retention_ms },
            requested_ms,
            now_ms: self.cx.now_ms.get(),
        };

        let before = self.led.log().bounds();
        let mut result = self.copier.on_fetch(position, data, window);
        if result.is_ok() && !self.cx.replicas.is_paused_for_backup() {
            result = self.copier.follow_start().map_err(CopyError::from);
        }

        self.cx.missing_markers.borrow_mut().insert(self.led.key(), self.copier.missing_marker());
        if self.copier.has_unproven_tail() {
            self.cx.unproven.borrow_mut().push(self.led.key());
            self.copier.accept_unproven_tail();
        }

        let after = self.led.log().bounds();
        if after != before || result.is_err() {
            let source = self.copier.source();
            let note = format!("{:?} fetched at {position:?}: {source:?}: {after:?}: {result:?}", self.led.key());
            self.cx.notes.borrow_mut().push(note);
            self.cx.has_changed.set(true);
        }
        result
    }
}
