//! Produce (`KafkaApis.handleProduceRequest`, `ReplicaManager.handleProduceAppend`).
//!
//! Batches are appended before `handle` returns, so pipelined requests of a connection are appended in arrival order.
//! The future waits until they are committed.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use millrace_core::transactions::verification::{Mode, ask};
use millrace_log::AppendError as LogAppendError;
use millrace_log::validate::single_batch_size;
use millrace_metadata::error::ErrorCode;
use millrace_metadata::ids::TopicId;
use millrace_metadata::image::Image;
use millrace_metadata::names::{SCHEMAS, is_internal};
use millrace_metadata::operation::ReplicaLocation;
use millrace_net::{BatchSequence, Hold, partition_key};
use millrace_records::BatchView;
use millrace_records::batch::expected_end;
use millrace_replica::{Accepted, Acknowledgement, AppendCx, AppendError, Origin, Partition, TxnGuard};
use millrace_security::{Granted, Operation};
use millrace_transactions::{Partitions, ProducerEpoch};
use millrace_wire::messages::produce_response::{
    BatchIndexAndErrorMessage, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};
use millrace_wire::messages::{BrokerId, ProduceResponse, TopicName};
use millrace_wire::produce::{ProducePartition, ProduceRequest, ProduceTopic};
use tokio::time::Instant;

use crate::convert::{text, topic_name};
use crate::error_codes::{self, ProduceError};
use crate::transactions::verification_error;
use crate::{Cx, Response, broker_endpoints, schema_validation};

/// Client id under which Kafka's tools may write to internal topics.
const ADMIN_CLIENT: &str = "__admin_client";
const JAVA_CLIENT: &str = "apache-kafka-java";
/// First version with topic ids.
const TOPIC_IDS: i16 = 13;
/// First version with record errors and messages.
const RECORD_ERRORS: i16 = 8;
/// First version with leader hints (KIP-951).
const LEADER_HINTS: i16 = 10;
const TRANSACTION_ABORTABLE: i16 = 11;
/// First version that adds its partitions to the transaction itself (KIP-890).
const EPOCH_PER_TXN: i16 = 12;
/// A verified batch up to this size, if uncompressed, is validated without a change of thread.
const MAX_INLINE_BYTES: usize = 16 << 10;
/// The client's timeout is meant for replication. The local write always gets this long, so that a client with a short
/// or zero timeout still learns the outcome.
const MIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Errors of a batch that was not appended, and that its client resends.
const RETRIABLE: [ErrorCode; 5] = [
    ErrorCode::NotEnoughReplicas,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::KafkaStorageError,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
];

pub fn handle(cx: Cx, request: ProduceRequest) -> impl Future<Output = Response<ProduceResponse>> + Send + 'static {
    let pending = append_all(&cx, request);
    let has_deferred = pending.slots().any(|slot| matches!(slot.state, State::Deferred { .. }));
    // Later requests must not overtake a deferred batch.
    let hold = if has_deferred { Some(cx.conn.hold()) } else { None };
    async move { pending.finish(&cx, hold).await }
}

/// A request whose batches have been appended, rejected or deferred.
struct PendingProduce {
    transactional_id: Option<String>,
    acks: i16,
    timeout: Duration,
    deadline: Instant,
    topics: Vec<Topic>,
}

struct Topic {
    name: String,
    id: [u8; 16],
    partitions: Vec<PartitionAppend>,
}

struct PartitionAppend {
    index: i32,
    /// The batch's producer id, epoch and sequence, if the producer is idempotent.
    place: Option<BatchSequence>,
    state: State,
}

enum State {
    /// Not yet appended, because validation is too slow to run inline or needs the schema registry, or because the batch
    /// begins a transaction and has a `guard` that the coordinator must confirm.
    Deferred { partition: Arc<Partition>, records: BytesMut, append_cx: AppendCx, guard: TxnGuard, outcome: Outcome },
    /// Rejected.
    Done(Outcome),
    /// Appended and not yet acknowledged.
    Waiting { outcome: Outcome, ack: Acknowledgement },
}

/// The result for one partition.
struct Outcome {
    error: Option<ProduceError>,
    base_offset: i64,
    log_append_time: i64,
    log_start_offset: i64,
}

impl Outcome {
    fn failed(error: ProduceError) -> Self {
        Self { error: Some(error), base_offset: -1, log_append_time: -1, log_start_offset: -1 }
    }
}

