//! Each upload interval: checks the claim, uploads and commits, and then evicts.

use std::time::Duration;

use millrace_metadata::tiering::{HeadUpdate, TieringCommand};
use millrace_replica::Eviction;
use millrace_tasks::Backoff;
use millrace_tiering::eviction::Evictor;
use millrace_tiering::ownership::Ownership;
use millrace_tiering::upload::Budget;
use millrace_tiering::{Activity, Host, TieringError, damage, lease, retention};
use tokio::time::{Instant, sleep, sleep_until};

use super::context::Context;

const MAX_UPDATES_PER_COMMAND: usize = 2_500;
/// After a failure, the delay doubles from this to the upload interval.
const MIN_BACKOFF: Duration = Duration::from_millis(500);
/// A failed read is reported for this long after the last attempt.
const READ_FAILURE_MS: i64 = 300_000;

/// What one round leaves to the next.
#[derive(Clone, Copy, Default)]
struct State {
    ownership: Ownership,
    budget: Budget,
}

pub async fn run(cx: Context) {
    let interval = cx.upload_interval();
    let mut backoff = Backoff::new(MIN_BACKOFF.min(interval), interval);
    let mut state = State::default();
    let mut evictor = Evictor::default();

    loop {
        let started = Instant::now();
        let token = claim_token(&cx);
        let result;
        (result, state) = cx.run(async move |cx| (round(cx, &mut state).await, state)).await;
        if matches!(result, Err(TieringError::Superseded | TieringError::AwaitsTakeover)) {
            cx.broker.replicas.end_uploads();
            *cx.tiering.restore_target.lock() = None;
        }

        // First, because the eviction gives a trimmed partition new records that need the bucket.
        forget_stale_failures(&cx);
        let may_evict =
            state.ownership.allows_eviction() && (result.is_ok() || !cx.tiering.status.has_unreported_damage());
        if !may_evict {
            cx.broker.replicas.suspend_eviction();
            evictor.forget_probes();
        } else if let Some(eviction) = eviction(&result) {
            evictor = cx.run(async move |cx| evict(cx, evictor, eviction).await).await;
        }
        cx.tiering.status.record(Activity::Round, &result, cx.now_ms());

        // The holder stores a renewal after the controller has committed it.
        let awaits_lease = matches!(result, Ok(Next::AfterInterval)) && !state.ownership.allows_eviction();
        let awaits_holder = awaits_lease && lease::is_renewed_since_start(&cx);
        let awaits_renewal = awaits_lease && !awaits_holder;

        let due = match result {
            Ok(Next::AtOnce) => started,
            Ok(Next::AfterInterval) if !awaits_holder => started + interval,
            Ok(Next::AfterInterval | Next::AfterClaim) | Err(_) => Instant::now() + backoff.next_delay(),
        };
        tokio::select! {
            () = sleep_until(due) => {}
            () = cx.tiering.upload_requested.notified() => {}
            () = until(&cx, || claim_token(&cx) != token || (awaits_renewal && lease::is_renewed_since_start(&cx))) => {}
        }

        if (matches!(result, Ok(Next::AtOnce | Next::AfterInterval)) && !awaits_holder) || claim_token(&cx) != token {
            backoff.reset();
        }
    }
}

fn claim_token(cx: &Context) -> Option<u64> {
    cx.claim().map(|claim| claim.token)
}

/// Waits for a condition on the metadata.
async fn until(cx: &Context, is_met: impl Fn() -> bool) {
    let mut applied = cx.broker.applied_index.clone();
    if applied.wait_for(|_| is_met()).await.is_err() {
        std::future::pending().await
    }
}

/// It has its own task, because a round may hang.
pub async fn sample_lag(cx: Context) {
    loop {
        sleep(cx.upload_interval()).await;
        cx.run(async |cx| cx.broker.replication.metrics.uploads.sample(&cx.broker.replicas, cx.now_ms())).await;
    }
}

enum Next {
    AtOnce,
    AfterInterval,
    /// The cluster does not own the bucket yet.
    AfterClaim,
}

