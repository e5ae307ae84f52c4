//! Fetch (`KafkaApis.handleFetchRequest`): fetch sessions, authorization, replication throttles and the response.
//! [`crate::delayed_fetch`] reads and waits.

use std::sync::Arc;
use std::time::Duration;

use millrace_core::fetch_sessions::{
    FetchContext, Follower, Outcome, PartitionRequest, SessionRequest, SessionResponse, Target, TargetTopic, Targets,
    TopicKey, Versions,
};
use millrace_core::replication::throttle;
use millrace_metadata::error::ErrorCode;
use millrace_metadata::image::{Image, TopicImage};
use millrace_metadata::limits::FRONT_END_WAITING_FETCH_BYTES;
use millrace_replica::{ChangeFeed, CompletedTxn, DelayedFetch, Isolation, Partition};
use millrace_security::{Granted, Operation};
use millrace_wire::fetch::{
    AbortedTransaction, EpochEnd, FetchPartition, FetchResponse, FetchTopic, Leader, NodeEndpoint,
    StreamedFetchResponse,
};
use millrace_wire::follower_fetch::REPAIR_REPLICA_ID;
use millrace_wire::messages::FetchRequest;
use tokio::time::Instant;
use uuid::Uuid;

use crate::convert::topic_id;
use crate::delayed_fetch::{self, Limits, PartitionRead, ReadResult, Requester, Wait};
use crate::{Cx, Response, broker_endpoints, error_codes};

/// First version with topic ids.
const TOPIC_IDS: i16 = 13;
/// First version with leader hints (KIP-951).
const LEADER_HINTS: i16 = 16;
/// First version whose clients support zstd.
const ZSTD: i16 = 10;
/// Last version whose clients do not support KAFKA_STORAGE_ERROR.
const NO_STORAGE_ERROR: i16 = 5;
/// First version with the consumer's rack, which allows fetching from followers (KIP-392).
const RACKS: i16 = 11;
/// First version with the replica id in `ReplicaState`.
const REPLICA_STATE: i16 = 15;
/// Replica id of a consumer.
const CONSUMER: i32 = -1;
/// The `isolation_level` value for `read_committed`.
const READ_COMMITTED: i8 = 1;

pub(crate) fn stream(
    cx: Cx,
    request: FetchRequest,
) -> impl Future<Output = Response<StreamedFetchResponse>> + Send + 'static {
    // A front end would report a closed connection to its own client. A request quota counts only the handler's time.
    let may_defer = cx.conn.accepts_deferred() && !cx.claims_front_end() && !cx.has_request_quota();
    serve(cx, request, may_defer)
}

/// Updates the fetch session in arrival order. The future reads and waits.
pub(crate) fn serve(
    cx: Cx,
    request: FetchRequest,
    may_defer: bool,
) -> impl Future<Output = Response<StreamedFetchResponse>> + Send + 'static {
    let replica = replica_id(&cx, &request);
    // Any client can claim a replica id. Only authorized brokers may evict other sessions and bypass quotas.
    let is_broker = replica >= 0 && cx.allows_cluster_wide(Operation::ClusterAction);
    let opened = open_session(&cx, &request, replica, is_broker);

    let params = FetchParams {
        replica,
        leader: cx.broker.node_id,
        limits: limits(&cx, &request, replica),
        rotation: request.session_epoch,
        throttle: ReplicationThrottle::default(),
        rack: rack(&cx, &request, replica),
        may_defer: may_defer && replica == CONSUMER,
    };

    if is_broker && opened.is_ok() {
        record_follower_high_watermarks(&cx, &request);
    }
    drop(request);
    if is_broker {
        cx.exempt_from_quotas();
    }

    let over_quota = replica < 0 && cx.is_fetch_throttled();
    async move {
        match opened {
            Ok(context) if over_quota => {
                Response::Send(respond(&cx, context.throttled_response(), Targets::default(), Vec::new()))
            }
            Ok(context) => {
                let feed = context.feed();
                let response = fetch(&cx, context, params).await;
                if feed.is_some_and(|feed| feed.was_superseded()) {
                    Response::SendAndClose(response, "the follower has a newer connection".to_owned())
                } else {
                    Response::Send(response)
                }
            }
            Err((error, reason)) => {
                let response = FetchResponse { error: error.code(), ..FetchResponse::default() }.into();
                match reason {
                    None => Response::Send(response),
                    Some(reason) => Response::SendAndClose(response, reason),
                }
            }
        }
    }
}

