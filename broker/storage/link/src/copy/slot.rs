//! One copied partition in one leader epoch: its [`Copier`], and when it may be fetched.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use millrace_metadata::ErrorCode;
use millrace_metadata::link::CopyRef;
use millrace_replica::copy::{Copier, CopyError, CopyFailure, Need, SourceData, SourcePosition, TombstoneWindow};
use millrace_replica::{FetchSpec, Isolation, Partition, ReadError, Reader};
use millrace_tasks::Backoff;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::tombstones::{Allowance, TombstoneRule};
use crate::context::Context;
use crate::reports::{CopyAttempt, Verification};

const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// How long the other partitions of a fetcher wait for one whose replicas are slow.
const COMMIT_WAIT: Duration = Duration::from_millis(250);

/// When a fetch was sent, and to which leader of the source.
#[derive(Clone, Copy)]
pub(super) struct SentFetch {
    pub at: std::time::Instant,
    pub source_epoch: i32,
}

pub(super) struct Slot {
    cx: Arc<Context>,
    pub partition: Arc<Partition>,
    leader_epoch: i32,
    pub copy: CopyRef,
    /// The topic is in a planned promotion. The slot appends nothing, and only checks that the source continues the copy.
    pub is_promoting: bool,
    state: Arc<Mutex<State>>,
}

struct State {
    copier: Copier,
    tombstones: TombstoneRule,
    source_epoch: i32,
    /// The log end offset before the last append. The next fetch waits until that is committed, which bounds memory.
    previous_end: i64,
    /// That has taken too long, so the fetcher no longer waits for it.
    is_stalled: bool,
    retry_at: Instant,
    backoff: Backoff,
}

impl Slot {
    pub fn new(
        cx: Arc<Context>,
        partition: Arc<Partition>,
        leader_epoch: i32,
        copy: CopyRef,
        is_promoting: bool,
    ) -> Slot {
        let state = State {
            copier: Copier::new(partition.clone(), leader_epoch),
            tombstones: TombstoneRule::new(partition.log_end_offset()),
            source_epoch: -1,
            previous_end: 0,
            is_stalled: false,
            retry_at: Instant::now(),
            backoff: Backoff::new(MIN_BACKOFF, MAX_BACKOFF),
        };
        Slot { cx, partition, leader_epoch, copy, is_promoting, state: Arc::new(Mutex::new(state)) }
    }

    /// Keeps the comparison of `earlier` if only a promotion's start or cancellation has replaced that slot. Repeating it
    /// would download the last batch of every partition, which can outlast a promotion under a throttle.
    pub fn replacing(self, earlier: Option<&Slot>) -> Slot {
        let before = CopyRef { version: self.copy.version.wrapping_sub(1), ..self.copy };
        let earlier = earlier.filter(|it| it.is_for(&self.partition, self.leader_epoch - 1, before));
        let state = earlier.map_or(&self.state, |earlier| &earlier.state).clone();

        Slot { state, ..self }
    }

    /// Equal for the slots that share a comparison, while one of them exists.
    pub fn comparison_id(&self) -> usize {
        Arc::as_ptr(&self.state).addr()
    }

    pub fn is_for(&self, partition: &Arc<Partition>, leader_epoch: i32, copy: CopyRef) -> bool {
        Arc::ptr_eq(&self.partition, partition) && self.leader_epoch == leader_epoch && self.copy == copy
    }

    /// Adopts the source's leader epoch, and tells the copier if it has changed.
    ///
    /// Returns false for an earlier epoch: it comes from a broker that lags, and the former leader may lack records.
    /// Each refusal advances the backoff. At its maximum the slot adopts the epoch, as a restored source goes back.
    pub fn try_adopt_source_epoch(&self, epoch: i32) -> bool {
        let mut state = self.state.lock();
        if epoch < state.source_epoch {
            let delay = state.backoff.next_delay();
            if delay < MAX_BACKOFF {
                return false;
            }
        }

        if state.source_epoch != epoch {
            state.source_epoch = epoch;
            self.on_source_change(&mut state);
        }
        true
    }

