//! Schedules the work of `millrace_tiering`, and sends its commands to the controller.

pub mod bucket;
mod context;
mod partitions;
pub mod report;
mod snapshots;
mod sweeps;
mod takeover;
mod uploads;

use std::sync::Arc;

use futures::future::BoxFuture;
use millrace_tasks::restarting;
use tokio::task::JoinSet;

use self::context::Context;
pub use self::takeover::take_over;
use crate::Broker;

/// Enables tiered topics in the cluster, if this broker has a bucket. Returns the tasks, which end when it is dropped.
pub async fn start(broker: &Arc<Broker>) -> Option<BoxFuture<'static, ()>> {
    let Some(cx) = Context::new(broker) else {
        if broker.image().tiering().has_topics() {
            tracing::error!(
                "the cluster has tiered topics, but this broker can neither upload nor read them; set remote.log.storage.system.enable=true and rsm.config.url"
            );
        }
        return None;
    };

    cx.begin().await;

    Some(Box::pin(async move {
        let mut tasks = JoinSet::new();
        tasks.spawn(restarting("tiering-uploads", cx.clone(), uploads::run));
        tasks.spawn(restarting("upload-lag", cx.clone(), uploads::sample_lag));
        tasks.spawn(restarting("tiering-rebuilds", cx.clone(), partitions::rebuild));
        tasks.spawn(restarting("tiering-retention", cx.clone(), partitions::apply_retention));
        tasks.spawn(restarting("tiering-compaction", cx.clone(), partitions::compact));
        tasks.spawn(restarting("tiering-replacements", cx.clone(), partitions::repair));
        tasks.spawn(restarting("tiering-snapshots", cx.clone(), snapshots::run));
        tasks.spawn(restarting("tiering-sweeps", cx, sweeps::run));
        tasks.join_all().await;
    }))
}

/// Tries for a limited time to get everything that was acknowledged into a snapshot. The tasks must still run.
pub fn before_stop(broker: &Arc<Broker>) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        if let Some(cx) = Context::new(broker).filter(|_| broker.image().tiering().has_topics()) {
            snapshots::write_last(cx).await;
        }
    })
}