/// A follower sends its high watermark only if this leader lacks records below it.
fn record_follower_high_watermarks(cx: &Cx, request: &FetchRequest) {
    for topic in &request.topics {
        for reported in topic.partitions.iter().filter(|reported| (0..i64::MAX).contains(&reported.high_watermark)) {
            let image = cx.broker.image();
            let granted =
                image.topic_by_id(&topic_id(topic.topic_id)).zip(cx.authorize_cluster(Operation::ClusterAction));
            let found = granted.map(|(topic, grant)| cx.partition_by_id(&grant.map(|_| &**topic), reported.partition));
            if let Some(Ok(partition)) = found {
                partition.follower_has_committed(
                    reported.current_leader_epoch,
                    reported.last_fetched_epoch,
                    reported.high_watermark,
                );
            }
        }
    }
}

/// Opens the request's fetch session. An error with a reason closes the connection. The node's identity is verified
/// first, because a follower's fetch advances the high watermark.
fn open_session(
    cx: &Cx,
    request: &FetchRequest,
    replica: i32,
    is_broker: bool,
) -> Result<FetchContext, (ErrorCode, Option<String>)> {
    cx.verify_node(replica).map_err(|error| (error.code, Some(error.message)))?;
    let opened = cx.broker.fetch.sessions.open(cx.broker.clock.monotonic_ms(), session_request(cx, request, is_broker));
    opened.map_err(|error| (error_codes::fetch_session(error), None))
}

struct FetchParams {
    /// The follower's id; negative for a consumer.
    replica: i32,
    /// This broker's id.
    leader: i32,
    limits: Limits,
    /// Differs for each request of a session, and rotates the partition order.
    rotation: i32,
    throttle: ReplicationThrottle,
    /// The consumer's rack, if it should be redirected to a replica there.
    rack: Option<String>,
    /// Whether records may be read while the response is sent.
    may_defer: bool,
}

impl FetchParams {
    /// Whether the requester is a follower outside the ISR. Only such followers are throttled.
    fn is_out_of_sync(&self, topic: &TopicImage, target: &Target) -> bool {
        self.replica >= 0 && topic.partition(target.partition).is_some_and(|p| !p.isr.contains(&self.replica))
    }

    /// Whether the follower gets no records from the partition for now.
    fn is_paused(&self, image: &Image, topic: &TopicImage, target: &Target) -> bool {
        let paused = self.throttle.catching_up.is_some() && self.is_out_of_sync(topic, target);
        paused || (self.throttle.throttled.is_some() && self.is_throttled(image, topic, target))
    }

    /// Whether the leader replication quota applies to this follower and partition.
    fn is_throttled(&self, image: &Image, topic: &TopicImage, target: &Target) -> bool {
        self.is_out_of_sync(topic, target) && is_leader_throttled(image, &topic.name, target.partition, self.leader)
    }
}

/// How long out-of-sync replicas must wait for records.
#[derive(Clone, Copy, Default)]
struct ReplicationThrottle {
    /// The delay for replicas that a topic lists as throttled (KIP-73).
    throttled: Option<Duration>,
    /// Maximum bytes per response for those replicas; `None` if no rate is set.
    slice: Option<usize>,
    /// The delay for all out-of-sync replicas, which keeps them from starving producers.
    catching_up: Option<Duration>,
}

impl ReplicationThrottle {
    fn now(cx: &Cx) -> Self {
        let throttles = &cx.broker.replication.throttles;
        let now_ms = cx.broker.clock.monotonic_ms();
        let rate = cx.broker.config.current().replication.leader_rate;
        Self {
            throttled: rate.and_then(|rate| nonzero_delay(throttles.leader.wait_ms(rate, now_ms))),
            slice: rate.map(|rate| throttles.leader.max_response_bytes(rate, now_ms)),
            catching_up: nonzero_delay(throttles.catch_up.wait_ms(now_ms)),
        }
    }

    /// The time until the first delay ends.
    fn shortest(self) -> Option<Duration> {
        self.throttled.into_iter().chain(self.catching_up).min()
    }
}