impl From<ErrorCode> for State {
    fn from(code: ErrorCode) -> Self {
        State::Done(Outcome::failed(ProduceError::new(code)))
    }
}

fn append_all(cx: &Cx, request: ProduceRequest) -> PendingProduce {
    let image = cx.broker.image();
    let refused = request_error(cx, &request);
    let timeout = Duration::from_millis(request.timeout_ms.max(0) as u64).max(MIN_TIMEOUT);
    let now_ms = cx.broker.clock.now_ms();
    let is_transactional = request.transactional_id.is_some();
    let appender = Appender { cx, image: &image, acks: request.acks, now_ms, refused, is_transactional };

    PendingProduce {
        transactional_id: request.transactional_id,
        acks: request.acks,
        timeout,
        deadline: Instant::now() + timeout,
        // Kafka omits topics without partitions from the response.
        topics: request
            .topics
            .into_iter()
            .filter(|topic| !topic.partitions.is_empty())
            .map(|topic| appender.topic(topic))
            .collect(),
    }
}

/// Transactional records require permission on the transactional id.
fn request_error(cx: &Cx, request: &ProduceRequest) -> Option<ErrorCode> {
    let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    let batches = partitions.filter_map(|partition| BatchView::new(partition.records.as_ref()?));
    let transactional = batches.into_iter().any(|batch| batch.is_transactional());
    if !transactional {
        return None;
    }

    match &request.transactional_id {
        None => Some(ErrorCode::TransactionalIdAuthorizationFailed),
        Some(id) => cx.authorize_transactional_id(Operation::Write, id).err().map(|error| error.code),
    }
}

struct Appender<'a> {
    cx: &'a Cx,
    image: &'a Image,
    acks: i16,
    now_ms: i64,
    refused: Option<ErrorCode>,
    is_transactional: bool,
}

