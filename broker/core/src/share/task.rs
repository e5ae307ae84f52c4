//! The task of one share partition: loads it, then writes its changes, expires its locks and copies its dead letters.

use std::time::Duration;

use millrace_metadata::ErrorCode;
use millrace_replica::{Isolation, OffsetQuery, OffsetSpec, ReadError};
use millrace_share::{OffsetReset, SharePartition, ShareState, StateRequest};

use super::history::{History, consumer_error};
use super::{dead_letters, persister};
use crate::Broker;
use crate::share::partitions::Hosted;

const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// A start offset from `share.auto.offset.reset` is stored with the first acknowledgement, as in Kafka, or else after
/// this time or when the last session ends. Otherwise the next leader would apply `latest` again and skip records.
const START_OFFSET_DELAY: Duration = Duration::from_secs(5);

/// How often a share partition checks whether its offsets were reset or deleted.
const RESET_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Returns the error for requests that still use the partition.
pub async fn serve(broker: &Broker, hosted: &Hosted) -> ErrorCode {
    let (history, is_new) = match load(broker, hosted).await {
        Ok(loaded) => loaded,
        Err(error) => {
            // Consumers fetch again at once.
            tokio::time::sleep(RETRY_BACKOFF).await;
            return error;
        }
    };

    let store_start_offset = async {
        if is_new {
            tokio::time::sleep(START_OFFSET_DELAY).await;
            hosted.change(&broker.share_rules(&hosted.key.group), SharePartition::touch);
        }
    };

    let background = async {
        tokio::join!(
            store_start_offset,
            expire_locks(broker, hosted),
            dead_letters::run(broker, hosted),
            detect_reset(broker, hosted)
        )
        .1
    };

    tokio::select! {
        error = write_changes(broker, hosted, &history) => error,
        never = background => match never {},
    }
}

/// Also returns whether the start offset comes from `share.auto.offset.reset`.
async fn load<'a>(broker: &'a Broker, hosted: &'a Hosted) -> Result<(History<'a>, bool), ErrorCode> {
    let leader_epoch = hosted.replica.leader_epoch();
    // Checked after reading the epoch, which could otherwise be that of another leader.
    if !hosted.is_led() {
        return Err(ErrorCode::NotLeaderOrFollower);
    }

    let history = History::load(broker, hosted).await?;
    store_missing_epoch(broker, hosted, &history, leader_epoch).await?;

    let mut state = ShareState { leader_epoch, ..call(broker, hosted, &StateRequest::Read { leader_epoch }).await? };
    if let Some(truncation) = history.find_truncation(&state).await? {
        tracing::info!(
            key = %hosted.key,
            from = state.end_offset(),
            to = truncation.end_offset,
            "the log has lost records that the share group had received; moving its position back"
        );
        state = history.describe(state.truncated(truncation.end_offset)).await?;
        call(broker, hosted, &StateRequest::Truncate(truncation, state.clone())).await?;
    }

    let rules = broker.share_rules(&hosted.key.group);
    let is_new = state.start_offset < 0;
    if is_new {
        state.start_offset = reset_offset(broker, hosted, rules.offset_reset).await?;
    }

    let mut inner = hosted.inner.lock();
    inner.state = Some(SharePartition::load(&state, &rules));
    inner.wake_fetches();
    Ok((history, is_new))
}

/// A reset or an earlier level leaves a state without the epoch of its last record. The leader epoch in which it was
/// stored is an upper bound, and must take its place before this leader's read overwrites it.
async fn store_missing_epoch(
    broker: &Broker,
    hosted: &Hosted,
    history: &History<'_>,
    leader_epoch: i32,
) -> Result<(), ErrorCode> {
    if !history.may_have_diverged_since(0) {
        return Ok(());
    }

    let summary = call(broker, hosted, &StateRequest::Summary).await?;
    if summary.start_offset < 0 || !history.may_have_diverged_since(summary.leader_epoch) {
        return Ok(());
    }

    let stored = call(broker, hosted, &StateRequest::Read { leader_epoch: -1 }).await?;
    if stored.last_record_epoch >= 0 {
        return Ok(());
    }

    // The summary's state epoch fences this write if the offsets were reset in between.
    let bounded =
        ShareState { leader_epoch, last_record_epoch: summary.leader_epoch, batches: stored.batches, ..summary };
    call(broker, hosted, &StateRequest::Write(bounded)).await.map(drop)
}