fn nonzero_delay(ms: u64) -> Option<Duration> {
    if ms > 0 { Some(Duration::from_millis(ms)) } else { None }
}

/// Whether the topic lists the leader's own replica of the partition as throttled.
fn is_leader_throttled(image: &Image, topic: &str, partition: i32, leader: i32) -> bool {
    throttle::is_throttled_replica(image, topic, throttle::LEADER_REPLICAS, partition, leader)
}

fn replica_id(cx: &Cx, request: &FetchRequest) -> i32 {
    match cx.version() {
        old if old < REPLICA_STATE => request.replica_id.0,
        _ => request.replica_state.replica_id.0,
    }
}

/// The consumer's rack, if rack-aware replica selection is enabled and this broker is in a different rack.
fn rack(cx: &Cx, request: &FetchRequest, replica: i32) -> Option<String> {
    let config = cx.broker.config.current();
    let eligible = replica == CONSUMER && cx.version() >= RACKS && config.replication.rack_aware;
    let other_rack = eligible && !request.rack_id.is_empty() && config.rack.as_deref() != Some(&*request.rack_id);
    if other_rack { Some(request.rack_id.to_string()) } else { None }
}

fn limits(cx: &Cx, request: &FetchRequest, replica: i32) -> Limits {
    let requester = match replica {
        id @ 0.. => {
            let broker_epoch = request.replica_state.replica_epoch;
            Requester::Replica { id, broker_epoch, now_ms: cx.broker.clock.monotonic_ms() }
        }
        CONSUMER | REPAIR_REPLICA_ID if cx.version() >= RACKS => Requester::ConsumerAnywhere,
        _ => Requester::Consumer,
    };
    let max_bytes = request.max_bytes.max(0).min(cx.broker.config.current().fetch_max_bytes) as usize;
    let max_bytes = if replica < 0 { cx.cap_fetch_bytes(max_bytes) } else { max_bytes };
    let max_bytes = cx.broker.fetch.response_memory.allowance(max_bytes);

    // One large batch would wake all waiting reads of a front end. It fetches that batch again, without waiting.
    let is_small = request.max_bytes as usize <= FRONT_END_WAITING_FETCH_BYTES;
    let is_strict = is_small && request.max_wait_ms > 0 && cx.claims_front_end();
    Limits {
        max_bytes,
        at_least_one: !is_strict,
        throttled_bytes: usize::MAX,
        min_bytes: (request.min_bytes.max(0) as usize).min(max_bytes),
        max_wait: Duration::from_millis(request.max_wait_ms.max(0) as u64),
        // A front end has few large fetches at a time. It waits for the bucket with small ones.
        remote_wait: if cx.claims_front_end() {
            Duration::ZERO
        } else {
            Duration::from_millis(cx.broker.config.current().tiering.fetch_wait_ms)
        },
        requester,
        isolation: match (replica, request.isolation_level) {
            (0.. | REPAIR_REPLICA_ID, _) => Isolation::LogEnd,
            (_, READ_COMMITTED) => Isolation::ReadCommitted,
            (_, _) => Isolation::ReadUncommitted,
        },
    }
}

fn session_request(cx: &Cx, request: &FetchRequest, is_broker: bool) -> SessionRequest {
    let by_topic_id = cx.version() >= TOPIC_IDS;
    let mut wanted = Vec::with_capacity(request.topics.iter().map(|topic| topic.partitions.len()).sum());
    for topic in &request.topics {
        let key = topic_key(&topic.topic, topic.topic_id, by_topic_id);
        for partition in &topic.partitions {
            let position = PartitionRequest {
                offset: partition.fetch_offset,
                max_bytes: partition.partition_max_bytes,
                leader_epoch: partition.current_leader_epoch,
                last_fetched_epoch: partition.last_fetched_epoch,
                log_start: partition.log_start_offset,
            };
            wanted.push((key.clone(), partition.partition, position));
        }
    }

    let mut forgotten = Vec::new();
    for topic in &request.forgotten_topics_data {
        let key = topic_key(&topic.topic, topic.topic_id, by_topic_id);
        forgotten.extend(topic.partitions.iter().map(|partition| (key.clone(), *partition)));
    }

    let eager = cx.broker.config.current().replication.rack_aware;
    let follower = if is_broker {
        Some(Follower { fetcher: cx.header.client_id.clone().unwrap_or_default(), eager, connection: cx.conn.id })
    } else {
        None
    };
    SessionRequest {
        id: request.session_id,
        epoch: request.session_epoch,
        by_topic_id,
        follower,
        partitions: wanted,
        forgotten,
    }
}