    /// `None` while it backs off, or waits for its replicas.
    pub fn need(&self) -> Option<Need> {
        let state = self.state.lock();
        let is_ready = Instant::now() >= state.retry_at && self.partition.high_watermark() >= state.previous_end;
        if is_ready { Some(state.copier.need()) } else { None }
    }

    /// Whether the source's log start offset is still to be adopted.
    pub fn is_behind_start(&self) -> bool {
        let source = self.state.lock().copier.source();
        !self.is_promoting && source.is_some_and(|source| source.log_start > self.partition.log_start_offset())
    }

    /// Whether the source's last response showed a stable record at or after `offset`.
    pub fn source_has(&self, offset: i64) -> bool {
        self.state.lock().copier.source().is_some_and(|source| source.last_stable > offset)
    }

    /// The source's last stable offset as of its last response.
    pub fn source_end(&self) -> Option<i64> {
        self.state.lock().copier.source().map(|source| source.last_stable)
    }

    pub fn has_unproven_tail(&self) -> bool {
        self.state.lock().copier.has_unproven_tail()
    }

    pub fn accept_unproven_tail(&self) {
        self.state.lock().copier.accept_unproven_tail();
    }

    pub fn is_first_copy(&self) -> bool {
        self.state.lock().tombstones.is_first_copy()
    }

    pub fn allows_compaction(&self) -> bool {
        self.state.lock().tombstones.allowance(self.partition.log_end_offset()).is_some()
    }

    pub fn allow_compaction(&self, allowance: Allowance) {
        self.state.lock().tombstones.allow(allowance);
    }

    /// The wait for the append before the last one, unless that is committed or takes too long.
    pub fn commit_wait(&self) -> Option<impl Future<Output = ()> + '_> {
        let state = self.state.lock();
        let end = state.previous_end;
        if state.is_stalled || self.partition.high_watermark() >= end {
            return None;
        }