impl Appender<'_> {
    fn topic(&self, topic: ProduceTopic) -> Topic {
        let by_id = self.cx.version() >= TOPIC_IDS;
        let name = if by_id { self.image.topic_name(&TopicId(topic.topic_id)) } else { Some(topic.name.as_str()) };
        let granted = match (self.refused, name) {
            (Some(error), _) => Err(error),
            (None, None) => Err(ErrorCode::UnknownTopicId),
            (None, Some(name)) => self.cx.authorize_topic(Operation::Write, name),
        };

        let slots = topic.partitions.into_iter().map(|partition| {
            let index = partition.index;
            let place = place(&topic.name, &topic.topic_id, &partition);
            let state = match &granted {
                Ok(topic) => self.partition(topic, partition, place),
                Err(error) => (*error).into(),
            };
            let mut slot = PartitionAppend { index, place, state };
            slot.inherit_retriable_error(self.cx, self.is_transactional);
            slot.track_sequence_gap(self.cx);
            slot
        });

        Topic { partitions: slots.collect(), name: topic.name, id: topic.topic_id }
    }

    fn partition(&self, topic: &Granted<&str>, part: ProducePartition, place: Option<BatchSequence>) -> State {
        let known = self.image.topic(topic).and_then(|known| Some((known, known.partition(part.index)?)));
        let Some((known, state)) = known else {
            return ErrorCode::UnknownTopicOrPartition.into();
        };
        let Some(records) = part.records else {
            return ErrorCode::InvalidRecord.into();
        };
        if let Err(error) = single_batch_size(&records, self.cx.version()) {
            return State::Done(Outcome::failed(error_codes::invalid_batch(&error)));
        }

        if !matches!(self.acks, -1..=1) {
            return ErrorCode::InvalidRequiredAcks.into();
        }
        if is_internal(topic) && self.cx.header.client_id.as_deref() != Some(ADMIN_CLIENT) {
            return ErrorCode::InvalidTopicException.into();
        }

        // Resharding bumps the leader epoch, which fences the batches that were routed or admitted before it.
        let leader_epoch = match &known.owner {
            None => None,
            Some(owner) if owner.is_closed(part.index) && !self.cx.is_front_end() => {
                return State::Done(Outcome::failed(error_codes::closed_partition(topic, part.index)));
            }
            Some(_) if self.cx.claims_front_end() => BatchView::new(&records).map(|batch| batch.leader_epoch()),
            Some(_) => Some(state.leader_epoch),
        };

        // The replicas are ahead of the image, and may already have a newer topic of this name.
        let partition = match self.cx.partition_by_id(&topic.map(|_| &**known), part.index) {
            Ok(partition) => partition,
            Err(error) => return error.into(),
        };
        if let Some(place) = place.filter(|_| needs_certain_gap(self.cx, self.is_transactional)) {
            self.cx.conn.gaps.close_if_resent(place);
        }
        let after_gap = place.is_some_and(|place| {
            self.cx.conn.gaps.has_gap_before(place) || self.skips_first_batch(&partition, &records)
        });
        let acks = self.acks;
        let api_version = self.cx.version();
        let now_ms = self.now_ms;
        let append_cx = AppendCx { acks, origin: Origin::Client, api_version, now_ms, after_gap, leader_epoch };

        if let Some(batch) = BatchView::new(&records).filter(BatchView::is_transactional) {
            if !batch.has_producer_id() {
                return ErrorCode::InvalidProducerIdMapping.into();
            }
            // Markers are not written to a copy, so no batch may be verified while the topic is one.
            if partition.is_read_only() {
                return State::Done(Outcome::failed(error_codes::append(&AppendError::ReadOnly)));
            }
            if partition.is_leader() && !partition.log().has_open_txn(batch.producer_id(), batch.producer_epoch()) {
                let guard = if api_version >= EPOCH_PER_TXN {
                    TxnGuard::EpochPerTxn
                } else {
                    partition.log().begin_verification()
                };
                return State::deferred(partition, records, append_cx, guard);
            }
        }

        if **topic == SCHEMAS && self.cx.claims_front_end() && expected_end(&records).is_some() {
            return State::from_append(partition.append_conditionally(records, append_cx), partition, append_cx);
        }
        let schemas = partition.log().schema_validation();
        if schemas.is_enabled() && !schema_validation::is_known_valid(&self.cx.broker, topic, schemas, &records) {
            return State::deferred(partition, records, append_cx, TxnGuard::None);
        }

        let bytes = records.len();
        let appended = partition.append_as_leader(records, append_cx);
        if appended.is_ok() {
            self.cx.broker.replication.throttles.catch_up.written(bytes);
        }
        State::from_append(appended, partition, append_cx)
    }

    /// Applies only to the Java client, which recovers from the refusal in a recreated topic. Other clients would fail
    /// their records there.
    fn skips_first_batch(&self, partition: &Partition, records: &[u8]) -> bool {
        BatchView::new(records).is_some_and(|batch| partition.log().skips_first_batch(batch))
            && self.cx.conn.software().is_some_and(|software| software.name == JAVA_CLIENT)
    }
}

/// A gap may be outdated: another leader has stored the missing batch, or the client has given it up. A refusal would
/// then abort a transaction, or stop a client that predates KIP-511 for good. Their retry shows whether it is outdated.
fn needs_certain_gap(cx: &Cx, is_transactional: bool) -> bool {
    is_transactional || cx.conn.software().is_none()
}

/// The sequence position of an idempotent producer's batch.
fn place(topic: &str, id: &[u8; 16], partition: &ProducePartition) -> Option<BatchSequence> {
    let batch = BatchView::new(partition.records.as_ref()?).filter(|batch| batch.has_producer_id())?;
    Some(BatchSequence {
        partition: partition_key((topic, id, partition.index)),
        producer_id: batch.producer_id(),
        epoch: batch.producer_epoch(),
        sequence: batch.base_sequence(),
    })
}

impl State {
    fn deferred(partition: Arc<Partition>, records: BytesMut, append_cx: AppendCx, guard: TxnGuard) -> State {
        // Returned if the broker shuts down before the append.
        let outcome = Outcome::failed(ProduceError::new(ErrorCode::UnknownServerError));
        State::Deferred { partition, records, append_cx, guard, outcome }
    }