fn topic_key(name: &str, id: Uuid, by_topic_id: bool) -> TopicKey {
    if by_topic_id { TopicKey::Id(topic_id(id)) } else { TopicKey::Name(name.into()) }
}

async fn fetch(cx: &Cx, mut context: FetchContext, params: FetchParams) -> StreamedFetchResponse {
    if let Some(feed) = context.feed() {
        return fetch_for_follower(cx, context, &feed, params).await;
    }

    let (targets, reads, mut found) = read_and_wait(cx, &mut context, &params).await;
    if found.iter().any(|found| found.needs_leader_check) {
        found = confirm_leadership(cx, &reads, &params, found).await;
    }
    cx.record_fetch_bytes(found.iter().map(|found| found.bytes).sum());
    delayed_fetch::record_metrics(&reads, &found);

    // Neither the log end nor the progress of a replica in the consumer's rack is reported as a change.
    if params.limits.isolation != Isolation::LogEnd && params.rack.is_none() {
        let all = targets.partitions.iter().zip(&reads).zip(&found);
        context.watch_idle(all.filter_map(|((target, read), found)| delayed_fetch::idle(target.slot, read, found)));
    }

    let outcomes: Vec<Outcome> = found.iter().map(outcome).collect();
    let verdict = context.finish(&cx.broker.fetch.sessions, cx.broker.clock.monotonic_ms(), &targets, &outcomes);
    respond(cx, verdict, targets, found)
}

/// Reads the due partitions, and waits for `min_bytes`.
async fn read_and_wait(
    cx: &Cx,
    context: &mut FetchContext,
    params: &FetchParams,
) -> (Targets, Vec<PartitionRead>, Vec<ReadResult>) {
    let authorizer = &cx.broker.security.authorizer;
    let mut wait = Wait::start(params.limits);
    let mut targets = Targets::default();
    let mut reads = Vec::new();
    let mut authorized_at = None;
    let mut is_repeated = false;

    loop {
        let delayed = DelayedFetch::new(params.limits.min_bytes);
        let acl_version = authorizer.version();
        if context.is_incremental() || authorized_at != Some(acl_version) {
            let versions = Versions { metadata_index: cx.broker.image().index, acl_version };
            let Some(due) = context.due_targets(versions, &delayed) else { return Default::default() };
            reads = items(cx, context, &due, params);
            targets = due;
            authorized_at = Some(acl_version);
        }

        // A permission that was revoked during the read takes effect too.
        let found = delayed_fetch::read_once(&reads, params.limits, &cx.broker.fetch.response_memory).await;
        is_repeated = !is_repeated && authorizer.version() != acl_version;
        if is_repeated {
            continue;
        }

        let has_no_partitions = reads.is_empty() && !context.is_incremental();
        if has_no_partitions || wait.is_over(&found) {
            return (targets, reads, found);
        }
        wait.for_more(&reads, found, delayed).await;
    }
}

/// A consumer whose position is not in the log may have obtained it from a newer leader. An error would make it apply
/// `auto.offset.reset` and commit the result, so the broker first confirms that it is still the leader.
async fn confirm_leadership(
    cx: &Cx,
    items: &[PartitionRead],
    params: &FetchParams,
    mut found: Vec<ReadResult>,
) -> Vec<ReadResult> {
    if cx.broker.confirm_metadata_current().await {
        return delayed_fetch::read_once(items, params.limits, &cx.broker.fetch.response_memory).await;
    }
    for result in found.iter_mut().filter(|result| result.needs_leader_check) {
        result.redirect_to_leader();
    }
    found
}

