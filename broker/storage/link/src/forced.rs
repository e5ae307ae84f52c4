//! The steps of promotions that need no source: leaders abort open transactions, and the coordinator ends a forced
//! promotion or cancels a planned one that is stuck.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use millrace_metadata::link::{CopyState, LinkCommand};
use millrace_metadata::{ApiError, ErrorCode, Image, TopicId};
use millrace_tasks::blocking;
use millrace_wire::extensions::CopiedPartition;
use tokio::time::{sleep, timeout};

use crate::context::{Context, copy_ref, promoting};
use crate::findings::Findings;
use crate::forced_offsets;
use crate::left_behind::{self, copied_end};

const MIN_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// A planned promotion that has not ended after this long returns to copying.
const PROMOTION_TIMEOUT_MS: i64 = 120_000;

/// The leader epoch in which each partition was last found without an open copied transaction.
type Settled = BTreeMap<(TopicId, i32), i32>;

/// Runs until it is dropped.
pub(crate) async fn run(cx: Arc<Context>) {
    let mut images = cx.host.images();
    let mut settled = Settled::new();

    loop {
        let image = images.borrow_and_update().clone();
        settled = abort_transactions(&cx, &image, &settled).await;

        let mut is_waiting = false;
        if cx.is_coordinator(&image) {
            cancel_overdue(&cx, &image).await;
            is_waiting = finish(&cx, &image).await;
        }

        sleep(MIN_PAUSE).await;
        if !is_waiting {
            let _ = timeout(MAX_PAUSE, images.changed()).await;
        }
    }
}

async fn abort_transactions(cx: &Context, image: &Image, before: &Settled) -> Settled {
    let mut settled = Settled::new();

    for (topic, _) in image.copies(cx.link.id).filter(|(_, copy)| has_ended(copy.state)) {
        for (index, known) in (0..).zip(&topic.partitions).filter(|(_, known)| known.leader == cx.host.id()) {
            let key = (topic.id, index);
            if before.get(&key) != Some(&known.leader_epoch) {
                let Ok(partition) = cx.host.replicas().partition_by_id(&topic.id, index) else { continue };
                let now_ms = cx.host.now_ms();
                let Ok(aborted) = blocking(move || partition.abort_copied_transactions(now_ms)).await else { continue };

                for txn in &aborted {
                    tracing::warn!(
                        topic = %topic.name,
                        partition = index,
                        producer_id = txn.producer_id,
                        first_offset = txn.first_offset,
                        "the promotion aborted a copied transaction, which may have committed at the source"
                    );
                }
                cx.reports.update(key, |report| report.aborted.extend(aborted));
            }
            settled.insert(key, known.leader_epoch);
        }
    }
    settled
}

fn has_ended(state: CopyState) -> bool {
    matches!(state, CopyState::Forcing | CopyState::Promoted)
}

async fn cancel_overdue(cx: &Context, image: &Image) {
    let began_before_ms = cx.host.now_ms() - PROMOTION_TIMEOUT_MS;

    if image.copies(cx.link.id).any(|(_, copy)| copy.state == CopyState::Promoting && copy.since_ms < began_before_ms) {
        let copies = promoting(image, cx.link.id);
        let reason = format!("the promotion did not end within {} s", PROMOTION_TIMEOUT_MS / 1000);
        // The next round tries again.
        let _ = cx.submit(LinkCommand::CancelPromotion { copies, reason }).await;
    }
}

/// Promotes each forced topic whose markers are committed, so that an offline partition delays only its own topic.
/// Returns whether there was any.
async fn finish(cx: &Context, image: &Image) -> bool {
    let forcing: Vec<_> = image.copies(cx.link.id).filter(|(_, copy)| copy.state == CopyState::Forcing).collect();
    if forcing.is_empty() {
        return false;
    }

    let ends = cx.local.ends(image, &cx.link).await;

    let mut copies = Vec::new();
    let mut forced = Vec::new();
    for (topic, copy) in forcing {
        if let Some(partitions) = ends.committed(topic).filter(|partitions| partitions.iter().copied().all(is_stable)) {
            copies.push((copy_ref(topic, copy), partitions.iter().copied().map(copied_end).collect()));
            forced.push((&**topic, partitions));
        }
    }

    if copies.is_empty() {
        return true;
    }

    let mut groups = Findings::default();
    if let Err(error) = forced_offsets::settle(cx, image, &forced, &mut groups).await {
        groups.problem("", error, "");
    }

    if let Err(error) = left_behind::store(cx, image, &forced, groups).await {
        tracing::error!(link = cx.link.name, %error, "failed to store what a forced promotion leaves behind");
        // Metadata that is at its limit must not prevent a recovery from a disaster.
        if ApiError::from(error).code != ErrorCode::PolicyViolation {
            return true;
        }
    }
    if let Err(error) = cx.submit(LinkCommand::FinishPromotion { copies }).await {
        tracing::warn!(link = cx.link.name, error = error.message, "failed to end a forced promotion; retrying");
    }
    true
}

fn is_stable(partition: &CopiedPartition) -> bool {
    partition.last_stable_offset == partition.high_watermark
}
