//! The log of one partition: append, read, truncate and advance the log start offset.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use bytes::{Bytes, BytesMut};
use millrace_metadata::config::{SchemaValidation, TopicConfig};
use millrace_metadata::tiering::RemoteHead;
use millrace_records::batch::{self, BatchView, NO_TIMESTAMP};
use millrace_store::{
    Batch, BatchMeta, Bounds, CachedRead, Extent, KvBatch, Plog, ReadChunk, ReadSpec, StoreError, TailRead,
};
use parking_lot::{Mutex, MutexGuard};

pub use crate::append::{Appended, FollowerAppended, Incoming, LeaderAppend};
use crate::config::{delete_delay, retention_class};
use crate::dir::LogDir;
use crate::epochs::{EpochEnd, Epochs};
use crate::error::{AppendError, LogError};
pub use crate::location::LogLocation;
use crate::location::LogVersion;
use crate::producer::{AppendDecision, TxnGuard};
use crate::remote::RemotePart;
use crate::replicated::next_replicated_batch;
use crate::rows;
use crate::state::LogState;
use crate::validate::{Origin, validate, validate_inline};

/// One partition's log. Thread-safe; methods that may block on disk say so.
pub struct PartitionLog {
    location: ArcSwap<LogLocation>,
    config: ArcSwap<TopicConfig>,
    remote: RemotePart,
    inner: Mutex<Inner>,
}

/// State under the partition lock, which appends hold while they assign offsets.
struct Inner {
    /// One past the last appended offset.
    end: i64,
    /// Loaded on first use, so an idle partition has none.
    state: Option<Box<LogState>>,
    /// Lowest truncation offset since the last [`PartitionLog::take_truncation`], `i64::MAX` if none.
    truncated_to: i64,
}

impl PartitionLog {
    pub fn new(dir: Arc<LogDir>, plog: Arc<dyn Plog>, config: Arc<TopicConfig>) -> PartitionLog {
        let end = plog.bounds().end;
        PartitionLog {
            location: ArcSwap::from_pointee(LogLocation::new(dir, plog)),
            config: ArcSwap::new(config),
            remote: RemotePart::default(),
            inner: Mutex::new(Inner { end, state: None, truncated_to: i64::MAX }),
        }
    }

    pub fn location(&self) -> Arc<LogLocation> {
        self.location.load_full()
    }

    /// As [`PartitionLog::location`], but waits for a move that is switching directories.
    pub fn stable_location(&self) -> Arc<LogLocation> {
        let _inner = self.inner.lock();
        self.location.load_full()
    }

    /// Waits for a running truncation or switch of directories.
    pub(crate) fn version(&self) -> LogVersion {
        let _inner = self.inner.lock();
        self.location.load().version()
    }

    pub fn config(&self) -> Arc<TopicConfig> {
        self.config.load_full()
    }

    /// A part of [`PartitionLog::config`] that is cheap enough for every batch.
    #[inline]
    pub fn schema_validation(&self) -> SchemaValidation {
        self.config.load().schemas
    }

    /// Applies to the next append, the next retention check and newly stored data.
    pub fn set_config(&self, config: Arc<TopicConfig>) {
        let plog = &self.location.load().plog;
        plog.set_class(retention_class(&config));
        plog.set_delete_delay(delete_delay(&config));
        self.config.store(config);
    }

    /// Sets whether this replica is out of sync. If it starts empty, it counts as a bulk copy ([`Plog::set_copy`])
    /// until it has caught up. One that was only briefly offline does not, because consumers may soon read what it
    /// fetches.
    pub fn set_out_of_sync(&self, behind: bool) {
        let plog = &self.location.load().plog;
        let bounds = plog.bounds();
        plog.set_copy(behind && (plog.is_copy() || bounds.log_start == bounds.end));
    }

    pub fn bounds(&self) -> Bounds {
        self.location.load().plog.bounds()
    }

    /// The first offset on this disk.
    pub fn log_start(&self) -> i64 {
        self.bounds().log_start
    }