/// Blocks on disk.
async fn round(cx: &Context, state: &mut State) -> Result<Next, TieringError> {
    cx.begin().await;
    if cx.claim().is_none() {
        return Ok(Next::AfterClaim);
    }
    commit(cx, &cx.tiering.uploader.head_changes(&cx.image(), cx.now_ms())).await?;

    cx.tiering.uploader.keep_generation_open(cx).await?;
    let Some(generation) = state.ownership.check(cx, &cx.tiering.status).await? else { return Ok(Next::AfterClaim) };
    cx.broker.replicas.resume_uploads();

    let mut settings = cx.settings();
    settings.round_bytes = state.budget.bytes(&settings, cx.broker.config.current().tiering.upload_rate);
    let started_ms = cx.broker.clock.monotonic_ms();
    let round = cx.tiering.uploader.round(&cx.image(), generation, &settings, cx.now_ms()).await;
    let has_more = round.as_ref().is_ok_and(|round| round.has_more);
    state.budget =
        Budget::after(settings.round_bytes, cx.broker.clock.monotonic_ms() - started_ms, has_more, &settings);

    let updates = round?.updates;
    if !updates.is_empty() && cx.open_claim().is_some_and(|claim| !claim.is_open(generation)) {
        return Err(TieringError::GenerationClosed);
    }
    commit(cx, &updates).await?;
    damage::report_failed_reads(cx, &cx.tiering.status).await?;
    Ok(if has_more { Next::AtOnce } else { Next::AfterInterval })
}

async fn commit(cx: &Context, updates: &[HeadUpdate]) -> Result<(), TieringError> {
    for updates in updates.chunks(MAX_UPDATES_PER_COMMAND) {
        cx.submit(TieringCommand::Commit { updates: updates.to_vec() }).await?;
    }
    Ok(())
}

/// During an outage, only a nearly full disk evicts.
fn eviction(round: &Result<Next, TieringError>) -> Option<Eviction> {
    match round {
        Ok(Next::AtOnce | Next::AfterInterval) | Err(TieringError::GenerationClosed) => Some(Eviction::Regular),
        Err(TieringError::Bucket(_) | TieringError::Denied(_) | TieringError::Controller(_)) => {
            Some(Eviction::ForSpace)
        }
        Ok(Next::AfterClaim) | Err(_) => None,
    }
}

/// Blocks on disk.
async fn evict(cx: &Context, mut evictor: Evictor, eviction: Eviction) -> Evictor {
    match eviction {
        Eviction::Regular => evictor.run(cx, &cx.broker.replicas, &cx.tiering.status).await,
        Eviction::ForSpace => cx.broker.replicas.evict(eviction, cx.now_ms()),
    };
    evictor
}

fn forget_stale_failures(cx: &Context) {
    let image = cx.broker.image();
    let now_ms = cx.now_ms();

    cx.tiering.status.retain(|activity, failure| {
        let Some(key) = activity.partition() else {
            return matches!(activity, Activity::Round | Activity::Eviction) || cx.maintains_bucket();
        };
        let is_leaderless = image.partition_by_id(key).is_some_and(|known| !known.has_leader());
        if is_leaderless && matches!(activity, Activity::Upload(_) | Activity::Refresh(_)) {
            return cx.maintains_bucket();
        }

        let Ok(partition) = cx.broker.replicas.partition_by_id(&key.0, key.1) else { return false };
        let is_repeated = match activity {
            Activity::Read(_) => now_ms - failure.last_ms < READ_FAILURE_MS,
            Activity::Rebuild(_) => {
                partition.log().remote_head().is_some_and(|head| partition.log_end_offset() < head.end)
                    || !partition.is_leader() && !partition.is_follower()
            }
            Activity::Verification(_) => partition.is_leader() && image.tiering().damage(key).is_some(),
            Activity::Retention(_) => retention::needs_bucket(&partition),
            _ => partition.is_leader(),
        };
        is_repeated && image.tiering().head(key).is_some()
    });
}