/// Serves a follower's session. Reads only the partitions in the request and those reported by the change feed, so
/// thousands of idle partitions cost almost nothing.
async fn fetch_for_follower(
    cx: &Cx,
    mut context: FetchContext,
    feed: &Arc<ChangeFeed>,
    mut params: FetchParams,
) -> StreamedFetchResponse {
    let deadline = Instant::now() + params.limits.max_wait;
    params.throttle = ReplicationThrottle::now(cx);
    let mut slots = context.due();
    merge(&mut slots, feed.take(), params.rotation);

    let mut read = read_slots(cx, &mut context, &slots, &params).await;
    if !params.limits.max_wait.is_zero() && !delayed_fetch::is_enough(&read.1, params.limits) {
        let until = match params.throttle.shortest() {
            Some(delay) => deadline.min(Instant::now() + delay),
            None => deadline,
        };
        // After a wake-up or a timeout alike, respond with whatever is available.
        let _ = tokio::time::timeout_at(until, feed.woken()).await;
        params.throttle = ReplicationThrottle::now(cx);
        merge(&mut slots, feed.take(), params.rotation);
        read = read_slots(cx, &mut context, &slots, &params).await;
    }

    let (targets, found) = read;
    let outcomes: Vec<Outcome> = found.iter().map(outcome).collect();
    let verdict = context.finish(&cx.broker.fetch.sessions, cx.broker.clock.monotonic_ms(), &targets, &outcomes);
    for (target, found) in targets.partitions.iter().zip(&found) {
        if found.starved || verdict.error.is_some() {
            feed.put_back(target.slot);
        }
    }

    record_replicated_bytes(cx, &targets, &found, &params);
    respond(cx, verdict, targets, found)
}

/// Records replicated bytes. Only bytes sent to out-of-sync replicas count against the throttles.
fn record_replicated_bytes(cx: &Cx, targets: &Targets, found: &[ReadResult], params: &FetchParams) {
    let rate = cx.broker.config.current().replication.leader_rate;
    let image = cx.broker.image();
    let mut all = 0;
    let mut behind = 0;
    let mut throttled = 0;

    for (target, found) in targets.partitions.iter().zip(found).filter(|(_, found)| found.bytes > 0) {
        all += found.bytes;
        let topic = match &targets.topics[target.topic as usize].key {
            TopicKey::Name(name) => image.topic(name),
            TopicKey::Id(id) => image.topic_by_id(id),
        };
        let Some(topic) = topic else { continue };

        if params.is_out_of_sync(topic, target) {
            behind += found.bytes;
        }
        if rate.is_some() && params.is_throttled(&image, topic, target) {
            throttled += found.bytes;
        }
    }

    let now_ms = cx.broker.clock.monotonic_ms();
    cx.broker.replication.metrics.replicated_out(all);
    cx.broker.replication.throttles.catch_up.sent(behind, now_ms);
    if let Some(rate) = rate {
        cx.broker.replication.throttles.leader.record(throttled, rate, now_ms);
    }
}

async fn read_slots(
    cx: &Cx,
    context: &mut FetchContext,
    slots: &[u32],
    params: &FetchParams,
) -> (Targets, Vec<ReadResult>) {
    let targets = context.targets_of(slots);
    let items = items(cx, context, &targets, params);
    let limits = Limits { throttled_bytes: params.throttle.slice.unwrap_or(usize::MAX), ..params.limits };
    let found = delayed_fetch::read_once(&items, limits, &cx.broker.fetch.response_memory).await;
    (targets, found)
}

/// Adds slots without duplicates. Rotates their order on each request, so that every partition gets a share of
/// size-limited responses.
fn merge(slots: &mut Vec<u32>, changed: Vec<u32>, rotation: i32) {
    slots.extend(changed);
    slots.sort_unstable();
    slots.dedup();
    if !slots.is_empty() {
        let shift = rotation.unsigned_abs() as usize % slots.len();
        slots.rotate_left(shift);
    }
}

fn outcome(found: &ReadResult) -> Outcome {
    Outcome {
        high_watermark: found.high_watermark,
        log_start: found.log_start_offset,
        data: found.bytes > 0,
        error: found.error != ErrorCode::None,
        urgent: found.diverging.is_some() || found.preferred_replica.is_some(),
    }
}