    /// The log start offset that clients see. Records below [`PartitionLog::log_start`] are only in the bucket.
    pub fn logical_start(&self) -> i64 {
        self.remote.logical_start(self.log_start())
    }

    pub fn remote_head(&self) -> Option<Arc<RemoteHead>> {
        self.remote.head()
    }

    /// Call it before the log's first use, and after each change of the head.
    pub fn set_remote_head(&self, head: Option<Arc<RemoteHead>>) {
        self.remote.set_head(head);
        let start = self.remote.epochs_start(self.log_start());
        self.try_state(|state, _| state.epochs.truncate_start(start));
    }

    /// Adopts the leader's log start offset, unless that is beyond the log end offset.
    pub fn follow_log_start(&self, leader_start: i64) -> Result<(), StoreError> {
        self.remote.follow_start(leader_start);
        let bounds = self.bounds();
        if leader_start > bounds.log_start && leader_start <= bounds.end {
            self.set_log_start(leader_start)?;
        }
        Ok(())
    }

    /// One past the last appended offset, durable or not.
    pub fn end(&self) -> i64 {
        self.inner.lock().end
    }

    /// Returns the state, loading it on first use, which may block on disk.
    fn state<'a>(&self, inner: &'a mut MutexGuard<'_, Inner>) -> Result<&'a mut LogState, StoreError> {
        if inner.state.is_none() {
            let location = self.location.load();
            let rows = location.dir.rows()?;
            let epochs_start = self.remote.epochs_start(location.plog.bounds().log_start);
            let (state, rows_are_ahead) = LogState::load_from(&*location.plog, &*rows, epochs_start)?;
            if rows_are_ahead {
                // Otherwise the next sealed segment would be applied to rows that describe later offsets.
                let mut out = KvBatch::default();
                state.put(location.plog.id(), location.plog.bounds().end, &mut out);
                rows.write(out, true)?;
            }
            location.dir.add_producers(state.producers.len());
            inner.state = Some(Box::new(state));
        }

        inner.state.as_deref_mut().ok_or(StoreError::Closed)
    }

    /// Validates one batch, assigns its offsets and queues it. Returns before it is durable. A client batch that is too
    /// slow to validate inline is returned in [`AppendError::NeedsBlockingValidation`].
    pub fn append_as_leader(&self, records: impl Into<Incoming>, cx: LeaderAppend) -> Result<Appended, AppendError> {
        let records = records.into();
        let guard = if let Incoming::Guarded(.., guard) = records { guard } else { TxnGuard::None };
        let expected = if let Incoming::At(.., offset) = records { Some(offset) } else { None };
        let (mut records, validated) = match (records, cx.origin) {
            (Incoming::Checked(records, validated), _)
            | (Incoming::Guarded(records, validated, _) | Incoming::At(records, validated, _), _) => {
                (records, validated)
            }
            (Incoming::Raw(mut records), Origin::Client) => {
                match validate_inline(&mut records, cx.validation(&self.config.load()))? {
                    Some(validated) => (records, validated),
                    None => return Err(AppendError::NeedsBlockingValidation(records)),
                }
            }
            (Incoming::Raw(mut records), Origin::Coordinator) => {
                let validated = validate(&mut records, cx.validation(&self.config.load()))?;
                (records, validated)
            }
        };

        let mut inner = self.inner.lock();
        let base_offset = inner.end;
        if let Some(expected) = expected.filter(|expected| *expected != base_offset) {
            return Err(AppendError::UnexpectedOffset { base_offset: expected, end: base_offset });
        }

        let location = self.location.load();
        let is_void =
            matches!(guard, TxnGuard::VerifiedAt { truncations, .. } if truncations != location.truncations());
        let guard = if is_void { TxnGuard::None } else { guard };
        let state = self.state(&mut inner)?;
        let log_start_offset = self.remote.logical_start(location.plog.bounds().log_start);
        let view = BatchView::new(&records).ok_or(AppendError::Corrupt("the batch is smaller than its header"))?;
        restore_producer(&location, state, view)?;

        match state.producers.check_guarded(view, cx.origin, cx.after_gap, guard)? {
            AppendDecision::Append => {}
            AppendDecision::Duplicate(original) => {
                if let Some(producer) = state.producers.get(view.producer_id()) {
                    producer.check_duplicate(view, original, &*location.plog)?;
                }
                return Ok(Appended {
                    base_offset: original.first_offset(),
                    last_offset: original.last_offset,
                    log_append_time: original.timestamp,
                    log_start_offset,
                    bytes: 0,
                });
            }
        }

        let bytes = records.len();
        batch::set_offset_and_epoch(&mut records, base_offset, cx.leader_epoch);
        let last_offset = append(&location, state, records.freeze(), cx.origin)?;
        inner.end = last_offset + 1;

        let log_append_time = validated.log_append_time;
        Ok(Appended { base_offset, last_offset, log_append_time, log_start_offset, bytes })
    }

