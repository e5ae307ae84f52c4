//! Fetches the partitions that one broker of the source leads, with one request in flight.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use millrace_client::{BrokerClient, Connection, Error};
use millrace_metadata::ErrorCode;
use millrace_replica::copy::{CopyFailure, Need, SourceData, SourcePosition, TombstoneWindow};
use millrace_tasks::{Backoff, blocking};
use millrace_wire::messages::MetadataRequest;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

use super::gaps;
use super::quota::SourceQuota;
use super::session::Session;
use super::slot::{SentFetch, Slot};
use super::throttle::Throttle;
use crate::context::Context;
use crate::documents;
use crate::gaps::FIRST_STARTS;
use crate::source::fetch::{self, BEHIND_WAIT_MS, FetchedPartition, OVER_QUOTA, SourcePartition, TopicKey};
use crate::source::leaders::{self, Unconfirmed};

const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// How long the source may wait for records, and how long while a partition has other work due.
const IDLE_WAIT_MS: i32 = 500;
const BUSY_WAIT_MS: i32 = 50;
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) struct Assigned {
    pub slot: Arc<Slot>,
    pub source: SourcePartition,
}

impl PartialEq for Assigned {
    fn eq(&self, other: &Assigned) -> bool {
        Arc::ptr_eq(&self.slot, &other.slot) && self.source == other.source
    }
}

/// Grouped by topic.
pub(super) type Assignment = Arc<[Assigned]>;

/// What a response has for a partition that was fetched at a position.
type Outcome = Option<(SourcePosition, Result<SourceData, ErrorCode>)>;

#[derive(Clone, Copy)]
struct Requested {
    at: Instant,
    wall_ms: i64,
}

pub(super) struct Fetcher {
    cx: Arc<Context>,
    broker: BrokerClient,
    throttle: Arc<Throttle>,
    stale: Arc<Notify>,
    assignment: Assignment,
    session: Session,
    quota: SourceQuota,
    /// The position of each partition in `assignment`, under both its topic's name and id.
    positions: HashMap<(TopicKey, i32), usize>,
}

impl Fetcher {
    pub fn new(cx: Arc<Context>, broker: BrokerClient, throttle: Arc<Throttle>, stale: Arc<Notify>) -> Fetcher {
        let assignment = Assignment::default();
        Fetcher {
            cx,
            broker,
            throttle,
            stale,
            assignment,
            session: Session::default(),
            quota: SourceQuota::new(),
            positions: HashMap::new(),
        }
    }

    pub async fn run(mut self, mut assignments: watch::Receiver<Assignment>) {
        let mut backoff = Backoff::new(MIN_BACKOFF, MAX_BACKOFF);
        let mut is_failing = false;

        while let Ok(has_changed) = assignments.has_changed() {
            if has_changed {
                self.assign(assignments.borrow_and_update().clone());
            }

            let Err(error) = self.round().await else {
                backoff.reset();
                is_failing = false;
                continue;
            };

            self.session = Session::default();
            for assigned in self.assignment.iter() {
                assigned.slot.on_session_loss();
            }
            if !matches!(error.code(), Some(ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch)) {
                if !std::mem::replace(&mut is_failing, true) {
                    tracing::warn!(link = self.cx.link.name, %error, "failed to fetch from the source; retrying");
                }
                for assigned in self.assignment.iter() {
                    assigned.slot.report_error(&format!("the source: {error}"));
                }
                self.stale.notify_one();
            }
            sleep(backoff.next_delay()).await;
        }
    }

    fn assign(&mut self, assignment: Assignment) {
        // A comparison holds only for the connection on which it was made.
        let compared: HashSet<usize> = self.assignment.iter().map(|it| it.slot.comparison_id()).collect();
        for assigned in assignment.iter().filter(|it| !compared.contains(&it.slot.comparison_id())) {
            assigned.slot.on_session_loss();
        }

        self.positions.clear();
        for (at, Assigned { source, .. }) in assignment.iter().enumerate() {
            self.positions.insert((TopicKey::Name(source.topic.clone()), source.index), at);
            self.positions.insert((TopicKey::Id(source.topic_id), source.index), at);
        }

        self.assignment = assignment;
        self.session.reset();
    }