        Some(async move {
            if self.partition.committed(end - 1, COMMIT_WAIT).await.is_err() {
                self.state.lock().is_stalled = true;
                if self.partition.is_leader() && !self.partition.has_min_isr() {
                    self.report_error(&"the copy has fewer in-sync replicas than min.insync.replicas");
                }
            }
        })
    }

    pub fn on_start(&self, start: Result<i64, ErrorCode>) -> Result<(), CopyFailure> {
        match start {
            Ok(start) => {
                let result = self.state.lock().copier.on_start(start);
                result.inspect_err(|_| self.delay())
            }
            Err(code) => {
                self.on_source_error(code);
                Ok(())
            }
        }
    }

    pub async fn read_tail(&self, offset: i64) {
        let spec = FetchSpec {
            reader: Reader::Consumer,
            offset,
            max_bytes: 1,
            at_least_one: true,
            isolation: Isolation::LogEnd,
            current_leader_epoch: self.leader_epoch,
            last_fetched_epoch: -1,
        };

        match self.partition.read(spec).await {
            Ok(data) if data.awaits_remote => self.state.lock().retry_at = Instant::now() + MIN_BACKOFF,
            Ok(data) => self.state.lock().copier.on_tail(data.batches.into_iter().next()),
            Err(ReadError::OutOfRange { .. }) => self.state.lock().copier.on_tail(None),
            Err(error) => self.back_off(&format!("failed to read the copy's last batch: {error}")),
        }
    }

    /// May block on disk.
    pub fn on_fetch(
        &self,
        fetch: SentFetch,
        position: SourcePosition,
        data: SourceData,
        window: TombstoneWindow,
        follows_start: bool,
    ) -> Result<(), CopyFailure> {
        let bytes = if let SourceData::Records(records, _) = &data { records.len() } else { 0 };
        let end = self.partition.log_end_offset();

        let mut state = self.state.lock();
        let is_continued = matches!(data, SourceData::Records(..) | SourceData::Unchanged);
        if self.is_promoting && state.copier.is_copying() && is_continued {
            self.report_verified(&state, Some(fetch));
            self.cx.reports.update(self.partition.key(), |report| report.error = None);
            if bytes > 0 {
                state.retry_at = Instant::now() + MAX_BACKOFF;
            }
            return Ok(());
        }

        // A slot that has been replaced must not append in its successor's epoch.
        state.copier.set_leader_epoch(self.leader_epoch);
        let retention_ms = state.tombstones.retention_ms(window.retention_ms, end);
        let mut applied = state.copier.on_fetch(position, data, TombstoneWindow { retention_ms, ..window });
        if applied.is_ok() && follows_start && !self.is_promoting {
            applied = state.copier.follow_start().map_err(CopyError::from);
        }

        let has_appended = self.partition.log_end_offset() > end;
        if has_appended {
            state.previous_end = end;
            state.is_stalled = false;
            self.cx.reports.copied_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        }
        if applied.is_ok() {
            state.backoff.reset();
        }
        let source = state.copier.source();
        if source.is_some_and(|source| self.partition.log_end_offset() >= source.last_stable) {
            state.tombstones.on_caught_up();
        }
        let missing_marker = state.copier.missing_marker();
        // A diverging epoch leaves the copier's step unchanged.
        let has_failed = matches!(applied, Err(CopyError::Failed(_)));
        self.report_verified(&state, (!has_failed).then_some(fetch));
        drop(state);

        self.cx.reports.update(self.partition.key(), |report| {
            report.source = source.map(|ends| (ends, window.now_ms)).or(report.source);
            if applied.is_ok() {
                report.error = missing_marker.map(describe_missing_marker);
            }
        });

        match applied {
            Ok(()) => Ok(()),
            Err(CopyError::Failed(failure)) => {
                self.delay();
                Err(failure)
            }
            Err(error) => {
                self.back_off(&error);
                Ok(())
            }
        }
    }

    pub fn on_source_error(&self, code: ErrorCode) {
        self.delay();
        self.report_code(code);
    }

    /// The source's broker may have restarted.
    pub fn on_session_loss(&self) {
        self.on_source_change(&mut self.state.lock());
    }

    fn on_source_change(&self, state: &mut State) {
        state.copier.on_source_change();
        self.report_verified(state, None);
    }

    /// The state's lock keeps the reports in the order of the copier's steps.
    fn report_verified(&self, state: &State, fetch: Option<SentFetch>) {
        let fetch = fetch.filter(|_| state.copier.is_copying() && !state.copier.has_unproven_tail());
        let attempt = CopyAttempt {
            link_version: self.cx.link.version,
            copy_version: self.copy.version,
            leader_epoch: self.leader_epoch,
        };
        let verified = fetch.map(|fetch| Verification { attempt, source_epoch: fetch.source_epoch, sent_at: fetch.at });
        self.cx.reports.update(self.partition.key(), |report| report.verified = verified);
    }

    fn delay(&self) {
        let mut state = self.state.lock();
        state.retry_at = Instant::now() + state.backoff.next_delay();
    }

    pub fn back_off(&self, error: &dyn Display) {
        self.delay();
        self.report_error(error);
    }

    pub fn report_code(&self, code: ErrorCode) {
        match code {
            ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => {
                self.report_error(
                    &"the source does not have the topic; delete it here, or keep it with `link promote --topics TOPIC --force`",
                );
            }
            ErrorCode::PreferredLeaderNotAvailable => {
                self.report_error(&"the source's replica.selector.class sends consumers without a rack to a follower");
            }
            ErrorCode::TopicAuthorizationFailed => {
                self.report_error(&"the source refuses the topic; allow the link's user Read and Describe on it");
            }
            _ => self.report_error(&format!("the source: {} ({})", code.default_message(), code.name())),
        }
    }

    pub fn report_error(&self, error: &dyn Display) {
        self.state.lock().tombstones.on_interruption();

        let error = error.to_string();
        let before = self.cx.reports.update(self.partition.key(), |report| report.error.replace(error.clone()));

        if before.is_none() {
            let topic = self.partition.topic();
            let partition = self.partition.index();
            tracing::debug!(link = self.cx.link.name, %topic, partition, error, "failed to copy a partition");
        }
    }
}

fn describe_missing_marker(first_offset: i64) -> String {
    format!(
        "the source has no marker for the transaction at offset {first_offset}, so read_committed consumers of the copy \
         stop there; `link promote --topics TOPIC --force` aborts it"
    )
}
