//! Takes over deliveries without a live owner, runs this broker's, and removes what deleted ones left.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use millrace_frontend::cluster::{Cluster, delete, load, parse, put};
use millrace_metadata::Image;
use millrace_metadata::command::DocumentChange;
use millrace_tasks::restarting;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::tenure::{HANDOVER_WRITE_TIMEOUT, Owner, Ownership, Tenure};

const TICK: Duration = Duration::from_millis(100);
/// A broker waits this long for each delivery that it runs before it claims another, so that idle brokers win.
const CLAIM_DELAY: Duration = Duration::from_millis(100);
const MAX_CLAIM_DELAY: Duration = Duration::from_secs(2);
const MAX_CHANGES_PER_TICK: usize = 16;
/// How long a planned stop waits for requests in flight. It leaves time for the rest of the stop in Kubernetes' 30 s.
pub const HANDOVER_TIMEOUT: Duration = Duration::from_secs(20);

/// A service whose deliveries each have two documents: a definition, and the progress that only the owner changes.
pub trait Service: Send + Sync + 'static {
    /// A document's key is its prefix followed by the delivery's name.
    const DEFINITIONS: &'static str;
    const PROGRESS: &'static str;
    /// The name of a delivery's task.
    const TASK: &'static str;

    /// Its JSON has the member `owner`.
    type Progress: Serialize + DeserializeOwned + Send;

    fn owner(progress: &mut Self::Progress) -> &mut Option<Owner>;

    fn cluster(&self) -> &Cluster;

    /// Whether this broker has the settings to run a delivery.
    fn can_deliver(&self) -> bool;

    /// Continues a delivery from its stored progress. Returns once this broker no longer owns it, or after
    /// [`Tenure::handover`].
    fn deliver(
        self: Arc<Self>,
        name: String,
        progress: Self::Progress,
        tenure: Tenure,
    ) -> impl Future<Output = ()> + Send;

    /// Runs on each tick. Returns the deletions of further documents that are no longer used.
    fn maintain(&self, image: &Image, deliveries: &Deliveries) -> Vec<DocumentChange>;
}

struct Delivery {
    /// Of the progress document.
    version: u64,
    ownership: Ownership,
    orphaned_since: Option<Instant>,
    worker: Option<AbortOnDropHandle<()>>,
}

/// The deliveries of all brokers, by name.
#[derive(Default)]
pub struct Deliveries(BTreeMap<String, Delivery>);

impl Deliveries {
    pub fn runs_here(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(|delivery| delivery.worker.is_some())
    }

    /// The `stream_id` of the progress document.
    pub fn id(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|delivery| delivery.ownership.id.as_str())
    }
}

pub fn is_defined<S: Service>(image: &Image, name: &str) -> bool {
    image.documents().get(&format!("{}{name}", S::DEFINITIONS)).is_some()
}

/// Runs until it is dropped, which ends this broker's deliveries.
pub async fn supervise<S: Service>(service: Arc<S>) {
    supervise_until(service, CancellationToken::new()).await;
}

/// As [`supervise`]. Once `handover` is cancelled, it passes each delivery on after its requests in flight, and returns.
pub async fn supervise_until<S: Service>(service: Arc<S>, handover: CancellationToken) {
    let mut deliveries = Deliveries::default();
    handover.run_until_cancelled(schedule(&service, &mut deliveries, &handover)).await;

    let deadline = tokio::time::Instant::now() + HANDOVER_TIMEOUT + HANDOVER_WRITE_TIMEOUT;
    for (name, delivery) in deliveries.0 {
        if let Some(worker) = delivery.worker
            && tokio::time::timeout_at(deadline, worker).await.is_err()
        {
            tracing::warn!(
                delivery = name,
                "a request is still in flight after {HANDOVER_TIMEOUT:?}; the next owner repeats it"
            );
        }
    }
}

async fn schedule<S: Service>(service: &Arc<S>, deliveries: &mut Deliveries, handover: &CancellationToken) {
    let cluster = service.cluster();
    let mut images = cluster.images();

    loop {
        let image = images.borrow_and_update().clone();
        let this = image.broker(cluster.node_id()).map(|broker| Owner { broker: broker.id, epoch: broker.epoch });
        follow::<S>(&image, deliveries);
        run_workers(service, &image, this, deliveries, handover);

        let mut changes = service.maintain(&image, deliveries);
        changes.extend(leftovers::<S>(&image));
        if let Some(this) = this.filter(|this| this.is_live(&image) && service.can_deliver()) {
            changes.extend(claims::<S>(&image, this, deliveries));
        }
        let is_idle = changes.is_empty() && deliveries.0.is_empty();
        drop(image);

        for change in changes.into_iter().take(MAX_CHANGES_PER_TICK) {
            // Usually another broker was first. If not, the next tick tries again.
            if let Err(error) = cluster.alter(vec![change]).await {
                tracing::debug!(%error, "failed to change a delivery's document");
            }
        }
        if !is_idle || images.changed().await.is_err() {
            tokio::time::sleep(TICK).await;
        }
    }
}