    /// The guard for a batch whose verification starts now.
    pub fn begin_verification(&self) -> TxnGuard {
        let inner = self.inner.lock();
        TxnGuard::VerifiedAt { offset: inner.end, truncations: self.location.load().truncations() }
    }

    /// Validates a batch for [`PartitionLog::append_as_leader`] without a time bound. Holds no lock.
    pub fn check(&self, mut records: BytesMut, cx: LeaderAppend) -> Result<Incoming, AppendError> {
        let validated = validate(&mut records, cx.validation(&self.config.load()))?;
        Ok(Incoming::Checked(records, validated))
    }

    /// Appends batches with the leader's offsets, without copying them. Checks only length, CRC, offset order and
    /// epochs. Stops at a partial batch, and at a batch whose epoch is above `leader_epoch`, which that leader may not
    /// serve (`UnifiedLog.appendAsFollower`).
    pub fn append_as_follower(&self, records: Bytes, leader_epoch: i32) -> Result<FollowerAppended, StoreError> {
        self.replicate(records, leader_epoch, Origin::Client)
    }

    /// As [`PartitionLog::append_as_follower`]. A coordinator's batches may use the reserve of a full disk.
    pub fn replicate(
        &self,
        mut records: Bytes,
        leader_epoch: i32,
        origin: Origin,
    ) -> Result<FollowerAppended, StoreError> {
        let mut inner = self.inner.lock();
        let location = self.location.load();
        self.state(&mut inner)?;

        let Inner { end, state: Some(state), .. } = &mut *inner else {
            return Err(StoreError::Closed);
        };

        let mut bytes = 0;
        let mut stopped = None;
        while !records.is_empty() {
            match next_replicated_batch(&mut records, *end, leader_epoch, state) {
                Ok(None) => break,
                Ok(Some(batch)) => {
                    let size = batch.len();
                    let restored = match BatchView::new(&batch) {
                        Some(view) => restore_producer(&location, state, view),
                        None => Ok(()),
                    };
                    match restored.map_err(AppendError::from).and_then(|()| append(&location, state, batch, origin)) {
                        Ok(last) => *end = last + 1,
                        Err(error) => stopped = Some(error),
                    }
                    bytes += if stopped.is_none() { size } else { 0 };
                }
                Err(error) => stopped = Some(error),
            }

            if stopped.is_some() {
                break;
            }
        }

        let epoch = state.epochs.latest().unwrap_or(batch::NO_LEADER_EPOCH);
        debug_assert!(bytes == 0 || epoch <= leader_epoch, "a follower appends no epoch above its leader's");
        Ok(FollowerAppended { end: *end, bytes, epoch, stopped })
    }

    /// Fails with `OffsetOutOfRange` outside of `[log start, end]`.
    fn check_range(bounds: Bounds, offset: i64) -> Result<(), LogError> {
        if offset < bounds.log_start || offset > bounds.end {
            let Bounds { log_start, end, .. } = bounds;
            return Err(LogError::OffsetOutOfRange { offset, log_start, end });
        }
        Ok(())
    }

    /// Fails with `OffsetOutOfRange` unless the log starts at or before `offset` and ends at or after it.
    pub fn check_offset(&self, offset: i64) -> Result<(), LogError> {
        Self::check_range(self.bounds(), offset)
    }