/// Resolves each target to a partition or an error.
fn items(cx: &Cx, context: &mut FetchContext, targets: &Targets, params: &FetchParams) -> Vec<PartitionRead> {
    let image = cx.broker.image();
    let topics: Vec<_> = targets.topics.iter().map(|topic| resolve(cx, &image, context, topic, params)).collect();
    let feed = context.feed();
    // Without a configured rate, no partition is throttled.
    let has_rate = params.throttle.slice.is_some();

    targets
        .partitions
        .iter()
        .map(|target| match &topics[target.topic as usize] {
            Err(error) => PartitionRead::unreadable(*error, target.request),
            Ok(topic) => item(cx, topic, target, params)
                .paused(params.is_paused(&image, topic, target))
                .throttled(has_rate && params.is_throttled(&image, topic, target))
                .may_defer(params.may_defer)
                .with_feed(feed.clone().map(|feed| (feed, target.slot))),
        })
        .collect()
}

fn resolve<'a>(
    cx: &Cx,
    image: &'a Image,
    context: &mut FetchContext,
    topic: &TargetTopic,
    params: &FetchParams,
) -> Result<Granted<&'a TopicImage>, ErrorCode> {
    let (name, id): (&str, _) = match (&topic.key, &topic.known_name) {
        (TopicKey::Name(name), _) => (name, None),
        (TopicKey::Id(id), Some(name)) => (name, Some(*id)),
        (TopicKey::Id(id), None) => {
            let known = image.topic_by_id(id).ok_or(ErrorCode::UnknownTopicId)?;
            context.cache_topic_name(&topic.key, &known.name);
            (&known.name, Some(*id))
        }
    };

    let granted = match params.replica {
        consumer if consumer < 0 && consumer != REPAIR_REPLICA_ID => cx.authorize_topic(Operation::Read, name)?,
        _ => cx.authorize_cluster(Operation::ClusterAction).ok_or(ErrorCode::TopicAuthorizationFailed)?.map(|_| name),
    };
    let known = image.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if id.is_some_and(|id| id != known.id) {
        return Err(ErrorCode::InconsistentTopicId);
    }
    if cx.version() < ZSTD && cx.broker.compresses_with_zstd(name) {
        return Err(ErrorCode::UnsupportedCompressionType);
    }
    Ok(granted.map(|_| &**known))
}

fn item(cx: &Cx, topic: &Granted<&TopicImage>, target: &Target, params: &FetchParams) -> PartitionRead {
    let Some(partition) = topic.partition(target.partition) else {
        return PartitionRead::unreadable(ErrorCode::UnknownTopicOrPartition, target.request);
    };

    if params.replica >= 0 && (params.replica == cx.broker.node_id || !partition.replicas.contains(&params.replica)) {
        // The requester is not a follower of this partition. If it sent an epoch, its metadata may be newer, so it
        // retries.
        let error = match target.request.leader_epoch {
            -1 => ErrorCode::NotLeaderOrFollower,
            older if older < partition.leader_epoch => ErrorCode::FencedLeaderEpoch,
            _ => ErrorCode::UnknownLeaderEpoch,
        };
        return PartitionRead::failed(error, target.request);
    }

    match cx.partition_by_id(topic, target.partition) {
        Ok(partition) => {
            let preferred_replica = params
                .rack
                .as_ref()
                .and_then(|rack| preferred_read_replica(cx, &partition, target.request.offset, rack));
            PartitionRead::new(partition, target.request).preferred_replica(preferred_replica)
        }
        Err(error) => PartitionRead::failed(error, target.request),
    }
}

/// The most advanced in-sync replica in the consumer's rack that has the offset (`RackAwareReplicaSelector`).
fn preferred_read_replica(cx: &Cx, partition: &Partition, offset: i64, rack: &str) -> Option<i32> {
    let image = cx.broker.image();
    let candidates = partition.read_replicas(offset).into_iter().filter(|replica| {
        broker_endpoints::live_one(cx, &image, replica.id).is_some_and(|node| node.rack.as_deref() == Some(rack))
    });
    candidates.max_by_key(|replica| (replica.end, replica.caught_up_ms, replica.id)).map(|replica| replica.id)
}

