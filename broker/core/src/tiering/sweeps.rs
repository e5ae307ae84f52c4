//! Deletes unused objects and looks for missing ones, once in each generation.

use std::sync::atomic::Ordering;

use millrace_tasks::Backoff;
use millrace_tiering::{Activity, Host, TieringError, sweep};
use tokio::time::{Duration, sleep};

use super::context::Context;

pub async fn run(cx: Context) {
    let interval = cx.upload_interval();
    let generation = Duration::from_millis(cx.tiering.settings().generation_ms().unsigned_abs());
    let mut backoff = Backoff::new(interval.min(generation), generation);
    let mut swept_generation = None;

    loop {
        // A broker that restarts often must still sweep.
        sleep(backoff.next_delay()).await;
        // A compaction that postpones the next generation may still read objects that no snapshot needs.
        let claim = cx.open_claim().filter(|claim| cx.maintains_bucket() && Some(claim.generation) != swept_generation);
        let Some(claim) = claim else {
            backoff.reset();
            continue;
        };

        let result = cx.run(async move |cx| sweep::audit_and_run(cx, claim).await).await;
        let swept = match result {
            Ok(swept) => swept,
            // The rounds report a lost lease.
            Err(TieringError::Interrupted | TieringError::AwaitsTakeover) => continue,
            Err(error) => {
                cx.tiering.status.fail(Activity::Sweep, &error, cx.now_ms());
                // Only a takeover ends it, and that opens a generation.
                if matches!(error, TieringError::Disputed) {
                    swept_generation = Some(claim.generation);
                }
                continue;
            }
        };

        tracing::debug!(deleted = swept.deleted_objects, "deleted unused objects from the bucket");
        cx.tiering.deleted_objects.fetch_add(swept.deleted_objects, Ordering::Relaxed);
        if let Some(error) = swept.damage {
            cx.tiering.status.fail(Activity::Sweep, &error, cx.now_ms());
            continue;
        }

        cx.tiering.status.clear(Activity::Sweep);
        cx.tiering.sweep_ms.store(cx.now_ms(), Ordering::Relaxed);
        backoff.reset();
        swept_generation = Some(claim.generation);
    }
}
