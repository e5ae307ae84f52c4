//! The work on single partitions that runs beside the uploads: rebuilds, retention, compaction and the repair of
//! damaged manifests.

use std::time::Duration;

use futures::{StreamExt, stream};
use millrace_metadata::tiering::Generation;
use millrace_replica::{Partition, Rebuild};
use millrace_tasks::{Backoff, blocking};
use millrace_tiering::damage::Verifier;
use millrace_tiering::{Activity, Host, TieringError, rebuild, retention};
use tokio::time::sleep;

use super::context::Context;

/// Each takes a thread and holds one block.
const CONCURRENT_REBUILDS: usize = 16;
/// The delay between two passes over the waiting replicas doubles between these bounds while some fail.
const MIN_REBUILD_DELAY: Duration = Duration::from_millis(20);
const MAX_REBUILD_DELAY: Duration = Duration::from_secs(2);
/// Each holds one block.
const CONCURRENT_RETENTION_CHECKS: usize = 8;

pub async fn rebuild(cx: Context) {
    let mut backoff = Backoff::new(MIN_REBUILD_DELAY, MAX_REBUILD_DELAY);

    loop {
        let replicas = cx.broker.replicas.clone();
        let waiting = blocking(move || replicas.rebuilds()).await;
        if waiting.is_empty() {
            cx.broker.replicas.rebuild_requested().await;
            continue;
        }

        if rebuild_all(&cx, waiting).await {
            backoff.reset();
        }
        sleep(backoff.next_delay()).await;
    }
}

/// Returns whether all succeeded.
async fn rebuild_all(cx: &Context, waiting: Vec<Rebuild>) -> bool {
    let mut waiting = waiting.into_iter();
    let mut running = stream::FuturesUnordered::new();
    let mut has_failed = false;

    loop {
        running.extend(waiting.by_ref().take(CONCURRENT_REBUILDS - running.len()).map(|it| rebuild_one(cx, it)));
        let Some(result) = running.next().await else { return !has_failed };
        has_failed |= result.is_err();

        // Each further follower would wait for the same timeout, although its leader may have all records.
        if result.as_ref().is_err_and(TieringError::affects_all_partitions) {
            let followers: Vec<_> = waiting.by_ref().filter(|rebuild| !rebuild.is_leader).collect();
            let replicas = cx.broker.replicas.clone();
            blocking(move || {
                for follower in &followers {
                    replicas.follow_without_bucket(follower);
                }
            })
            .await;
        }
    }
}

async fn rebuild_one(cx: &Context, waiting: Rebuild) -> Result<(), TieringError> {
    let activity = Activity::Rebuild(waiting.partition.key());

    let result = cx
        .run(async move |cx| rebuild::run(&cx.tiering.objects, &cx.broker.replicas, &waiting, cx.now_ms()).await)
        .await;
    cx.tiering.status.record(activity, &result, cx.now_ms());
    result
}

pub async fn apply_retention(cx: Context) {
    sleep(Duration::from_millis(cx.broker.config.current().initial_task_delay_ms)).await;

    loop {
        cx.run(check_retention).await;
        sleep(Duration::from_millis(cx.broker.config.current().retention_check_interval_ms.max(1) as u64)).await;
    }
}

async fn check_retention(cx: &Context) {
    let (due, others): (Vec<_>, Vec<_>) =
        cx.broker.replicas.partitions().into_iter().partition(|partition| retention::needs_bucket(partition));
    for partition in others {
        cx.tiering.status.clear(Activity::Retention(partition.key()));
    }

    stream::iter(&due)
        .for_each_concurrent(CONCURRENT_RETENTION_CHECKS, |partition| check_partition_retention(cx, partition))
        .await;
}

async fn check_partition_retention(cx: &Context, partition: &Partition) {
    let result = retention::apply(&cx.tiering.objects, partition, cx.now_ms()).await;
    cx.tiering.status.record(Activity::Retention(partition.key()), &result, cx.now_ms());
}

pub async fn compact(cx: Context) {
    loop {
        sleep(cx.upload_interval()).await;
        if cx.broker.config.current().cleaner.enabled {
            cx.run(compact_due).await;
        }
    }
}

async fn compact_due(cx: &Context) {
    let settings = cx.tiering.settings();
    let uploader = &cx.tiering.uploader;

    for compaction in uploader.due_compactions(&settings, cx.now_ms()).await {
        let Some(generation) = writable_generation(cx) else { return };
        if !uploader.compact(compaction, generation, &settings, cx.now_ms()).await {
            return;
        }
    }
}

pub async fn repair(cx: Context) {
    let mut verifier = Verifier::default();

    loop {
        sleep(cx.upload_interval()).await;
        if let Some(generation) = writable_generation(&cx) {
            verifier = cx.run(async move |cx| repair_due(cx, verifier, generation).await).await;
        }
    }
}

async fn repair_due(cx: &Context, mut verifier: Verifier, generation: Generation) -> Verifier {
    let uploader = &cx.tiering.uploader;
    uploader.replace_damaged(generation, &cx.settings(), cx.now_ms()).await;

    // The damage stays in the metadata, and the rounds report outages.
    if let Err(error) = verifier.run(cx, &cx.broker.replicas, uploader, &cx.tiering.status).await {
        tracing::debug!(%error, "failed to verify damaged offsets");
    }
    verifier
}

/// `None` while the rounds fail, which check the claim.
fn writable_generation(cx: &Context) -> Option<Generation> {
    let is_uploading = !cx.tiering.status.failures().contains_key(&Activity::Round);
    cx.open_claim().filter(|_| is_uploading).map(|claim| claim.generation)
}
