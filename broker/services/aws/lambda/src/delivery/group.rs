//! Keeps the offsets of the group that `ConsumerGroupId` names, from which a later mapping or consumer continues.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use millrace_delivery::failure::Failure;
use tokio::time::sleep;

use super::context::{Context, GROUP_COMMITS};

const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
/// A mapping does not join its group, so unchanged offsets expire unless they are committed again. The shortest
/// `offsets.retention.minutes` is a minute.
const RECOMMIT_INTERVAL: Duration = Duration::from_secs(20);
/// Commits fail for a moment while the group's coordinator moves.
const REPORT_DELAY: Duration = Duration::from_secs(5);

pub async fn commit_to_group(cx: &Context) {
    let mut committed = BTreeMap::new();
    let mut committed_at = Instant::now();
    let mut attempted = cx.progress();
    let mut report_at = None;

    loop {
        sleep(COMMIT_INTERVAL).await;
        let Ok(rules) = cx.rules() else { continue };
        let Some((group, topic)) = rules.mapping.consumer_group().zip(rules.mapping.kafka_topic()) else {
            return std::future::pending().await;
        };

        // A disabled mapping commits its last deliveries, and then leaves the group to other consumers.
        let progress = cx.progress();
        let has_advanced = progress.offsets.iter().any(|(index, offset)| *offset > attempted.offset(*index));
        if !rules.mapping.is_enabled && !has_advanced {
            report_at = None;
            cx.unblock(GROUP_COMMITS);
            continue;
        }

        let offsets: BTreeMap<_, _> = progress.offsets.keys().map(|&index| (index, progress.position(index))).collect();
        let is_recent = offsets == committed && committed_at.elapsed() < RECOMMIT_INTERVAL;
        if is_recent || cx.source(&rules).is_err() {
            continue;
        }

        attempted = progress;
        cx.tenure.confirm().await;
        match cx.lambda.cluster.commit_positions(group, topic, offsets.clone()).await {
            Ok(()) => {
                committed = offsets;
                committed_at = Instant::now();
                report_at = None;
                cx.unblock(GROUP_COMMITS);
            }
            // A disabled mapping makes no second attempt.
            Err(error) if report_at.is_none() => {
                report_at = Some(Instant::now() + REPORT_DELAY);
                tracing::warn!(mapping = cx.uuid, group, %error, "failed to commit a mapping's offsets to its group");
            }
            // Each report replaces that of a failed invocation, so they are rare.
            Err(error) if report_at.is_some_and(|at| Instant::now() >= at) => {
                report_at = Some(Instant::now() + RECOMMIT_INTERVAL);
                let why = format!(
                    "failed to commit to the group {group}, so a later mapping or consumer would not continue here: \
                     {error}. Stop the group's members if it has any"
                );
                cx.block(GROUP_COMMITS, Failure::new("Source.CommitFailed", why));
            }
            Err(_) => {}
        }
    }
}