    async fn round(&mut self) -> Result<(), Error> {
        let assignment = self.assignment.clone();
        let waits: Vec<_> = assignment.iter().filter_map(|assigned| assigned.slot.commit_wait()).collect();
        join_all(waits).await;

        let connection = self.broker.connection().await?;
        self.locate(&connection).await?;

        let mut wanted = Vec::with_capacity(assignment.len());
        for Assigned { slot, source } in assignment.iter() {
            if let Some(Need::Tail(offset)) = slot.need() {
                slot.read_tail(offset).await;
            }
            if slot.has_unproven_tail() && !gaps::record_unproven_tail(&self.cx, slot).await {
                wanted.push((source, None));
                continue;
            }
            wanted.push((source, if let Some(Need::Fetch(position)) = slot.need() { Some(position) } else { None }));
        }
        if wanted.iter().all(|(_, position)| position.is_none()) {
            sleep(MIN_BACKOFF).await;
            return Ok(());
        }

        let request = self
            .session
            .request(&wanted, self.throttle.partition_bytes())
            .with_max_bytes(self.quota.limit(self.throttle.response_bytes))
            .with_max_wait_ms(max_wait_ms(&assignment, &wanted));
        let version = fetch::version(&connection, assignment.iter().all(|it| !it.source.topic_id.is_zero()))?;

        let requested = Requested { at: Instant::now(), wall_ms: self.cx.host.now_ms() };
        let fetched = fetch::send(&connection, version, &request).await?;
        let throttle_time = fetched.throttle_time();
        if fetched.is_refused() {
            self.session.reset();
            if self.quota.on_refusal(request.max_bytes) {
                for assigned in assignment.iter() {
                    assigned.slot.report_error(&OVER_QUOTA);
                }
            }
        } else {
            self.quota.on_response();
            self.session.on_response(fetched.session_id);
            let unchanged = wanted.iter().map(|(_, position)| Some(((*position)?, Ok(SourceData::Unchanged))));
            self.apply(unchanged.collect(), fetched.partitions, requested).await;
        }

        if !throttle_time.is_zero() {
            sleep(throttle_time).await;
        }
        pause(&connection, self.throttle.charge(fetched.bytes)).await
    }

    /// Supplies the source's log start offset to the partitions that need it.
    async fn locate(&self, connection: &Connection) -> Result<(), Error> {
        let waiting: Vec<&Assigned> = self.assignment.iter().filter(|it| it.slot.need() == Some(Need::Start)).collect();
        if waiting.is_empty() {
            return Ok(());
        }

        let partitions: Vec<&SourcePartition> = waiting.iter().map(|assigned| &assigned.source).collect();
        let starts = fetch::log_starts(connection, &partitions).await?;
        if starts.iter().any(Result::is_err) {
            self.stale.notify_one();
        }

        let first_starts = documents::read(&self.cx.host.image(), &self.cx.link, FIRST_STARTS).unwrap_or_default();
        for (assigned, start) in waiting.into_iter().zip(starts) {
            if let Ok(start) = start
                && let Err(error) = gaps::record_deletion(&self.cx, &assigned.slot, start, &first_starts).await
            {
                assigned.slot.back_off(&error);
            } else if let Err(failure) = assigned.slot.on_start(start) {
                self.fail(assigned, &failure).await;
            }
        }
        Ok(())
    }

    async fn apply(&self, mut outcomes: Vec<Outcome>, partitions: Vec<FetchedPartition>, requested: Requested) {
        for FetchedPartition { topic, index, data } in partitions {
            if data.is_err() {
                self.stale.notify_one();
            }
            if let Some((_, outcome)) = self.positions.get(&(topic, index)).and_then(|at| outcomes[*at].as_mut()) {
                *outcome = data;
            }
        }

        let cx = self.cx.clone();
        let assignment = self.assignment.clone();
        for (assigned, failure) in blocking(move || append(&cx, &assignment, outcomes, requested)).await {
            self.fail(&assigned, &failure).await;
        }
    }

