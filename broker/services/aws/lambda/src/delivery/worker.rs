//! Runs one mapping on its owner: a reader for each partition, and the checkpoints.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::FutureExt;
use millrace_client::admin::status_text::MappingCode;
use millrace_delivery::failure::LastError;
use millrace_delivery::scheduler::{Deliveries, HANDOVER_TIMEOUT, Service};
use millrace_delivery::tenure::{HANDOVER_WRITE_TIMEOUT, Owner, Tenure};
use millrace_frontend::cluster::Cluster;
use millrace_metadata::Image;
use millrace_metadata::command::DocumentChange;
use millrace_metadata::features::{CONFIRMED_POSITIONS, MILLRACE_VERSION};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::context::{Context, WHOLE_MAPPING};
use super::gather::POLL_INTERVAL;
use super::group::commit_to_group;
use super::reader::Reader;
use crate::documents::{MAPPINGS, PROGRESS, Progress};
use crate::service::Lambda;

/// For each hundred mappings of the cluster, or part of it. Each checkpoint is a write to the metadata log.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);
const MAPPINGS_PER_INTERVAL: usize = 100;

impl Service for Lambda {
    const DEFINITIONS: &'static str = MAPPINGS;
    const PROGRESS: &'static str = PROGRESS;
    const TASK: &'static str = "lambda-mapping";

    type Progress = Progress;

    fn owner(progress: &mut Progress) -> &mut Option<Owner> {
        &mut progress.owner
    }

    fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    fn can_deliver(&self) -> bool {
        self.outputs.outbound.settings.lambda_endpoint.is_some()
    }

    fn deliver(self: Arc<Self>, uuid: String, progress: Progress, tenure: Tenure) -> impl Future<Output = ()> + Send {
        async move {
            let cx = Arc::new(Context::new(self, uuid, progress.clone(), tenure));
            let readers_ended = Notify::new();
            let read = async {
                run_readers(&cx).await;
                readers_ended.notify_one();
                sleep(HANDOVER_WRITE_TIMEOUT).await;
            };

            tokio::select! {
                () = read => {}
                () = store_progress(&cx, progress, &readers_ended) => {}
                () = poll_idle_partitions(&cx) => {}
                () = commit_to_group(&cx) => {}
            }
        }
        .boxed()
    }

    fn maintain(&self, _: &Image, deliveries: &Deliveries) -> Vec<DocumentChange> {
        self.stats.lock().retain(|uuid, _| deliveries.runs_here(uuid));
        Vec::new()
    }
}

async fn run_readers(cx: &Arc<Context>) {
    let mut images = cx.lambda.cluster.images();
    let mut readers = JoinSet::new();

    loop {
        match cx.rules().and_then(|rules| cx.source(&rules)) {
            Ok(topic) => {
                cx.unblock(WHOLE_MAPPING);
                for partition in topic.partitions().skip(readers.len()) {
                    readers.spawn(Reader::new(cx.clone(), partition).run());
                }
            }
            Err(failure) => cx.block(WHOLE_MAPPING, failure),
        }

        tokio::select! {
            // After a panic, the scheduler restarts the mapping from its checkpoint.
            Some(Err(error)) = readers.join_next() => match error.try_into_panic() {
                Ok(panic) => std::panic::resume_unwind(panic),
                Err(_) => return,
            },
            changed = images.changed() => if changed.is_err() {
                return;
            },
            () = cx.tenure.handover.cancelled() => break,
        }
    }

    let has_ended = timeout(HANDOVER_TIMEOUT, readers.join_all()).await.is_ok();
    if !has_ended {
        tracing::warn!(mapping = cx.uuid, "a request is still in flight at the handover; the next owner repeats it");
        if cx.lambda.cluster.image().level(MILLRACE_VERSION) >= CONFIRMED_POSITIONS {
            cx.abandon_invocations();
        }
    }
}

async fn poll_idle_partitions(cx: &Context) {
    loop {
        sleep(POLL_INTERVAL).await;
        if let Ok(topic) = cx.rules().and_then(|rules| cx.source(&rules)) {
            cx.idle.poll(&topic).await;
        }
    }
}

/// Returns after the last checkpoint, or once another broker has taken over.
async fn store_progress(cx: &Context, mut stored: Progress, readers_ended: &Notify) {
    let mut is_last = false;
    while !is_last {
        let mappings = cx.lambda.cluster.image().documents().under(MAPPINGS).count();
        let interval = CHECKPOINT_INTERVAL * mappings.div_ceil(MAPPINGS_PER_INTERVAL).max(1) as u32;
        is_last = timeout(interval, readers_ended.notified()).await.is_ok();

        let progress = cx.progress();
        cx.stats.is_failing.store(progress.error.is_some(), Relaxed);
        if progress == stored {
            continue;
        }

        log_change(&cx.uuid, stored.error.as_ref(), progress.error.as_ref());
        if cx.tenure.store(&progress, || cx.stats.is_failing.store(true, Relaxed)).await.is_err() {
            return;
        }
        stored = progress;
    }
}

fn log_change(mapping: &str, before: Option<&LastError>, now: Option<&LastError>) {
    match now {
        Some(LastError { code, message, .. }) if before.is_none_or(|before| before.code != *code) => {
            let error = MappingCode::redact(&format!("{code}: {message}"));
            tracing::warn!(mapping, "an event source mapping fails: {error}");
        }
        None if before.is_some() => tracing::info!(mapping, "an event source mapping resumed"),
        Some(_) | None => {}
    }
}