    fn from_append(appended: Result<Accepted, AppendError>, partition: Arc<Partition>, append_cx: AppendCx) -> State {
        match appended {
            Err(AppendError::Log(LogAppendError::NeedsBlockingValidation(records))) => {
                State::deferred(partition, records, append_cx, TxnGuard::None)
            }
            Ok(Accepted { appended, ack }) => State::Waiting {
                ack,
                outcome: Outcome {
                    error: None,
                    base_offset: appended.base_offset,
                    log_append_time: appended.log_append_time,
                    log_start_offset: appended.log_start_offset,
                },
            },
            Err(error) => {
                if !matches!(error, AppendError::NotLeader) {
                    partition.count_failed_produce();
                }
                let error = error_codes::append(&error);
                // Kafka returns the log start offset only if the records were validated.
                let log_start_offset = if error.validated { partition.log_start_offset() } else { -1 };
                State::Done(Outcome { log_start_offset, ..Outcome::failed(error) })
            }
        }
    }
}

impl PendingProduce {
    fn slots(&self) -> impl Iterator<Item = &PartitionAppend> {
        self.topics.iter().flat_map(|topic| &topic.partitions)
    }

    async fn finish(mut self, cx: &Cx, hold: Option<Hold>) -> Response<ProduceResponse> {
        if let Some(hold) = hold {
            // Boxed, because every request would otherwise allocate and copy this large future.
            Box::pin(self.append_deferred(cx)).await;
            drop(hold);
            self.deadline = Instant::now() + self.timeout;
        }

        for slot in self.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            slot.await_ack(self.deadline).await;
        }
        if self.acks == 0 {
            return self.close_on_error();
        }
        Response::Send(self.response(cx))
    }

    async fn append_deferred(&mut self, cx: &Cx) {
        self.verify(cx).await;
        for slot in self.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            slot.append_deferred(cx, self.transactional_id.is_some()).await;
        }
    }

    /// Asks the coordinator about all batches that begin a transaction, and rejects those that it does not confirm.
    async fn verify(&mut self, cx: &Cx) {
        let mut partitions = Partitions::new();
        let mut producer = None;
        for (partition, writer) in self.slots().filter_map(PartitionAppend::unverified) {
            partitions.entry(partition.0).or_default().insert(partition.1);
            producer.get_or_insert(writer);
        }

        let (Some(id), Some(producer)) = (&self.transactional_id, producer) else { return };
        let mode = if cx.version() >= EPOCH_PER_TXN { Mode::Add } else { Mode::Verify };
        let asked = ask(&cx.broker, id, producer, &partitions, mode).await;
        for slot in self.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            let Some((partition, writer)) = slot.unverified() else { continue };
            let error = if writer == producer {
                match &asked {
                    Ok(refused) => refused.get(&partition).copied(),
                    Err(error) => Some(*error),
                }
            } else {
                Some(ErrorCode::InvalidProducerIdMapping)
            };

            if let Some(cause) = error {
                let code =
                    verification_error(cause, cx.version() >= TRANSACTION_ABORTABLE, ErrorCode::NotEnoughReplicas);
                let message =
                    Some(format!("The transaction coordinator did not confirm the partition: {}", cause.name()));
                slot.state = State::Done(Outcome::failed(ProduceError { message, ..ProduceError::new(code) }));
                slot.track_sequence_gap(cx);
            }
        }
    }

    /// With acks=0, closing the connection is the only way to signal an error. The client then refreshes its metadata.
    fn close_on_error(&self) -> Response<ProduceResponse> {
        let slots = self.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |slot| (topic, slot)));
        let failed = slots.filter_map(|(topic, slot)| Some((topic, slot, slot.outcome().error.as_ref()?)));
        match failed.into_iter().next() {
            None => Response::NoResponse,
            Some((topic, slot, error)) => {
                let name = &topic.name;
                let index = slot.index;
                Response::Close(format!("produce with acks=0 to {name}-{index} failed: {}", error.code))
            }
        }
    }

    fn response(self, cx: &Cx) -> ProduceResponse {
        let mut response = ProduceResponse::default();
        let mut hints = LeaderHints { cx, image: None, nodes: Vec::new() };
        for topic in self.topics {
            let mut out = TopicProduceResponse::default();
            out.partition_responses = Vec::with_capacity(topic.partitions.len());
            for slot in &topic.partitions {
                let mut partition = slot.response(cx.version());
                if partition.error_code == ErrorCode::NotLeaderOrFollower.code() {
                    hints.add(&topic, &mut partition);
                }
                out.partition_responses.push(partition);
            }

            out.topic_id = uuid::Uuid::from_bytes(topic.id);
            out.name = TopicName(topic.name.into());
            response.responses.push(out);
        }

        // All partitions of a drained broker change leader together. Closing the connection makes the client refresh
        // them at once, instead of waiting for each in turn.
        if hints.image.is_some_and(|image| is_drained_of_leaders(&image, cx.broker.node_id)) {
            cx.conn.redirect();
        }
        response.node_endpoints = hints.nodes;
        response
    }
}