async fn reset_offset(broker: &Broker, hosted: &Hosted, reset: OffsetReset) -> Result<i64, ErrorCode> {
    let mut spec = match reset {
        OffsetReset::Latest => OffsetSpec::Latest,
        OffsetReset::Earliest => OffsetSpec::Earliest,
        OffsetReset::ByDuration(ms) => OffsetSpec::Timestamp(broker.clock.now_ms().saturating_sub(ms).max(0)),
    };

    loop {
        let query =
            OffsetQuery { spec, isolation: Isolation::ReadUncommitted, current_leader_epoch: -1, any_replica: false };
        match hosted.replica.list_offset(query).await {
            Ok(Some(found)) => return Ok(found.offset),
            // Every record is older.
            Ok(None) => spec = OffsetSpec::Latest,
            Err(ReadError::OffsetNotAvailable) => tokio::time::sleep(RETRY_BACKOFF).await,
            Err(error) => return Err(consumer_error(error)),
        }
    }
}

/// Keeps one write in flight. Changes made in the meantime form the next.
async fn write_changes(broker: &Broker, hosted: &Hosted, history: &History<'_>) -> ErrorCode {
    loop {
        let write = {
            let inner = &mut *hosted.inner.lock();
            let write = inner.state.as_mut().and_then(SharePartition::take_write);
            if write.is_none()
                && inner.is_retiring
                && (inner.has_stuck_dead_letters || !inner.state.as_ref().is_some_and(has_dead_letters))
            {
                return ErrorCode::NotLeaderOrFollower;
            }
            write
        };
        let Some((version, change)) = write else {
            hosted.wake_writer.notified().await;
            continue;
        };

        match store(broker, hosted, history, change).await {
            Ok(()) => hosted.confirm(version),
            Err(error) => return error,
        }
    }
}

async fn store(broker: &Broker, hosted: &Hosted, history: &History<'_>, change: ShareState) -> Result<(), ErrorCode> {
    let change = history.describe(change).await?;
    call(broker, hosted, &StateRequest::Write(change)).await.map(drop)
}

fn has_dead_letters(state: &SharePartition) -> bool {
    state.dead_letters().next().is_some()
}

/// Waits for a share coordinator as long as this broker leads the partition. Errors are those that consumers retry.
async fn call(broker: &Broker, hosted: &Hosted, request: &StateRequest) -> Result<ShareState, ErrorCode> {
    loop {
        let error = match persister::call(broker, &hosted.key, request).await {
            Ok(state) => return Ok(state),
            Err(error) => error,
        };
        let key = &hosted.key;

        match error.code {
            ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch => return Err(ErrorCode::NotLeaderOrFollower),
            // The group has no state for the partition: it was never assigned, or its offsets were deleted.
            ErrorCode::InvalidRequest => return Err(ErrorCode::UnknownTopicOrPartition),
            code if persister::is_retriable(code) => tracing::warn!(%key, %error, "waiting for the share coordinator"),
            _ => {
                tracing::warn!(%key, %error, "the share coordinator refused a share partition's state");
                return Err(ErrorCode::UnknownServerError);
            }
        }
    }
}

/// A session can outlive its membership and keep the partition loaded. An idle partition writes nothing, so a reset
/// would never fence it.
async fn detect_reset(broker: &Broker, hosted: &Hosted) -> std::convert::Infallible {
    loop {
        tokio::time::sleep(RESET_CHECK_INTERVAL).await;
        let Ok(stored) = persister::call(broker, &hosted.key, &StateRequest::Summary).await else { continue };
        hosted.change(&broker.share_rules(&hosted.key.group), |state| {
            if state.state_epoch() != stored.state_epoch {
                state.touch();
            }
        });
    }
}

async fn expire_locks(broker: &Broker, hosted: &Hosted) -> std::convert::Infallible {
    loop {
        let timer_ms = hosted.inner.lock().timer_ms;
        let now_ms = broker.clock.monotonic_ms();
        match timer_ms.map(|at_ms| u64::try_from(at_ms - now_ms).unwrap_or(0)) {
            None => hosted.wake_timer.notified().await,
            Some(0) => {
                let rules = broker.share_rules(&hosted.key.group);
                hosted.inner.lock().timer_ms = None;
                hosted.change(&rules, |state| state.expire(&rules, now_ms));
            }
            Some(ms) => drop(tokio::time::timeout(Duration::from_millis(ms), hosted.wake_timer.notified()).await),
        }
    }
}
