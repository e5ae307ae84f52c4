//! Takes over deliveries without a live owner, runs this broker's, and removes what deleted delivery streams left.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use millrace_aws::cluster::{delete, parse, put};
use millrace_metadata::Image;
use millrace_metadata::command::DocumentChange;
use millrace_tasks::restarting;
use serde::Deserialize;
use tokio_util::task::AbortOnDropHandle;

use super::worker::Worker;
use crate::documents::{Owner, PROGRESS, Progress, STAGING, STREAMS, load};
use crate::service::Firehose;

const TICK: Duration = Duration::from_millis(100);
/// A broker waits this long for each delivery that it runs before it claims another, so that idle brokers win.
const CLAIM_DELAY: Duration = Duration::from_millis(100);
const MAX_CLAIM_DELAY: Duration = Duration::from_secs(2);
const MAX_CHANGES_PER_TICK: usize = 16;

/// The part of [`Progress`] that every broker follows.
#[derive(Deserialize)]
struct Ownership {
    stream_id: String,
    owner: Option<Owner>,
}

struct Delivery {
    /// Of the progress document.
    version: u64,
    ownership: Ownership,
    orphaned_since: Option<Instant>,
    worker: Option<AbortOnDropHandle<()>>,
}

/// Runs until it is dropped, which ends this broker's deliveries.
pub async fn supervise(firehose: Arc<Firehose>) {
    let mut deliveries = BTreeMap::new();
    loop {
        let image = firehose.cluster.image();
        let broker = image.broker(firehose.cluster.node_id());
        let this = broker.map(|broker| Owner { broker: broker.id, epoch: broker.epoch });
        follow(&image, &mut deliveries);
        run_workers(&firehose, &image, this, &mut deliveries);

        let mut changes = leftovers(&image, &deliveries);
        if broker.is_some_and(|broker| broker.is_active()) {
            changes.extend(claims(&image, this, &mut deliveries));
        }

        for change in changes.into_iter().take(MAX_CHANGES_PER_TICK) {
            // Usually another broker was first. If not, the next tick tries again.
            if let Err(error) = firehose.cluster.alter(vec![change]).await {
                tracing::debug!(%error, "failed to change a delivery's document");
            }
        }
        tokio::time::sleep(TICK).await;
    }
}

fn follow(image: &Image, deliveries: &mut BTreeMap<String, Delivery>) {
    let mut known = std::mem::take(deliveries);
    for document in image.documents().under(PROGRESS) {
        let name = &document.key[PROGRESS.len()..];
        let delivery = match known.remove(name) {
            Some(delivery) if delivery.version == document.version => delivery,
            previous => {
                let Ok(ownership) = parse::<Ownership>(document) else { continue };
                let worker =
                    previous.filter(|it| it.ownership.stream_id == ownership.stream_id).and_then(|it| it.worker);
                Delivery { version: document.version, ownership, orphaned_since: None, worker }
            }
        };
        deliveries.insert(name.to_owned(), delivery);
    }
}

fn has_stream(image: &Image, name: &str) -> bool {
    image.documents().get(&format!("{STREAMS}{name}")).is_some()
}

fn run_workers(
    firehose: &Arc<Firehose>,
    image: &Image,
    this: Option<Owner>,
    deliveries: &mut BTreeMap<String, Delivery>,
) {
    for (name, delivery) in deliveries.iter_mut() {
        if this.is_none() || delivery.ownership.owner != this || !has_stream(image, name) {
            delivery.worker = None;
        } else if delivery.worker.as_ref().is_none_or(AbortOnDropHandle::is_finished) {
            let name = name.clone();
            let worker = move |firehose| deliver(firehose, name.clone(), this);
            let task = tokio::spawn(restarting("firehose-delivery", firehose.clone(), worker));
            delivery.worker = Some(AbortOnDropHandle::new(task));
        }
    }

    firehose.stats.lock().retain(|name, stats| {
        stats.is_owner.store(deliveries.get(name).is_some_and(|it| it.worker.is_some()), Ordering::Relaxed);
        has_stream(image, name)
    });
}

/// Continues a delivery from its stored progress, unless another broker has taken it over.
async fn deliver(firehose: Arc<Firehose>, name: String, this: Option<Owner>) {
    let Ok(Some((progress, version))) = load::<Progress>(&firehose.cluster.image(), PROGRESS, &name) else { return };
    if progress.owner == this {
        Worker::new(firehose, name, progress, version).run().await;
    }
}

fn leftovers(image: &Image, deliveries: &BTreeMap<String, Delivery>) -> Vec<DocumentChange> {
    let is_used = |key: &str| {
        let (name, id) = key[STAGING.len()..].split_once('/').unwrap_or_default();
        has_stream(image, name) && deliveries.get(name).is_none_or(|it| it.ownership.stream_id == id)
    };
    let progress = image.documents().under(PROGRESS).filter(|it| !has_stream(image, &it.key[PROGRESS.len()..]));
    let staging = image.documents().under(STAGING).filter(|it| !is_used(&it.key));
    progress.chain(staging).map(|document| delete(&document.key, document.version)).collect()
}

fn claims(image: &Image, this: Option<Owner>, deliveries: &mut BTreeMap<String, Delivery>) -> Vec<DocumentChange> {
    let is_live = |owner: Owner| image.broker(owner.broker).is_some_and(|it| it.epoch == owner.epoch && it.is_active());
    let mut running = deliveries.values().filter(|delivery| delivery.worker.is_some()).count() as u32;
    let max_delay = if image.brokers().nth(1).is_some() { MAX_CLAIM_DELAY } else { Duration::ZERO };
    let mut changes = Vec::new();

    for (name, delivery) in deliveries {
        if delivery.ownership.owner.is_some_and(is_live) || !has_stream(image, name) {
            delivery.orphaned_since = None;
            continue;
        }

        let waited = delivery.orphaned_since.get_or_insert_with(Instant::now).elapsed();
        if waited >= max_delay.min(CLAIM_DELAY * running)
            && changes.len() < MAX_CHANGES_PER_TICK
            && let Ok(Some((progress, version))) = load::<Progress>(image, PROGRESS, name)
        {
            changes.extend(put(&format!("{PROGRESS}{name}"), version, &Progress { owner: this, ..progress }));
            running += 1;
        }
    }

    changes
}