impl PartitionAppend {
    /// The partition and producer of a batch that the coordinator must confirm.
    fn unverified(&self) -> Option<((String, i32), ProducerEpoch)> {
        let State::Deferred { partition, guard, .. } = &self.state else { return None };
        let place = self.place.filter(|_| *guard != TxnGuard::None)?;
        Some(((partition.topic().to_string(), self.index), ProducerEpoch { id: place.producer_id, epoch: place.epoch }))
    }

    /// Records whether this batch leaves a sequence gap for later batches.
    fn track_sequence_gap(&self, cx: &Cx) {
        match (self.place, &self.state) {
            (Some(place), State::Done(outcome)) => {
                let code = outcome.error.as_ref().map_or(ErrorCode::None, |error| error.code);
                // aiokafka gives up an invalid batch, and continues with the next sequence.
                let is_given_up =
                    cx.conn.software().is_none() && !RETRIABLE.contains(&code) && code != ErrorCode::UnknownProducerId;
                if !is_given_up {
                    cx.conn.gaps.on_rejected(place, code.code());
                }
            }
            (Some(place), State::Waiting { .. }) => cx.conn.gaps.on_appended(place),
            (_, State::Deferred { .. }) | (None, _) => {}
        }
    }

    /// Gives a batch that is out of order, because the one before it must be retried, that one's error.
    ///
    /// On OUT_OF_ORDER_SEQUENCE_NUMBER librdkafka bumps its epoch and resends all unacknowledged batches. Those that
    /// were stored would be stored twice. So it also gets one retry if another broker may have rejected the missing
    /// batch. For other clients, see [`needs_certain_gap`].
    fn inherit_retriable_error(&mut self, cx: &Cx, is_transactional: bool) {
        let (Some(place), State::Done(Outcome { error: Some(error), .. })) = (self.place, &mut self.state) else {
            return;
        };

        let is_librdkafka = cx.conn.software().is_some_and(|software| software.is_librdkafka());
        if matches!(error.code, ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId)
            && (is_librdkafka || needs_certain_gap(cx, is_transactional))
            && let Some(inherited) = cx.conn.gaps.inherit_error(place)
            && let Some(code) = RETRIABLE.into_iter().find(|code| code.code() == inherited)
        {
            *error = ProduceError::new(code);
        }

        // librdkafka does not count this error against its limit of retries.
        let retry = ErrorCode::NotLeaderOrFollower;
        if error.code == ErrorCode::OutOfOrderSequenceNumber
            && is_librdkafka
            && cx.conn.gaps.open_at(place, retry.code())
        {
            *error = ProduceError::new(retry);
        }
    }

    /// Validates and appends a deferred batch. An expensive one waits for a permit and runs on a blocking thread.
    async fn append_deferred(&mut self, cx: &Cx, is_transactional: bool) {
        let State::Deferred { partition, records, append_cx, guard, .. } = &mut self.state else {
            return;
        };

        let partition = partition.clone();
        let mut records = std::mem::take(records);
        let append_cx = *append_cx;
        let guard = *guard;

        if partition.log().schema_validation().is_enabled() {
            match schema_validation::check(&cx.broker, partition.topic(), partition.log().config(), records).await {
                Ok(valid) => records = valid,
                Err(error) => {
                    partition.count_failed_produce();
                    self.state = State::Done(Outcome::failed(error));
                    return self.track_sequence_gap(cx);
                }
            }
        }

        let is_cheap = records.len() <= MAX_INLINE_BYTES && BatchView::new(&records).is_some_and(|b| b.codec() == 0);
        let target = partition.clone();
        let work = move || target.append_as_leader(target.check(records, append_cx)?.guarded(guard), append_cx);
        let appended = if is_cheap {
            Ok(work())
        } else {
            let permit = cx.broker.validation_permit().await;
            tokio::task::spawn_blocking(move || (work(), permit).0).await
        };

        // Fails only on shutdown or after a panic, which is already logged.
        if let Ok(appended) = appended {
            self.state = match appended {
                // The log cannot rule out a marker since the verification. The client's retry is verified again.
                Err(AppendError::Log(LogAppendError::InvalidTxnState { .. })) if guard != TxnGuard::None => {
                    ErrorCode::NotEnoughReplicas.into()
                }
                appended => State::from_append(appended, partition, append_cx),
            };
            self.inherit_retriable_error(cx, is_transactional);
            self.track_sequence_gap(cx);
        }
    }