    /// Loads leader epochs and producer state; may block on disk.
    pub fn load(&self) -> Result<(), StoreError> {
        self.with_state(|_| ())
    }

    /// Reads from the in-memory tail. On `Below`, use [`PartitionLog::read`].
    pub fn read_tail(&self, spec: ReadSpec) -> Result<TailRead, LogError> {
        let location = self.location.load();
        Self::check_range(location.plog.bounds(), spec.from)?;
        Ok(location.plog.read_tail(spec))
    }

    /// Reads without waiting for the disk. On `None`, use [`PartitionLog::read`].
    pub fn read_cached(&self, spec: ReadSpec) -> Option<ReadChunk> {
        let location = self.location.load();
        Self::check_range(location.plog.bounds(), spec.from).ok()?;
        location.plog.read_cached(spec)
    }

    /// See [`Plog::read_or_defer`]. On `None`, use [`PartitionLog::read`].
    pub fn read_or_defer(&self, spec: ReadSpec) -> Option<CachedRead> {
        let location = self.location.load();
        Self::check_range(location.plog.bounds(), spec.from).ok()?;
        location.plog.read_or_defer(spec)
    }

    /// Reads from memory or disk; may block on disk.
    pub fn read(&self, spec: ReadSpec) -> Result<ReadChunk, LogError> {
        let location = self.location.load_full();
        let read = Self::read_at(&location, spec);
        // The log may have moved to another directory meanwhile.
        let now = self.location.load_full();
        if matches!(read, Err(LogError::Storage(StoreError::Closed))) && !Arc::ptr_eq(&location, &now) {
            return Self::read_at(&now, spec);
        }
        read
    }

    fn read_at(location: &LogLocation, spec: ReadSpec) -> Result<ReadChunk, LogError> {
        Self::check_range(location.plog.bounds(), spec.from)?;
        Ok(location.plog.read(spec)?)
    }

    pub(crate) fn extents(&self, from: i64, limit: usize) -> Result<Vec<Extent>, StoreError> {
        self.location.load().plog.extents(from, limit)
    }

    pub(crate) fn index(&self, from: i64, limit: usize) -> Result<Vec<BatchMeta>, StoreError> {
        self.location.load().plog.index(from, limit)
    }

    /// As [`PartitionLog::end_offset_for_epoch`] for a leader at epoch `current`; `None` if the state is not loaded.
    pub fn try_end_offset_for_epoch(&self, current: i32, epoch: i32) -> Option<EpochEnd> {
        let mut inner = self.inner.lock();
        let end = inner.end;
        let epochs = &mut inner.state.as_mut()?.epochs;
        epochs.begin(current, end);
        Some(epochs.end_offset_for(epoch, end))
    }

    /// Log end offset and the epoch of the last batch, −1 if there never was one. Drops epochs in which this replica
    /// led without writing, because no other replica has them. Blocks on disk unless the log is empty or loaded.
    pub fn end_and_last_epoch(&self) -> Result<(i64, i32), StoreError> {
        let inner = self.inner.lock();
        if inner.end == 0 && inner.state.is_none() {
            return Ok((0, batch::NO_LEADER_EPOCH));
        }
        drop(inner);

        self.read_epochs(|epochs, end| {
            // If all batches were deleted, the last entry may be the only record of their epoch.
            if self.remote.epochs_start(self.log_start()) < end || end == 0 {
                epochs.truncate_end(end);
            }
            (end, epochs.latest().unwrap_or(batch::NO_LEADER_EPOCH))
        })
    }

    /// Runs `read` on the state and the log end offset; `None` if the state is not loaded.
    pub(crate) fn try_state<T>(&self, read: impl FnOnce(&mut LogState, i64) -> T) -> Option<T> {
        let Inner { end, state, .. } = &mut *self.inner.lock();
        match state {
            Some(state) => Some(read(state, *end)),
            None if *end == 0 => Some(read(&mut LogState::default(), 0)),
            None => None,
        }
    }

