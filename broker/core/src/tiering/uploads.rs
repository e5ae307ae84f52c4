//! Each upload interval: checks the claim, uploads and commits, and then evicts.

use std::time::Duration;

use millrace_metadata::ApiError;
use millrace_metadata::tiering::{BucketClaim, HeadUpdate, TieringCommand};
use millrace_replica::Eviction;
use millrace_tasks::Backoff;
use millrace_tiering::takeover::{Now, Takeover};
use millrace_tiering::{Activity, TieringError, claim, retention};
use tokio::time::{Instant, sleep, sleep_until};

use super::context::Context;

const MAX_UPDATES_PER_COMMAND: usize = 2_500;
/// After a failure, the delay doubles from this to the upload interval.
const MIN_BACKOFF: Duration = Duration::from_millis(500);
/// A failed read is reported for this long after the last attempt.
const READ_FAILURE_MS: i64 = 300_000;

#[derive(Debug, thiserror::Error)]
enum RoundError {
    #[error(transparent)]
    Tiering(#[from] TieringError),
    #[error("the controller did not commit: {0}")]
    Controller(#[from] ApiError),
}

pub async fn run(cx: Context) {
    let interval = cx.upload_interval();
    let mut backoff = Backoff::new(MIN_BACKOFF.min(interval), interval);
    let mut takeover = Takeover::default();
    let mut lacks_claim = false;

    loop {
        let started = Instant::now();
        let result = round(&cx, &mut takeover).await;
        if matches!(result, Err(RoundError::Tiering(TieringError::Superseded))) {
            cx.broker.replicas.end_uploads();
        }
        // First, because the eviction gives a trimmed partition new records that need the bucket.
        forget_stale_failures(&cx);
        evict(&cx, &result, &mut lacks_claim).await;

        match &result {
            Ok(_) => cx.tiering.status.clear(Activity::Round),
            Err(RoundError::Tiering(error)) => cx.tiering.status.fail(Activity::Round, error, cx.now_ms()),
            Err(error) => cx.tiering.status.fail_with_text(Activity::Round, &error.to_string(), cx.now_ms()),
        }
        match result {
            Ok(Next::AtOnce) => backoff.reset(),
            Ok(Next::AfterInterval) => {
                backoff.reset();
                sleep_until(started + interval).await;
            }
            Ok(Next::AfterClaim) | Err(_) => sleep_until(Instant::now() + backoff.next_delay()).await,
        }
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

async fn round(cx: &Context, takeover: &mut Takeover) -> Result<Next, RoundError> {
    cx.begin().await;
    let Some(claim) = cx.claim() else { return Ok(Next::AfterClaim) };

    let head_changes = cx.run(async |cx| cx.tiering.uploader.head_changes(&cx.broker.image(), cx.now_ms())).await;
    commit(cx, head_changes).await?;

    let claim = if cx.maintains_bucket() { advance_claim(cx, claim, takeover).await? } else { claim };
    let verified = cx.run(async move |cx| claim::verify(&*cx.tiering.objects.bucket, claim).await).await;
    if claim.generation.number == 0 && matches!(verified, Ok(()) | Err(TieringError::Unclaimed)) {
        return Ok(Next::AfterClaim);
    }
    verified?;

    let round = cx
        .run(async move |cx| {
            cx.tiering.uploader.round(&cx.broker.image(), claim.generation, &cx.tiering.settings(), cx.now_ms()).await
        })
        .await?;
    commit(cx, round.updates).await?;
    Ok(if round.has_more { Next::AtOnce } else { Next::AfterInterval })
}

async fn advance_claim(cx: &Context, claim: BucketClaim, takeover: &mut Takeover) -> Result<BucketClaim, RoundError> {
    let command = if claim.is_rolled_back {
        Some(take_over(cx, claim, takeover).await?)
    } else {
        cx.run(async move |cx| {
            let bucket = &*cx.tiering.objects.bucket;
            claim::advance(bucket, &cx.broker.cluster_id, claim, &cx.tiering.settings(), cx.now_ms()).await
        })
        .await?
    };
    if let Some(command) = command {
        cx.submit(command).await?;
    }
    Ok(cx.claim().unwrap_or(claim))
}

async fn take_over(cx: &Context, claim: BucketClaim, takeover: &mut Takeover) -> Result<TieringCommand, TieringError> {
    let mut state = *takeover;

    let (state, command) = cx
        .run(async move |cx| {
            let now = Now { wall_ms: cx.now_ms(), monotonic_ms: cx.broker.clock.monotonic_ms() };
            let command =
                state.check(&cx.tiering.objects, &cx.broker.image(), claim, &cx.tiering.settings(), now).await;
            (state, command)
        })
        .await;
    *takeover = state;
    command
}

async fn commit(cx: &Context, updates: Vec<HeadUpdate>) -> Result<(), ApiError> {
    for updates in updates.chunks(MAX_UPDATES_PER_COMMAND) {
        cx.submit(TieringCommand::Commit { updates: updates.to_vec() }).await?;
    }
    Ok(())
}

/// Evicts nothing unless the bucket was this cluster's at the last check. During an outage, only a nearly full disk evicts.
async fn evict(cx: &Context, round: &Result<Next, RoundError>, lacks_claim: &mut bool) {
    let eviction = match round {
        Ok(Next::AtOnce | Next::AfterInterval) => Some(Eviction::Regular),
        Err(RoundError::Tiering(TieringError::Bucket(_)) | RoundError::Controller(_)) => {
            Some(Eviction::ForSpace).filter(|_| !*lacks_claim)
        }
        Ok(Next::AfterClaim) | Err(RoundError::Tiering(_)) => None,
    };
    *lacks_claim = eviction.is_none();

    let Some(eviction) = eviction else { return };
    cx.run(async move |cx| cx.broker.replicas.evict(eviction, cx.now_ms())).await;
}

fn forget_stale_failures(cx: &Context) {
    let image = cx.broker.image();
    let now_ms = cx.now_ms();

    cx.tiering.status.retain(|activity, failure| {
        let Some(key) = activity.partition() else { return activity == Activity::Round || cx.maintains_bucket() };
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
            Activity::Retention(_) => retention::needs_bucket(&partition),
            _ => partition.is_leader(),
        };
        is_repeated && image.tiering().head(key).is_some()
    });
}