fn follow<S: Service>(image: &Image, deliveries: &mut Deliveries) {
    let mut known = std::mem::take(&mut deliveries.0);
    for document in image.documents().under(S::PROGRESS) {
        let name = &document.key[S::PROGRESS.len()..];
        let delivery = match known.remove(name) {
            Some(delivery) if delivery.version == document.version => delivery,
            previous => {
                let Ok(ownership) = parse::<Ownership>(document) else { continue };
                let worker = previous.filter(|it| it.ownership.id == ownership.id).and_then(|it| it.worker);
                Delivery { version: document.version, ownership, orphaned_since: None, worker }
            }
        };
        deliveries.0.insert(name.to_owned(), delivery);
    }
}

fn run_workers<S: Service>(
    service: &Arc<S>,
    image: &Image,
    this: Option<Owner>,
    deliveries: &mut Deliveries,
    handover: &CancellationToken,
) {
    for (name, delivery) in &mut deliveries.0 {
        match this.filter(|_| delivery.ownership.owner == this && is_defined::<S>(image, name)) {
            None => delivery.worker = None,
            Some(this) if delivery.worker.as_ref().is_none_or(AbortOnDropHandle::is_finished) => {
                let name = name.clone();
                let handover = handover.clone();
                let worker = restarting(S::TASK, service.clone(), move |service| {
                    deliver(service, name.clone(), this, handover.clone())
                });
                let task = tokio::spawn(worker);
                delivery.worker = Some(AbortOnDropHandle::new(task));
            }
            Some(_) => {}
        }
    }
}

/// Does nothing if another broker has taken the delivery over.
async fn deliver<S: Service>(service: Arc<S>, name: String, this: Owner, handover: CancellationToken) {
    let cluster = service.cluster().clone();
    let key = format!("{}{name}", S::PROGRESS);
    let Some((progress, version)) = load_own::<S>(&cluster.image(), &name, this) else { return };

    let tenure = Tenure::new(cluster.clone(), key.clone(), this, version, handover.clone());
    service.deliver(name.clone(), progress, tenure).await;

    if handover.is_cancelled()
        && let Some((mut progress, version)) = load_own::<S>(&cluster.image(), &name, this)
    {
        *S::owner(&mut progress) = None;
        // After a failure, another broker takes over once this one has stopped.
        let _ = timeout(HANDOVER_WRITE_TIMEOUT, cluster.alter(Vec::from_iter(put(&key, version, &progress)))).await;
    }
}

fn load_own<S: Service>(image: &Image, name: &str, this: Owner) -> Option<(S::Progress, u64)> {
    let (mut progress, version) = load::<S::Progress>(image, S::PROGRESS, name).ok()??;
    (*S::owner(&mut progress) == Some(this)).then_some((progress, version))
}

fn leftovers<S: Service>(image: &Image) -> impl Iterator<Item = DocumentChange> {
    let unused =
        image.documents().under(S::PROGRESS).filter(|it| !is_defined::<S>(image, &it.key[S::PROGRESS.len()..]));
    unused.map(|document| delete(&document.key, document.version))
}

fn claims<S: Service>(image: &Image, this: Owner, deliveries: &mut Deliveries) -> Vec<DocumentChange> {
    let mut running = deliveries.0.values().filter(|delivery| delivery.worker.is_some()).count() as u32;
    let max_delay = if image.brokers().nth(1).is_some() { MAX_CLAIM_DELAY } else { Duration::ZERO };
    let mut changes = Vec::new();

    for (name, delivery) in &mut deliveries.0 {
        if delivery.ownership.owner.is_some_and(|owner| owner.is_live(image)) || !is_defined::<S>(image, name) {
            delivery.orphaned_since = None;
            continue;
        }

        let waited = delivery.orphaned_since.get_or_insert_with(Instant::now).elapsed();
        if waited >= max_delay.min(CLAIM_DELAY * running)
            && changes.len() < MAX_CHANGES_PER_TICK
            && let Ok(Some((mut progress, version))) = load::<S::Progress>(image, S::PROGRESS, name)
        {
            *S::owner(&mut progress) = Some(this);
            changes.extend(put(&format!("{}{name}", S::PROGRESS), version, &progress));
            running += 1;
        }
    }

    changes
}