    /// Runs `change` on the state under the partition lock; may block on disk to load the state.
    pub(crate) fn with_state<T>(&self, change: impl FnOnce(&mut LogState) -> T) -> Result<T, StoreError> {
        self.state(&mut self.inner.lock()).map(change)
    }

    /// As [`PartitionLog::with_state`], for the leader epochs and the log end offset.
    pub(crate) fn with_epochs<T>(&self, change: impl FnOnce(&mut Epochs, i64) -> T) -> Result<T, StoreError> {
        let mut inner = self.inner.lock();
        let end = inner.end;
        Ok(change(&mut self.state(&mut inner)?.epochs, end))
    }

    /// As [`PartitionLog::with_epochs`], but does not rebuild the state after a truncation. A damaged batch can prevent
    /// that, and the replica needs its epochs to copy the log again.
    pub(crate) fn read_epochs<T>(&self, read: impl FnOnce(&mut Epochs, i64) -> T) -> Result<T, StoreError> {
        let mut inner = self.inner.lock();
        let end = inner.end;
        let location = self.location.load();
        if inner.state.is_none()
            && let Some(mut stored) = rows::get_state(&*location.dir.rows()?, location.plog.id())?
            && stored.end > end
        {
            stored.epochs.truncate_end(end);
            stored.epochs.truncate_start(self.remote.epochs_start(self.log_start()));
            return Ok(read(&mut stored.epochs, end));
        }

        Ok(read(&mut self.state(&mut inner)?.epochs, end))
    }

    /// Advances the local start offset; ignores lower values. This disk never serves the records below it again.
    pub fn set_log_start(&self, offset: i64) -> Result<(), StoreError> {
        let mut inner = self.inner.lock();
        let location = self.location.load();
        if offset <= location.plog.bounds().log_start {
            return Ok(());
        }

        location.plog.set_log_start(offset)?;
        inner.end = inner.end.max(offset);
        let Some(state) = inner.state.as_deref_mut() else { return Ok(()) };

        state.epochs.truncate_start(self.remote.epochs_start(offset));
        if state.transactions.truncate_start(offset) {
            drop(inner);
            // Until the new start offset is durable, a crash could bring the aborted records back.
            location.dir.store()?.sync()?;
            let mut out = KvBatch::default();
            rows::delete_aborted_below(&mut out, location.plog.id(), offset);
            // On a full disk the rows stay until the next call.
            rows::write_unless_full(&*location.dir.rows()?, out)?;
        }

        Ok(())
    }

    /// Continues at `offset`, beyond the log end offset, with the state of the batches below it. Blocks on disk. A crash
    /// can separate the offset from that state, so this is only for a log that is not in use yet.
    pub(crate) fn restart_at(&self, offset: i64, state: LogState) -> Result<(), StoreError> {
        let mut inner = self.inner.lock();
        let location = self.location.load();
        if offset <= inner.end {
            return Ok(());
        }

        location.plog.set_log_start(offset)?;
        inner.end = offset;
        location.truncations.fetch_add(1, Ordering::Relaxed);

        location.dir.add_producers(state.producers.len());
        let mut out = KvBatch::default();
        state.put(location.plog.id(), offset, &mut out);
        inner.state = Some(Box::new(state));
        location.dir.store()?.sync()?;
        location.dir.rows()?.write(out, true)
    }

    /// Truncates the log and its state to `to`; blocks on disk. If `to` is at or beyond the end, only drops epochs that
    /// start there.
    pub fn truncate(&self, to: i64) -> Result<(), StoreError> {
        let mut inner = self.inner.lock();
        let location = self.location.load();
        if to >= inner.end {
            self.state(&mut inner)?.epochs.truncate_end(to);
            return Ok(());
        }
        rows::lower_high_watermark(&*location.dir.rows()?, location.plog.id(), to)?;

        // Rebuild the state from the remaining batches. If that fails, the next use retries before any append.
        inner.state = None;
        location.truncations.fetch_add(1, Ordering::Relaxed);
        inner.truncated_to = inner.truncated_to.min(to);
        let truncated = location.plog.truncate(to);
        // The store may have truncated the log even if it reports an error.
        inner.end = location.plog.bounds().end;
        truncated?;
        self.state(&mut inner).map(|_| ())
    }