fn respond(cx: &Cx, verdict: SessionResponse, targets: Targets, found: Vec<ReadResult>) -> StreamedFetchResponse {
    let mut response = FetchResponse {
        error: verdict.error.map_or(ErrorCode::None, error_codes::fetch_session).code(),
        session_id: verdict.session_id,
        ..FetchResponse::default()
    };
    if verdict.error.is_some() {
        return response.into();
    }

    let mut deferred = Vec::new();
    let mut hints = LeaderHints { cx, image: None, nodes: Vec::new() };
    let mut last_topic = None;
    for (index, (target, mut found)) in targets.partitions.iter().zip(found).enumerate() {
        if verdict.included.as_ref().is_some_and(|answer| !answer[index]) {
            continue;
        }

        let topic = &targets.topics[target.topic as usize];
        let leader = hints.leader(topic, target.partition, found.error);
        deferred.push(std::mem::take(&mut found.deferred));
        let partition = partition(cx.version(), target.partition, found, leader);
        if last_topic != Some(target.topic) {
            response.topics.push(empty_topic(topic));
            last_topic = Some(target.topic);
        }
        if let Some(topic) = response.topics.last_mut() {
            topic.partitions.push(partition);
        }
    }

    response.node_endpoints = hints.nodes;
    StreamedFetchResponse { response, deferred }
}

fn empty_topic(topic: &TargetTopic) -> FetchTopic {
    match &topic.key {
        TopicKey::Name(name) => FetchTopic { name: name.to_string(), ..FetchTopic::default() },
        TopicKey::Id(id) => FetchTopic { id: id.0, ..FetchTopic::default() },
    }
}

fn partition(version: i16, index: i32, found: ReadResult, current_leader: Option<Leader>) -> FetchPartition {
    let error = match found.error {
        ErrorCode::KafkaStorageError if version <= NO_STORAGE_ERROR => ErrorCode::NotLeaderOrFollower,
        error => error,
    };
    let aborted = if found.has_aborted_list { Some(found.aborted.iter().map(aborted_txn).collect()) } else { None };

    FetchPartition {
        index,
        error: error.code(),
        high_watermark: found.high_watermark,
        last_stable_offset: found.last_stable_offset,
        log_start_offset: found.log_start_offset,
        diverging: found.diverging.map(|(epoch, end_offset)| EpochEnd { epoch, end_offset }),
        current_leader,
        aborted,
        preferred_read_replica: found.preferred_replica.unwrap_or(-1),
        records: found.batches,
    }
}

fn aborted_txn(txn: &CompletedTxn) -> AbortedTransaction {
    AbortedTransaction { producer_id: txn.producer_id, first_offset: txn.first_offset }
}

/// Collects the current leaders for clients that fetched from the wrong broker (KIP-951).
struct LeaderHints<'a> {
    cx: &'a Cx,
    image: Option<Arc<Image>>,
    nodes: Vec<NodeEndpoint>,
}

impl LeaderHints<'_> {
    fn leader(&mut self, topic: &TargetTopic, index: i32, error: ErrorCode) -> Option<Leader> {
        let wrong_leader = matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch);
        if !wrong_leader || self.cx.version() < LEADER_HINTS {
            return None;
        }

        let image = self.image.get_or_insert_with(|| self.cx.broker.image());
        let known = match &topic.key {
            TopicKey::Name(name) => image.topic(name),
            TopicKey::Id(id) => image.topic_by_id(id),
        };
        let partition = known.and_then(|topic| topic.partition(index))?;
        let leader = Leader { id: partition.leader, epoch: partition.leader_epoch };

        if !self.nodes.iter().any(|node| node.node_id == leader.id)
            && let Some(node) = broker_endpoints::live_one(self.cx, image, leader.id)
        {
            let host = node.host;
            let port = node.port;
            let rack = node.rack;
            self.nodes.push(NodeEndpoint { node_id: node.id, host, port, rack });
        }

        Some(leader)
    }
}

/// Up to version 12, also sets the error on every partition.
pub fn refuse(request: &FetchRequest, version: i16, error: ErrorCode) -> FetchResponse {
    let mut response =
        FetchResponse { error: error.code(), session_id: request.session_id, ..FetchResponse::default() };
    if version < TOPIC_IDS {
        response.topics = request
            .topics
            .iter()
            .map(|topic| FetchTopic {
                name: topic.topic.to_string(),
                id: *topic.topic_id.as_bytes(),
                partitions: topic.partitions.iter().map(|p| refused_partition(p.partition, error)).collect(),
            })
            .collect();
    }

    response
}

fn refused_partition(index: i32, error: ErrorCode) -> FetchPartition {
    FetchPartition { aborted: Some(Vec::new()), ..FetchPartition::empty(index, error.code()) }
}

#[doc(hidden)]
pub use crate::compat::in_fetch::*;