    /// Stops the copy, unless the missing records may be at another leader or do no harm. The slot then tries again.
    async fn fail(&self, Assigned { slot, source }: &Assigned, failure: &CopyFailure) {
        if matches!(failure, CopyFailure::Truncated { .. })
            && let Err(cause) = self.confirm_leader(source).await
        {
            self.stale.notify_one();
            return slot.report_error(&cause);
        }

        if matches!(failure, CopyFailure::MissedTombstones { .. }) && !slot.allows_compaction() {
            if let Err(error) = gaps::allow_compaction(&self.cx, slot).await {
                slot.report_error(&error);
            }
            return;
        }

        slot.report_error(failure);
        let reason = format!("partition {}: {failure}", slot.partition.index());
        self.cx.fail(slot.partition.topic(), slot.copy, reason).await;
    }

    async fn confirm_leader(&self, source: &SourcePartition) -> Result<(), Unconfirmed> {
        let (client, metadata) = self.cx.source.metadata(Some(&[source.topic.to_string()])).await?;
        leaders::confirm_partition(&client, metadata, source.index, source.leader_epoch).await
    }
}

/// Keeps the connection in use meanwhile. After its loss the slots would download their last batches, and pause again.
async fn pause(connection: &Connection, time: Duration) -> Result<(), Error> {
    let end = Instant::now() + time;

    while end > Instant::now() + KEEP_ALIVE_INTERVAL {
        sleep(KEEP_ALIVE_INTERVAL).await;
        let request = MetadataRequest::default().with_topics(Some(Vec::new())).with_allow_auto_topic_creation(false);
        connection.send(&request).await?;
    }
    if let Some(rest) = end.checked_duration_since(Instant::now()) {
        sleep(rest).await;
    }
    Ok(())
}

fn max_wait_ms(assignment: &[Assigned], wanted: &[(&SourcePartition, Option<SourcePosition>)]) -> i32 {
    let mut slots = assignment.iter().zip(wanted).map(|(assigned, (_, position))| (&assigned.slot, *position));

    if slots.clone().any(|(slot, position)| position.is_some_and(|position| slot.source_has(position.offset))) {
        BEHIND_WAIT_MS
    } else if slots.any(|(slot, position)| position.is_none() || slot.is_behind_start()) {
        BUSY_WAIT_MS
    } else {
        IDLE_WAIT_MS
    }
}

/// May block on disk.
fn append(
    cx: &Context,
    assignment: &[Assigned],
    outcomes: Vec<Outcome>,
    requested: Requested,
) -> Vec<(Assigned, CopyFailure)> {
    let image = cx.host.image();
    let now_ms = cx.host.now_ms();
    // A new log start offset would make a backup repeat its snapshots.
    let follows_start = !cx.host.replicas().is_paused_for_backup();

    let mut failures = Vec::new();
    for (assigned, outcome) in assignment.iter().zip(outcomes) {
        let slot = &assigned.slot;
        let copy = image.topic_by_id(&slot.copy.topic).and_then(|topic| topic.copy.as_ref());
        let Some(copy) = copy.filter(|copy| copy.version == slot.copy.version) else { continue };
        let retention_ms = copy.tombstone_retention_ms;
        let requested_ms = requested.wall_ms;
        let window = TombstoneWindow { caught_up_ms: copy.caught_up_ms, retention_ms, requested_ms, now_ms };

        match outcome {
            None => {}
            Some((_, Err(code))) => slot.on_source_error(code),
            Some((position, Ok(data))) => {
                let fetch = SentFetch { at: requested.at, source_epoch: assigned.source.leader_epoch };
                let failure = slot.on_fetch(fetch, position, data, window, follows_start).err();
                failures.extend(failure.map(|failure| (assigned.clone(), failure)));
            }
        }
    }
    failures
}