    /// Blocks appends and runs `change`, which returns a new location that holds the same batches. `change` receives
    /// the log end offset and the result of [`PartitionLog::take_truncation`].
    pub(crate) fn relocate(
        &self,
        change: impl FnOnce(&LogLocation, &LogState, (i64, i64)) -> Result<LogLocation, StoreError>,
    ) -> Result<(), StoreError> {
        let mut inner = self.inner.lock();
        let location = self.location.load_full();
        let ends = (inner.end, std::mem::replace(&mut inner.truncated_to, i64::MAX));
        let state = self.state(&mut inner)?;
        let next = change(&location, state, ends)?;
        next.plog.set_copy(location.plog.is_copy());
        next.plog.set_delete_delay(delete_delay(&self.config.load()));
        next.dir.add_producers(state.producers.len());
        self.location.store(Arc::new(LogLocation { truncations: location.truncations().into(), ..next }));
        Ok(())
    }

    /// Blocks appends and switches to the log that `change` returns, which is in the same directory.
    pub(crate) fn replace(
        &self,
        state: LogState,
        change: impl FnOnce(&LogLocation) -> Result<Arc<dyn Plog>, StoreError>,
    ) -> Result<(), StoreError> {
        let mut inner = self.inner.lock();
        let location = self.location.load_full();
        let plog = change(&location)?;
        plog.set_copy(location.plog.is_copy());
        inner.end = plog.bounds().end;
        inner.truncated_to = inner.truncated_to.min(plog.bounds().log_start);
        inner.state = Some(Box::new(state));
        let truncations = AtomicU64::new(location.truncations() + 1);
        self.location.store(Arc::new(LogLocation { truncations, ..LogLocation::new(location.dir.clone(), plog) }));
        Ok(())
    }

    /// The lowest truncation offset since the last call, `i64::MAX` if none. Batches copied from that offset on are
    /// stale.
    pub(crate) fn take_truncation(&self) -> i64 {
        std::mem::replace(&mut self.inner.lock().truncated_to, i64::MAX)
    }
}

/// `bytes` with the metadata of its header, `view`. An empty batch has no record that a timestamp lookup could find.
pub(crate) fn stored_batch(view: BatchView<'_>, bytes: Bytes) -> Batch {
    Batch {
        base_offset: view.base_offset(),
        last_offset: view.last_offset(),
        leader_epoch: view.leader_epoch(),
        max_timestamp: if view.count() > 0 { view.max_timestamp().max(NO_TIMESTAMP) } else { NO_TIMESTAMP },
        bytes,
    }
}

/// Reads the row of the batch's producer if it is cold; may block on disk.
fn restore_producer(location: &LogLocation, state: &mut LogState, batch: BatchView<'_>) -> Result<(), StoreError> {
    if batch.has_producer_id() && state.producers.is_cold(batch.producer_id()) {
        let before = state.producers.len();
        state.restore_producer(&*location.dir.rows()?, location.plog.id(), batch.producer_id())?;
        location.dir.add_producers(state.producers.len() - before);
    }
    Ok(())
}

/// Queues a batch whose offsets are assigned and applies it to the state. Returns its last offset.
fn append(location: &LogLocation, state: &mut LogState, bytes: Bytes, origin: Origin) -> Result<i64, AppendError> {
    let view = BatchView::new(&bytes).ok_or(AppendError::Corrupt("the batch is smaller than its header"))?;
    let last_offset = view.last_offset();
    let batch = stored_batch(view, bytes.clone());
    match origin {
        Origin::Client => location.plog.append(batch)?,
        Origin::Coordinator => location.plog.append_from_reserve(batch)?,
    }
    let before = state.producers.len();
    state.apply(view);
    location.dir.add_producers(state.producers.len() - before);
    Ok(last_offset)
}

#[doc(hidden)]
pub use crate::compat::in_partition_log::*;
