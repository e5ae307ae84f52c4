//! What the readers of one mapping share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use millrace_aws::Timestamp;
use millrace_client::admin::status_text::MappingCode;
use millrace_client::position::Position;
use millrace_delivery::failure::{Failure, LastError};
use millrace_delivery::function::{InvokeError, Slot};
use millrace_delivery::key_order::KeyOrder;
use millrace_delivery::tenure::Tenure;
use millrace_delivery::topic::Topic;
use millrace_frontend::cluster::{load, parse};
use millrace_kinesis::{Shards, document_key};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::idle::IdlePartitions;
use crate::documents::{AbandonedInvocation, MAPPINGS, Mapping, Progress};
use crate::memory::Share;
use crate::rules::Rules;
use crate::service::{Lambda, Stats};

/// Lambda's longest timeout, and the time to start the function.
const INVOCATION_TIMEOUT: Duration = Duration::from_secs(15 * 60 + 30);
/// Successes do not hide a loss of records for this long, and further losses are not logged.
const LOSS_SHOWN: Duration = Duration::from_secs(60);
/// In place of a partition: a failure that stops all of them, and one of the commits to the mapping's group.
pub const WHOLE_MAPPING: i32 = -1;
pub const GROUP_COMMITS: i32 = -2;

pub struct Context {
    pub lambda: Arc<Lambda>,
    pub uuid: String,
    pub tenure: Tenure,
    pub order: KeyOrder,
    pub idle: IdlePartitions,
    pub memory: Share,
    pub stats: Arc<Stats>,
    /// Notified when the checkpoint passes the end of a shard.
    pub shard_finished: Notify,
    /// With the version of the mapping's document.
    rules: Mutex<Option<(u64, Arc<Rules>)>>,
    /// Whether the fan-out consumer is registered, with the version of the stream's document.
    is_registered: Mutex<Option<(u64, bool)>>,
    state: Mutex<State>,
}

struct State {
    /// Its `error` is the last failure.
    progress: Progress,
    /// The failures that stop a partition.
    blocked: BTreeMap<i32, Failure>,
    /// The number of invocations without a response, by partition.
    in_flight: BTreeMap<i32, usize>,
    /// Whether an invocation has succeeded since the last failure.
    has_recovered: bool,
    /// When the mapping last logged a loss of records.
    loss_logged: Option<Instant>,
    /// The last loss of records, and its time.
    loss: Option<(LastError, Instant)>,
}

impl State {
    fn clear_error(&mut self) {
        if self.progress.error.is_none() || self.has_recovered && self.blocked.is_empty() {
            let recent = self.loss.as_ref().filter(|(_, time)| time.elapsed() < LOSS_SHOWN);
            self.progress.error = recent.map(|(error, _)| error.clone());
        }
    }
}

impl Context {
    pub fn new(lambda: Arc<Lambda>, uuid: String, progress: Progress, tenure: Tenure) -> Context {
        let stats = lambda.stats.lock().entry(uuid.clone()).or_default().clone();
        // Mappings without a creator share one part.
        let mapping = load::<Mapping>(&lambda.cluster.image(), MAPPINGS, &uuid).ok().flatten();
        let creator = mapping.and_then(|(mapping, _)| mapping.creator).unwrap_or_default();

        Context {
            memory: lambda.memory.share(&creator, &uuid),
            lambda,
            uuid,
            tenure,
            order: KeyOrder::default(),
            idle: IdlePartitions::default(),
            stats,
            shard_finished: Notify::new(),
            rules: Mutex::default(),
            is_registered: Mutex::default(),
            state: Mutex::new(State {
                progress,
                blocked: BTreeMap::new(),
                in_flight: BTreeMap::new(),
                has_recovered: false,
                loss_logged: None,
                loss: None,
            }),
        }
    }

