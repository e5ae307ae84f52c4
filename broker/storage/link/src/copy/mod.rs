//! Copies the partitions that this broker leads, with one fetcher for each broker of the source.

mod fetcher;
mod gaps;
mod quota;
mod session;
mod slot;
mod throttle;
mod tombstones;

use std::collections::{BTreeMap, HashMap};
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use millrace_client::{Broker, Client, name_of};
use millrace_metadata::link::CopyState;
use millrace_metadata::{ErrorCode, Image, TopicId};
use millrace_tasks::Backoff;
use millrace_wire::messages::MetadataResponse;
use millrace_wire::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use self::fetcher::{Assigned, Assignment, Fetcher};
use self::slot::Slot;
use self::throttle::Throttle;
use crate::context::{Context, copy_ref};
use crate::error::code_of;
use crate::source::fetch::SourcePartition;
use crate::source::leaders::{self, Unconfirmed};
use crate::source::{self, RECREATED};

/// A replica can begin to lead without a new image.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// The least time between two scans, and between two Metadata requests.
const MIN_PAUSE: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// Without an error, only a fetcher that hangs needs new metadata.
const METADATA_INTERVAL: Duration = Duration::from_secs(5);
/// How often the followers at the source are asked whether that metadata is stale.
const CONFIRMATION_INTERVAL: Duration = Duration::from_secs(15);

struct Router {
    cx: Arc<Context>,
    slots: BTreeMap<(TopicId, i32), Arc<Slot>>,
    /// By the source's broker id. A fetcher ends when its sender is dropped.
    fetchers: BTreeMap<i32, (Broker, watch::Sender<Assignment>)>,
    tasks: JoinSet<()>,
    /// A fetcher's error suggests that the source's leaders have changed.
    stale: Arc<Notify>,
    throttle: Arc<Throttle>,
    next_confirmation: Instant,
}

/// Runs until it is dropped.
pub(crate) async fn run(cx: Arc<Context>) {
    let mut images = cx.host.images();
    let throttle = Arc::new(Throttle::new(cx.settings.bytes_per_second, cx.host.settings().memory_limit));
    let mut router = Router {
        cx,
        slots: BTreeMap::new(),
        fetchers: BTreeMap::new(),
        tasks: JoinSet::new(),
        stale: Arc::new(Notify::new()),
        throttle,
        next_confirmation: Instant::now() + CONFIRMATION_INTERVAL,
    };

    let mut backoff = Backoff::new(MIN_PAUSE, MAX_BACKOFF);
    let mut due = Instant::now();
    let mut is_stale = false;
    loop {
        let image = images.borrow_and_update().clone();
        if router.scan(&image) || Instant::now() >= due {
            let is_complete = router.route().await;
            if is_complete && !std::mem::take(&mut is_stale) {
                backoff.reset();
            }
            due = Instant::now() + if is_complete { METADATA_INTERVAL } else { backoff.next_delay() };
        }

        sleep(MIN_PAUSE).await;
        tokio::select! {
            Ok(()) = images.changed() => {}
            () = sleep_until(due.min(Instant::now() + SCAN_INTERVAL)) => {}
            () = router.stale.notified(), if !is_stale => {
                is_stale = true;
                due = due.min(Instant::now() + backoff.next_delay());
            }
            Some(Err(error)) = router.tasks.join_next() => {
                if error.is_panic() {
                    resume_unwind(error.into_panic());
                }
            }
        }
    }
}

impl Router {
    /// Gives each copied partition that this broker leads a slot. Returns whether the slots have changed.
    fn scan(&mut self, image: &Image) -> bool {
        let host = &self.cx.host;
        let mut former = std::mem::take(&mut self.slots);
        let mut has_changed = false;

        for (topic, copy) in image.copies(self.cx.link.id) {
            let is_promoting = copy.state == CopyState::Promoting;
            if copy.state != CopyState::Copying && !is_promoting {
                continue;
            }

            for (index, known) in (0..).zip(&topic.partitions).filter(|(_, known)| known.leader == host.id()) {
                let Ok(partition) = host.replicas().partition_by_id(&topic.id, index) else { continue };
                if !partition.is_leader() {
                    continue;
                }

                let copy = copy_ref(topic, copy);
                let slot = match former.remove(&partition.key()) {
                    // Also if the replica has applied the next image already, whose slot may keep the comparison.
                    Some(kept) if kept.is_for(&partition, known.leader_epoch, copy) => kept,
                    earlier if partition.leader_epoch() != known.leader_epoch => {
                        has_changed |= earlier.is_some();
                        continue;
                    }
                    earlier => {
                        has_changed = true;
                        let slot = Slot::new(self.cx.clone(), partition, known.leader_epoch, copy, is_promoting);
                        Arc::new(slot.replacing(earlier.as_deref()))
                    }
                };
                self.slots.insert((topic.id, index), slot);
            }
        }

        has_changed || !former.is_empty()
    }