    /// Waits until the requested acks are met or the outcome is unknown. With acks=0 it still waits for the local
    /// write, so that the request's memory stays accounted for.
    async fn await_ack(&mut self, deadline: Instant) {
        let State::Waiting { outcome, ack } = &mut self.state else {
            return;
        };
        if let Err(error) = ack.within(deadline.saturating_duration_since(Instant::now())).await {
            outcome.error = Some(ProduceError::new(error_codes::commit(&error)));
            outcome.base_offset = -1;
            outcome.log_append_time = -1;
        }
    }

    fn outcome(&self) -> &Outcome {
        match &self.state {
            State::Done(outcome) | State::Waiting { outcome, .. } | State::Deferred { outcome, .. } => outcome,
        }
    }

    fn response(&self, version: i16) -> PartitionProduceResponse {
        let outcome = self.outcome();
        let mut out = PartitionProduceResponse::default();
        out.index = self.index;
        out.base_offset = outcome.base_offset;
        out.log_append_time_ms = outcome.log_append_time;
        out.log_start_offset = outcome.log_start_offset;

        let Some(error) = &outcome.error else {
            return out;
        };

        out.error_code = error.code.code();
        if version >= RECORD_ERRORS {
            out.error_message = error.message.as_deref().map(text);
            out.record_errors = error.records.iter().map(|(index, message)| record_error(*index, message)).collect();
        }
        out
    }
}

fn is_drained_of_leaders(image: &Image, broker: i32) -> bool {
    let drained = image.drained().contains(&ReplicaLocation { broker, dir: None });
    drained && image.topics_by_id().all(|topic| topic.partitions.iter().all(|p| p.leader != broker))
}

fn record_error(index: i32, message: &'static str) -> BatchIndexAndErrorMessage {
    let mut out = BatchIndexAndErrorMessage::default();
    out.batch_index = index;
    out.batch_index_error_message = Some(message.into());
    out
}

/// Collects the current leaders for clients that produced to the wrong broker (KIP-951).
struct LeaderHints<'a> {
    cx: &'a Cx,
    image: Option<Arc<Image>>,
    nodes: Vec<NodeEndpoint>,
}

impl LeaderHints<'_> {
    fn add(&mut self, topic: &Topic, partition: &mut PartitionProduceResponse) {
        let image = self.image.get_or_insert_with(|| self.cx.broker.image());
        if self.cx.version() < LEADER_HINTS {
            return;
        }

        let known =
            if topic.name.is_empty() { image.topic_by_id(&TopicId(topic.id)) } else { image.topic(&topic.name) };
        let Some(current) = known.and_then(|topic| topic.partition(partition.index)) else {
            return;
        };
        // librdkafka may still be following the previous batch's hint, and would then stay with that broker.
        if current.leader == self.cx.broker.node_id {
            return;
        }

        partition.current_leader.leader_id = BrokerId(current.leader);
        partition.current_leader.leader_epoch = current.leader_epoch;
        if self.nodes.iter().any(|node| node.node_id.0 == current.leader) {
            return;
        }

        if let Some(node) = broker_endpoints::live_one(self.cx, image, current.leader) {
            let mut endpoint = NodeEndpoint::default();
            endpoint.node_id = BrokerId(node.id);
            endpoint.host = node.host.into();
            endpoint.port = node.port;
            endpoint.rack = node.rack.map(Into::into);
            self.nodes.push(endpoint);
        }
    }
}

pub fn refuse(request: &ProduceRequest, version: i16, error: ErrorCode) -> ProduceResponse {
    let mut response = ProduceResponse::default();
    for topic in &request.topics {
        let mut out = TopicProduceResponse::default();
        out.name = topic_name(&topic.name);
        out.topic_id = uuid::Uuid::from_bytes(topic.topic_id);
        let slots =
            topic.partitions.iter().map(|p| PartitionAppend { index: p.index, place: None, state: error.into() });
        out.partition_responses = slots.map(|slot| slot.response(version)).collect();
        response.responses.push(out);
    }
    response
}
