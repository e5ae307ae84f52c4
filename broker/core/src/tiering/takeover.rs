//! Decides when restored or recovered metadata may take over the bucket. Its sweeps then delete everything newer.

use millrace_metadata::tiering::{BucketClaim, TieringCommand};
use millrace_tiering::{TieringError, claim, snapshots, sweep};
use tokio::time::Instant;

use super::context::Context;

/// After an outage of the bucket, a running cluster writes a snapshot within this many upload intervals.
const OBSERVED_INTERVALS: u32 = 4;

#[derive(Default)]
pub struct Takeover {
    /// Since when every check has found the bucket reachable and unused.
    silent_since: Option<Instant>,
}

impl Takeover {
    /// Returns the command that claims a new incarnation, or why that is not allowed now.
    pub async fn check(&mut self, cx: &Context, claim: BucketClaim) -> Result<TieringCommand, TieringError> {
        let silent_since = self.silent_since.take().unwrap_or_else(Instant::now);
        let command = cx.run(async move |cx| check_silence(cx, claim).await).await?;
        self.silent_since = Some(silent_since);
        if silent_since.elapsed() < cx.upload_interval() * OBSERVED_INTERVALS {
            return Err(TieringError::AwaitsTakeover);
        }

        let roots = cx.broker.image().tiering().heads().flat_map(|(_, head)| head.roots()).collect();
        cx.run(async move |cx| sweep::require_unswept(&cx.tiering.objects, roots).await).await?;
        Ok(command)
    }
}

async fn check_silence(cx: &Context, claim: BucketClaim) -> Result<TieringCommand, TieringError> {
    let bucket = &*cx.tiering.objects.bucket;
    let settings = cx.tiering.settings();
    // A cluster that has given up its tiered topics may start over under another prefix.
    if !cx.broker.image().tiering().has_topics() && claim::newest_incarnation(bucket).await?.is_none() {
        return Ok(TieringCommand::Reclaim { incarnation: claim.generation.incarnation });
    }

    let limit_ms = settings.period_ms() + settings.generation_ms();
    let newest = snapshots::list(bucket).await?.into_iter().max_by_key(|snapshot| snapshot.time_ms);
    // Brokers that have lost their controllers keep writing snapshots of the same metadata.
    if let Some(newest) = newest.filter(|newest| newest.time_ms - claim.opened_ms > limit_ms)
        && snapshots::read(bucket, newest).await?.generation.oldest_open() > claim.generation
    {
        return Err(TieringError::Outdated);
    }

    let command = claim::advance(bucket, &cx.broker.cluster_id, claim, &settings, cx.now_ms()).await?;
    command.ok_or(TieringError::AwaitsTakeover)
}