    /// Assigns each slot to the fetcher of its source's leader. False if some have none.
    async fn route(&mut self) -> bool {
        if self.slots.is_empty() {
            self.fetchers.clear();
            return true;
        }

        let mut names: Vec<String> = self.slots.values().map(|slot| slot.partition.topic().to_string()).collect();
        names.dedup();
        let (client, metadata) = match self.cx.source.metadata(Some(&names)).await {
            Ok(found) => found,
            Err(error) => {
                // The fetchers keep their assignments, but none may stay with a partition that is not copied now.
                self.retain_current();
                for slot in self.slots.values() {
                    slot.report_error(&error);
                }
                return false;
            }
        };

        let assignments = self.assign(&metadata).await;
        let assigned: usize = assignments.values().map(Vec::len).sum();
        self.start_fetchers(&client, &metadata, assignments);
        self.confirm_if_due(client, metadata);

        assigned == self.slots.len()
    }

    /// A former leader of the source causes no error: it only returns no further records.
    fn confirm_if_due(&mut self, client: Client, metadata: MetadataResponse) {
        if Instant::now() < self.next_confirmation {
            return;
        }
        self.next_confirmation = Instant::now() + CONFIRMATION_INTERVAL;

        let stale = self.stale.clone();
        self.tasks.spawn(async move {
            if matches!(leaders::confirm(&client, &metadata).await, Err(Unconfirmed::Replaced)) {
                stale.notify_one();
            }
        });
    }

    fn retain_current(&self) {
        for (_, sender) in self.fetchers.values() {
            let kept = sender.borrow().iter().filter(|assigned| self.is_current(assigned)).cloned().collect();
            update(sender, kept);
        }
    }

    fn is_current(&self, assigned: &Assigned) -> bool {
        self.slots.get(&assigned.slot.partition.key()).is_some_and(|slot| Arc::ptr_eq(slot, &assigned.slot))
    }

    async fn assign(&self, metadata: &MetadataResponse) -> BTreeMap<i32, Vec<Assigned>> {
        let image = self.cx.host.image();
        let topics: HashMap<&str, &MetadataResponseTopic> =
            metadata.topics.iter().map(|it| (name_of(it), it)).collect();
        let slots: Vec<&Arc<Slot>> = self.slots.values().collect();
        let mut assignments: BTreeMap<i32, Vec<Assigned>> = BTreeMap::new();

        for slots in slots.chunk_by(|a, b| a.copy == b.copy) {
            let name = slots[0].partition.topic();
            let Some(copy) = image.topic_by_id(&slots[0].copy.topic).and_then(|topic| topic.copy.as_ref()) else {
                continue;
            };
            let Some(topic) = topics.get(&**name) else { continue };
            if topic.error_code != 0 {
                for slot in slots {
                    slot.report_code(code_of(topic.error_code));
                }
                continue;
            }
            if source::is_recreated(topic, copy) {
                self.cx.fail(name, slots[0].copy, RECREATED.to_owned()).await;
                continue;
            }

            let partitions: HashMap<i32, &MetadataResponsePartition> =
                topic.partitions.iter().map(|partition| (partition.partition_index, partition)).collect();
            for slot in slots {
                let index = slot.partition.index();
                let Some(led) = partitions.get(&index).filter(|partition| has_live_leader(metadata, partition)) else {
                    slot.report_code(ErrorCode::LeaderNotAvailable);
                    continue;
                };

                let topic_id = source::topic_id(topic);
                let source = SourcePartition { topic: name.clone(), topic_id, index, leader_epoch: led.leader_epoch };
                if slot.try_adopt_source_epoch(led.leader_epoch) {
                    assignments.entry(led.leader_id.0).or_default().push(Assigned { slot: (*slot).clone(), source });
                }
            }
        }
        assignments
    }

    fn start_fetchers(
        &mut self,
        client: &Client,
        metadata: &MetadataResponse,
        mut assignments: BTreeMap<i32, Vec<Assigned>>,
    ) {
        let mut former = std::mem::take(&mut self.fetchers);

        for broker in metadata.brokers.iter().map(Broker::from) {
            let Some(assignment) = assignments.remove(&broker.id) else { continue };
            let sender = match former.remove(&broker.id).filter(|(known, _)| *known == broker) {
                Some((_, sender)) => sender,
                None => {
                    let (sender, receiver) = watch::channel(Assignment::default());
                    let fetcher = Fetcher::new(
                        self.cx.clone(),
                        client.dedicated(&broker),
                        self.throttle.clone(),
                        self.stale.clone(),
                    );
                    self.tasks.spawn(fetcher.run(receiver));
                    sender
                }
            };

            update(&sender, assignment.into());
            self.fetchers.insert(broker.id, (broker, sender));
        }
    }
}

fn has_live_leader(metadata: &MetadataResponse, partition: &MetadataResponsePartition) -> bool {
    metadata.brokers.iter().any(|broker| broker.node_id == partition.leader_id)
}

/// A change costs the fetcher its session.
fn update(sender: &watch::Sender<Assignment>, assignment: Assignment) {
    if *sender.borrow() != assignment {
        sender.send_replace(assignment);
    }
}