    /// The same `Arc` until the mapping is updated.
    pub fn rules(&self) -> Result<Arc<Rules>, Failure> {
        let image = self.lambda.cluster.image();
        let document = image.documents().get(&format!("{MAPPINGS}{}", self.uuid));
        let document = document.ok_or_else(|| Failure::internal("the mapping is deleted"))?;

        let mut known = self.rules.lock();
        if let Some((_, rules)) = known.as_ref().filter(|(version, _)| *version == document.version) {
            return Ok(rules.clone());
        }
        let rules = Arc::new(Rules::new(parse(document)?).map_err(Failure::internal)?);
        self.stats.function.lock().clone_from(&rules.function.name);
        *known = Some((document.version, rules.clone()));
        Ok(rules)
    }

    /// False once the mapping is updated or deleted, or its fan-out consumer is deregistered.
    pub fn is_current(&self, rules: &Rules) -> bool {
        self.rules().is_ok_and(|current| std::ptr::eq(&*current, rules)) && self.missing_consumer(rules).is_none()
    }

    /// The mapping's fan-out consumer, if its stream exists without it.
    fn missing_consumer<'a>(&self, rules: &'a Rules) -> Option<&'a str> {
        let consumer = rules.mapping.stream_consumer()?;
        let image = self.lambda.cluster.image();
        let topic = rules.mapping.source(&image)?;
        let version = image.documents().get(&document_key(&topic.name))?.version;

        let mut known = self.is_registered.lock();
        let is_registered = match *known {
            Some((known_version, is_registered)) if known_version == version => is_registered,
            _ => Shards::of(&image, topic)?.has_consumer(consumer),
        };
        *known = Some((version, is_registered));
        if is_registered { None } else { Some(consumer) }
    }

    pub fn source(&self, rules: &Rules) -> Result<Topic, Failure> {
        if let Some(consumer) = self.missing_consumer(rules) {
            let why = format!("the consumer {consumer} was deregistered; register it again to resume the mapping");
            return Err(Failure::new("Source.NotFound", why));
        }

        let cluster = &self.lambda.cluster;
        match rules.mapping.source(&cluster.image()) {
            Some(topic) => Ok(Topic { id: topic.id, cluster: cluster.clone() }),
            None => Err(Failure::new("Source.NotFound", "the source was deleted; create a new mapping")),
        }
    }

    /// Waits for the function's turn. `None` if the mapping was updated or deleted in the meantime, or is being
    /// handed over.
    pub async fn slot<'a>(&'a self, rules: &'a Rules) -> Option<Slot<'a>> {
        let slot = self.until_handover(self.lambda.outputs.functions.slot(&rules.function)).await?;
        if self.confirm(rules).await { Some(slot) } else { None }
    }

    /// Waits until this broker is known to own the mapping, and returns whether the rules still apply.
    pub async fn confirm(&self, rules: &Rules) -> bool {
        self.until_handover(self.tenure.confirm()).await.is_some() && self.is_current(rules)
    }

    /// For every wait that is not an invocation.
    pub async fn until_handover<T>(&self, wait: impl Future<Output = T>) -> Option<T> {
        self.tenure.handover.run_until_cancelled(wait).await
    }

    pub async fn invoke(&self, partition: i32, slot: Slot<'_>, event: Vec<u8>) -> Result<Vec<u8>, InvokeError> {
        self.stats.invocations.fetch_add(1, Relaxed);

        *self.state.lock().in_flight.entry(partition).or_default() += 1;
        let response = slot.invoke(event.into(), INVOCATION_TIMEOUT).await;
        *self.state.lock().in_flight.entry(partition).or_default() -= 1;
        response
    }

    /// Makes the next owner wait for the invocations in flight.
    pub fn abandon_invocations(&self) {
        let Ok(rules) = self.rules() else { return };
        let deadline_ms = Timestamp::now().0 + INVOCATION_TIMEOUT.as_millis() as i64;
        let invocation = AbandonedInvocation { deadline_ms, modified_ms: rules.mapping.modified_ms() };

        let State { progress, in_flight, .. } = &mut *self.state.lock();
        let running = in_flight.iter().filter(|(_, count)| **count > 0);
        progress.abandoned.extend(running.map(|(partition, _)| (*partition, invocation)));
    }

    /// How much longer an invocation of a former owner may run.
    pub fn abandoned_for(&self, partition: i32, rules: &Rules) -> Option<Duration> {
        let abandoned = &mut self.state.lock().progress.abandoned;
        let invocation = abandoned.get(&partition)?;

        let left_ms = invocation.deadline_ms - Timestamp::now().0;
        if left_ms <= 0 || invocation.modified_ms != rules.mapping.modified_ms() {
            abandoned.remove(&partition);
            return None;
        }
        Some(Duration::from_millis(left_ms.unsigned_abs()))
    }

    /// The offset from which a new owner would continue.
    pub fn checkpoint(&self, partition: i32) -> i64 {
        self.state.lock().progress.offset(partition)
    }

    /// The leader epoch of the checkpoint, and of all offsets of the partition's reader.
    pub fn epoch(&self, partition: i32) -> Option<i32> {
        self.state.lock().progress.position(partition).epoch
    }

    /// Moves the checkpoint to a new leader epoch, whose log has what the reader has seen up to `kept`.
    pub fn set_epoch(&self, partition: i32, kept: Position) {
        let progress = &mut self.state.lock().progress;
        let stored = progress.position(partition);
        progress.set_position(
            partition,
            Position { offset: kept.offset.min(stored.offset), epoch: kept.epoch.or(stored.epoch) },
        );
    }

    pub fn set_checkpoint(&self, partition: i32, offset: i64) {
        self.state.lock().progress.offsets.insert(partition, offset);
    }

    pub fn succeeded(&self, records: usize) {
        self.stats.delivered_records.fetch_add(records as u64, Relaxed);
        let mut state = self.state.lock();
        state.progress.has_succeeded = true;
        state.has_recovered = true;
        state.clear_error();
    }

    /// The mapping shows the failure until the next success.
    pub fn failed(&self, failure: &Failure) {
        self.stats.errors.fetch_add(1, Relaxed);
        let mut state = self.state.lock();
        state.has_recovered = false;

        let error = &mut state.progress.error;
        let since = error.as_ref().map_or_else(|| Timestamp::now().0, |error| error.since);
        *error = Some(LastError { code: failure.code.clone(), message: failure.message.clone(), since });
    }

    /// As [`Context::failed`], for records that reach neither the function nor a destination.
    pub fn lost(&self, failure: &Failure) {
        self.failed(failure);
        let mut state = self.state.lock();
        let since = state.progress.error.as_ref().map_or_else(|| Timestamp::now().0, |error| error.since);
        let error = LastError { code: failure.code.clone(), message: failure.message.clone(), since };
        state.loss = Some((error, Instant::now()));

        if state.loss_logged.is_none_or(|time| time.elapsed() >= LOSS_SHOWN) {
            state.loss_logged = Some(Instant::now());
            let failure = MappingCode::redact(&failure.to_string());
            tracing::warn!(mapping = self.uuid, "an event source mapping skipped records: {failure}");
        }
    }

    /// While a partition is blocked, the successes of others do not hide its failure.
    pub fn block(&self, partition: i32, failure: Failure) {
        self.failed(&failure);
        self.state.lock().blocked.insert(partition, failure);
    }

    /// Removes the failure that blocked the partition, unless a later one has replaced it.
    pub fn unblock(&self, partition: i32) {
        let mut state = self.state.lock();
        let Some(failure) = state.blocked.remove(&partition) else { return };
        if state.blocked.is_empty() {
            state.progress.error.take_if(|error| error.code == failure.code);
        }
    }

    pub fn progress(&self) -> Progress {
        let mut state = self.state.lock();
        state.clear_error();
        state.progress.clone()
    }
}
