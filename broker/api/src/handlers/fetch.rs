//! Fetch (`KafkaApis.handleFetchRequest`): what the session and the client's rights make of a request, and the answer
//! in the form of its version. Reading and waiting are in [`crate::reads`].

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use millrace_core::fetch_sessions::{
    Ask, Context, Follower, Outcome, Target, TargetTopic, Targets, TopicKey, Verdict, Wanted,
};
use millrace_core::throttle;
use millrace_metadata::error::ErrorCode;
use millrace_metadata::image::{Image, TopicImage};
use millrace_replica::{Feed, Isolation, Partition};
use millrace_security::{Granted, Operation};
use millrace_wire::fetch::{EpochEnd, FetchPartition, FetchResponse, FetchTopic, Leader, NodeEndpoint};
use millrace_wire::follow::REPAIR_REPLICA_ID;
use millrace_wire::kp::messages::FetchRequest;
use tokio::time::Instant;

use crate::convert::topic_id;
use crate::delayed_fetch::{self, Found, Item, Limits, Who};
use crate::{Answer, Cx, broker_endpoints, error_codes};

/// First version that names topics by id.
const TOPIC_IDS: i16 = 13;
/// First version that can name the leader that was missed (KIP-951).
const LEADER_HINTS: i16 = 16;
/// First version whose clients know zstd.
const ZSTD: i16 = 10;
/// Last version whose clients do not know KAFKA_STORAGE_ERROR.
const NO_STORAGE_ERROR: i16 = 5;
/// First version whose consumers say where they are, and may be served by followers (KIP-392).
const RACKS: i16 = 11;
/// First version with the follower's id in a structure of its own.
const REPLICA_STATE: i16 = 15;
/// Replica id of a consumer.
const CONSUMER: i32 = -1;
/// `isolation_level` of a consumer that wants only what is committed.
const READ_COMMITTED: i8 = 1;

/// The session is settled in arrival order; reading and waiting follow.
pub fn handle(cx: Cx, request: FetchRequest) -> impl Future<Output = Answer<FetchResponse>> + Send + 'static {
    let replica = replica_id(&cx, &request);
    // Everybody can call himself a follower; only brokers push out the sessions of others, and pay nothing.
    let is_broker = replica >= 0 && cx.may_everywhere(Operation::ClusterAction);
    let opened = open(&cx, &request, replica, is_broker);
    let how = How {
        replica,
        leader: cx.broker.node_id,
        limits: limits(&cx, &request, replica),
        turn: request.session_epoch,
        hold: Hold::default(),
        rack: rack(&cx, &request, replica),
    };
    if is_broker && opened.is_ok() {
        note_committed(&cx, &request);
    }
    drop(request);
    if is_broker {
        cx.waive();
    }
    let starved = replica < 0 && cx.must_not_consume();
    async move {
        match opened {
            Ok(context) if starved => Answer::Send(respond(&cx, context.nothing(), Targets::default(), Vec::new())),
            Ok(context) => Answer::Send(fetch(&cx, context, how).await),
            Err((error, why)) => {
                let response = FetchResponse { error: error.code(), ..FetchResponse::default() };
                match why {
                    None => Answer::Send(response),
                    Some(why) => Answer::Last(response, why),
                }
            }
        }
    }
}

/// A follower sends its high watermark only if this leader lacks records below it.
fn note_committed(cx: &Cx, request: &FetchRequest) {
    for topic in &request.topics {
        for told in topic.partitions.iter().filter(|told| (0..i64::MAX).contains(&told.high_watermark)) {
            let image = cx.broker.image();
            let granted = image.topic_by_id(&topic_id(topic.topic_id)).zip(cx.cluster(Operation::ClusterAction));
            let found = granted.map(|(topic, right)| cx.partition_of(&right.map(|_| &**topic), told.partition));
            if let Some(Ok(partition)) = found {
                partition.follower_has_committed(
                    told.current_leader_epoch,
                    told.last_fetched_epoch,
                    told.high_watermark,
                );
            }
        }
    }
}

/// The session of the request; or an error, and why the connection is closed, if it is. Who fetches as a node moves the
/// high watermark.
fn open(
    cx: &Cx,
    request: &FetchRequest,
    replica: i32,
    is_broker: bool,
) -> Result<Context, (ErrorCode, Option<String>)> {
    cx.check_node(replica).map_err(|why| (ErrorCode::ClusterAuthorizationFailed, Some(why)))?;
    let opened = cx.broker.sessions.open(cx.broker.clock.steady_ms(), ask(cx, request, is_broker));
    opened.map_err(|error| (error_codes::fetch_session(error), None))
}

/// How a request wants its partitions read.
struct How {
    /// The follower that asks, negative for a consumer.
    replica: i32,
    /// This broker, whom it asks.
    leader: i32,
    limits: Limits,
    /// A number that is another one for each request of a session.
    turn: i32,
    hold: Hold,
    /// Rack of a consumer that is to be sent to a replica near to it.
    rack: Option<String>,
}

impl How {
    /// Whether the follower lacks records that others have acknowledged: only such a one is ever held back.
    fn is_behind(&self, topic: &TopicImage, target: &Target) -> bool {
        self.replica >= 0 && topic.partition(target.partition).is_some_and(|p| !p.isr.contains(&self.replica))
    }

    /// Whether the follower is to get no records of the partition now.
    fn holds(&self, image: &Image, topic: &TopicImage, target: &Target) -> bool {
        let held = self.hold.catching_up.is_some() && self.is_behind(topic, target);
        held || (self.hold.throttled.is_some() && self.is_throttled(image, topic, target))
    }

    /// Whether the follower gets the partition's records at a limited rate.
    fn is_throttled(&self, image: &Image, topic: &TopicImage, target: &Target) -> bool {
        self.is_behind(topic, target) && throttles(image, &topic.name, target.partition, self.leader)
    }
}

/// How long replicas that are not in sync get nothing.
#[derive(Clone, Copy, Default)]
struct Hold {
    /// Those that a topic lists as throttled (KIP-73).
    throttled: Option<Duration>,
    /// What one answer may bring to those, in bytes; none without a limit.
    slice: Option<usize>,
    /// All of them, so that producers are not starved.
    catching_up: Option<Duration>,
}

impl Hold {
    fn now(cx: &Cx) -> Self {
        let (throttles, now_ms) = (&cx.broker.throttles, cx.broker.clock.steady_ms());
        let wait = |ms: u64| (ms > 0).then(|| Duration::from_millis(ms));
        let rate = cx.broker.config.current().replication.leader_rate;
        Self {
            throttled: rate.and_then(|rate| wait(throttles.leader.wait_ms(rate, now_ms))),
            slice: rate.map(|rate| throttles.leader.slice(rate, now_ms)),
            catching_up: wait(throttles.catch_up.wait_ms(now_ms)),
        }
    }

    /// Until it is worth to look again.
    fn shortest(self) -> Option<Duration> {
        self.throttled.into_iter().chain(self.catching_up).min()
    }
}

/// Whether what followers get of the partition is throttled: the list names the leader's own replica.
fn throttles(image: &Image, topic: &str, partition: i32, leader: i32) -> bool {
    throttle::lists(image, topic, throttle::LEADER_REPLICAS, partition, leader)
}

fn replica_id(cx: &Cx, request: &FetchRequest) -> i32 {
    match cx.version() {
        old if old < REPLICA_STATE => request.replica_id.0,
        _ => request.replica_state.replica_id.0,
    }
}

/// Only if the broker sends consumers elsewhere, and this one is not where they are.
fn rack(cx: &Cx, request: &FetchRequest, replica: i32) -> Option<String> {
    let config = cx.broker.config.current();
    let asks = replica == CONSUMER && cx.version() >= RACKS && config.replication.rack_aware;
    let elsewhere = asks && !request.rack_id.is_empty() && config.rack.as_deref() != Some(&*request.rack_id);
    elsewhere.then(|| request.rack_id.to_string())
}

fn limits(cx: &Cx, request: &FetchRequest, replica: i32) -> Limits {
    let who = match replica {
        id @ 0.. => {
            let broker_epoch = request.replica_state.replica_epoch;
            Who::Replica { id, broker_epoch, now_ms: cx.broker.clock.steady_ms() }
        }
        CONSUMER | REPAIR_REPLICA_ID if cx.version() >= RACKS => Who::ConsumerAnywhere,
        _ => Who::Consumer,
    };
    let max_bytes = request.max_bytes.max(0).min(cx.broker.config.current().fetch_max_bytes) as usize;
    let max_bytes = if replica < 0 { cx.consumable(max_bytes) } else { max_bytes };
    let max_bytes = cx.broker.answers.allowance(max_bytes);
    Limits {
        max_bytes,
        throttled_bytes: usize::MAX,
        min_bytes: (request.min_bytes.max(0) as usize).min(max_bytes),
        max_wait: Duration::from_millis(request.max_wait_ms.max(0) as u64),
        who,
        isolation: match (replica, request.isolation_level) {
            (0.., _) => Isolation::LogEnd,
            (_, READ_COMMITTED) => Isolation::ReadCommitted,
            (_, _) => Isolation::ReadUncommitted,
        },
    }
}

fn ask(cx: &Cx, request: &FetchRequest, is_broker: bool) -> Ask {
    let by_topic_id = cx.version() >= TOPIC_IDS;
    let key = |name: &str, id| match by_topic_id {
        true => TopicKey::Id(topic_id(id)),
        false => TopicKey::Name(name.into()),
    };
    let mut wanted = Vec::with_capacity(request.topics.iter().map(|topic| topic.partitions.len()).sum());
    for topic in &request.topics {
        let key = key(&topic.topic, topic.topic_id);
        for partition in &topic.partitions {
            let want = Wanted {
                offset: partition.fetch_offset,
                max_bytes: partition.partition_max_bytes,
                leader_epoch: partition.current_leader_epoch,
                last_fetched_epoch: partition.last_fetched_epoch,
                log_start: partition.log_start_offset,
            };
            wanted.push((key.clone(), partition.partition, want));
        }
    }
    let mut forgotten = Vec::new();
    for topic in &request.forgotten_topics_data {
        let key = key(&topic.topic, topic.topic_id);
        forgotten.extend(topic.partitions.iter().map(|partition| (key.clone(), *partition)));
    }
    let eager = cx.broker.config.current().replication.rack_aware;
    let fetcher = || cx.header.client_id.clone().unwrap_or_default();
    let follower = is_broker.then(|| Follower { fetcher: fetcher(), eager, connection: cx.conn.id });
    Ask { id: request.session_id, epoch: request.session_epoch, by_topic_id, follower, wanted, forgotten }
}

async fn fetch(cx: &Cx, mut context: Context, how: How) -> FetchResponse {
    if let Some(feed) = context.feed() {
        return feed_follower(cx, context, &feed, how).await;
    }
    let targets = context.targets();
    let turn = cx.broker.authorizer.turn();
    let mut wanted = items(cx, &mut context, &targets, &how);
    let mut found = delayed_fetch::read(&wanted, how.limits, &cx.broker.answers).await;
    if cx.broker.authorizer.turn() != turn {
        // A right that was taken away while the client waited is none.
        wanted = items(cx, &mut context, &targets, &how);
        found = delayed_fetch::read_once(&wanted, how.limits, &cx.broker.answers).await;
    }
    if found.iter().any(|found| found.denied) {
        found = make_sure(cx, &wanted, &how, found).await;
    }
    cx.consumed(found.iter().map(|found| found.bytes).sum());
    delayed_fetch::count(&wanted, &found);
    let outcomes: Vec<Outcome> = found.iter().map(outcome).collect();
    let verdict = context.finish(&cx.broker.sessions, cx.broker.clock.steady_ms(), &targets, &outcomes);
    respond(cx, verdict, targets, found)
}

/// A position that is not in the log is what a consumer has that heard of it from a newer leader than this one: it would
/// begin anew where `auto.offset.reset` says, and commit that. So it is told only by a broker that still leads.
async fn make_sure(cx: &Cx, items: &[Item], how: &How, mut found: Vec<Found>) -> Vec<Found> {
    if cx.broker.is_current().await {
        return delayed_fetch::read_once(items, how.limits, &cx.broker.answers).await;
    }
    found.iter_mut().filter(|found| found.denied).for_each(Found::ask_leader);
    found
}

/// Answers a follower within its session. Looked at are the partitions that the request names, and those that have news
/// of themselves: with thousands of them, the idle ones cost next to nothing.
async fn feed_follower(cx: &Cx, mut context: Context, feed: &Arc<Feed>, mut how: How) -> FetchResponse {
    let deadline = Instant::now() + how.limits.max_wait;
    how.hold = Hold::now(cx);
    let mut slots = context.due();
    merge(&mut slots, feed.take(), how.turn);
    let mut read = read_slots(cx, &mut context, &slots, &how).await;
    if !how.limits.max_wait.is_zero() && !delayed_fetch::is_enough(&read.1, how.limits) {
        let until = how.hold.shortest().map_or(deadline, |hold| deadline.min(Instant::now() + hold));
        // Woken or not, what is there by now is the answer.
        let _ = tokio::time::timeout_at(until, feed.woken()).await;
        how.hold = Hold::now(cx);
        merge(&mut slots, feed.take(), how.turn);
        read = read_slots(cx, &mut context, &slots, &how).await;
    }
    let (targets, found) = read;
    let outcomes: Vec<Outcome> = found.iter().map(outcome).collect();
    let verdict = context.finish(&cx.broker.sessions, cx.broker.clock.steady_ms(), &targets, &outcomes);
    for (target, found) in targets.partitions.iter().zip(&found) {
        if found.starved || verdict.error.is_some() {
            feed.put_back(target.slot);
        }
    }
    count_bytes(cx, &targets, &found, &how);
    respond(cx, verdict, targets, found)
}

/// Counts what the follower gets, and apart from it what is held back once it is too much: replicas in sync pay nothing.
fn count_bytes(cx: &Cx, targets: &Targets, found: &[Found], how: &How) {
    let rate = cx.broker.config.current().replication.leader_rate;
    let image = cx.broker.image();
    let (mut all, mut behind, mut throttled) = (0, 0, 0);
    for (target, found) in targets.partitions.iter().zip(found).filter(|(_, found)| found.bytes > 0) {
        all += found.bytes;
        let topic = match &targets.topics[target.topic as usize].key {
            TopicKey::Name(name) => image.topic(name),
            TopicKey::Id(id) => image.topic_by_id(id),
        };
        let Some(topic) = topic else { continue };
        if how.is_behind(topic, target) {
            behind += found.bytes;
        }
        if rate.is_some() && how.is_throttled(&image, topic, target) {
            throttled += found.bytes;
        }
    }
    let now_ms = cx.broker.clock.steady_ms();
    cx.broker.meters.replicated_out(all);
    cx.broker.throttles.catch_up.sent(behind, now_ms);
    if let Some(rate) = rate {
        cx.broker.throttles.leader.record(throttled, rate, now_ms);
    }
}

async fn read_slots(cx: &Cx, context: &mut Context, slots: &[u32], how: &How) -> (Targets, Vec<Found>) {
    let targets = context.targets_of(slots);
    let items = items(cx, context, &targets, how);
    let limits = Limits { throttled_bytes: how.hold.slice.unwrap_or(usize::MAX), ..how.limits };
    let found = delayed_fetch::read_once(&items, limits, &cx.broker.answers).await;
    (targets, found)
}

/// Adds slots, each of which is to be listed once. The order turns from request to request, so that every partition
/// gets its share of bounded answers.
fn merge(slots: &mut Vec<u32>, news: Vec<u32>, turn: i32) {
    slots.extend(news);
    slots.sort_unstable();
    slots.dedup();
    if !slots.is_empty() {
        let by = turn.unsigned_abs() as usize % slots.len();
        slots.rotate_left(by);
    }
}

fn outcome(found: &Found) -> Outcome {
    Outcome {
        high_watermark: found.high_watermark,
        log_start: found.log_start_offset,
        data: !found.batches.is_empty(),
        error: found.error != ErrorCode::None,
        urgent: found.diverging.is_some() || found.elsewhere.is_some(),
    }
}

/// Finds the partition of every target, or why it cannot be read.
fn items(cx: &Cx, context: &mut Context, targets: &Targets, how: &How) -> Vec<Item> {
    let image = cx.broker.image();
    let topics: Vec<_> = targets.topics.iter().map(|topic| resolve(cx, &image, context, topic, how)).collect();
    let feed = context.feed();
    // Nobody is throttled where there is no limit.
    let throttled = |target: &Target| {
        let topic = topics[target.topic as usize].as_ref();
        how.hold.slice.is_some() && topic.is_ok_and(|topic| how.is_throttled(&image, topic, target))
    };
    targets
        .partitions
        .iter()
        .map(|target| match &topics[target.topic as usize] {
            Err(error) => Item::unreadable(*error, target.wanted),
            Ok(topic) => item(cx, topic, target, how)
                .held(how.holds(&image, topic, target))
                .throttled(throttled(target))
                .feeding(feed.clone().map(|feed| (feed, target.slot))),
        })
        .collect()
}

fn resolve<'a>(
    cx: &Cx,
    image: &'a Image,
    context: &mut Context,
    topic: &TargetTopic,
    how: &How,
) -> Result<Granted<&'a TopicImage>, ErrorCode> {
    let (name, id): (&str, _) = match (&topic.key, &topic.known_name) {
        (TopicKey::Name(name), _) => (name, None),
        (TopicKey::Id(id), Some(name)) => (name, Some(*id)),
        (TopicKey::Id(id), None) => {
            let known = image.topic_by_id(id).ok_or(ErrorCode::UnknownTopicId)?;
            context.learn_name(&topic.key, &known.name);
            (&known.name, Some(*id))
        }
    };
    let granted = match how.replica {
        consumer if consumer < 0 && consumer != REPAIR_REPLICA_ID => cx.topic(Operation::Read, name)?,
        _ => cx.cluster(Operation::ClusterAction).ok_or(ErrorCode::TopicAuthorizationFailed)?.map(|_| name),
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

fn item(cx: &Cx, topic: &Granted<&TopicImage>, target: &Target, how: &How) -> Item {
    let Some(partition) = topic.partition(target.partition) else {
        return Item::unreadable(ErrorCode::UnknownTopicOrPartition, target.wanted);
    };
    if how.replica >= 0 && (how.replica == cx.broker.node_id || !partition.replicas.contains(&how.replica)) {
        // A replica that is not ours to feed; one that names an epoch may be ahead of us, and is told to try again.
        let error = match target.wanted.leader_epoch {
            -1 => ErrorCode::NotLeaderOrFollower,
            older if older < partition.leader_epoch => ErrorCode::FencedLeaderEpoch,
            _ => ErrorCode::UnknownLeaderEpoch,
        };
        return Item::failed(error, target.wanted);
    }
    match cx.partition_of(topic, target.partition) {
        Ok(partition) => {
            let elsewhere = how.rack.as_ref().and_then(|rack| nearest(cx, &partition, target.wanted.offset, rack));
            Item::new(partition, target.wanted).elsewhere(elsewhere)
        }
        Err(error) => Item::failed(error, target.wanted),
    }
}

/// The replica in the consumer's rack that has come farthest, among those in sync that have the offset
/// (`RackAwareReplicaSelector`).
fn nearest(cx: &Cx, partition: &Partition, offset: i64, rack: &str) -> Option<i32> {
    let image = cx.broker.image();
    let near = |id| broker_endpoints::live_one(cx, &image, id).is_some_and(|node| node.rack.as_deref() == Some(rack));
    let holders = partition.holders(offset).into_iter().filter(|holder| near(holder.id));
    holders.max_by_key(|holder| (holder.end, holder.caught_up_ms, holder.id)).map(|holder| holder.id)
}

fn respond(cx: &Cx, verdict: Verdict, targets: Targets, found: Vec<Found>) -> FetchResponse {
    let mut response = FetchResponse {
        error: verdict.error.map_or(ErrorCode::None, error_codes::fetch_session).code(),
        session_id: verdict.session_id,
        ..FetchResponse::default()
    };
    if verdict.error.is_some() {
        return response;
    }
    let mut hints = Hints { cx, image: None, nodes: Vec::new() };
    let mut last_topic = None;
    for (at, (target, found)) in targets.partitions.iter().zip(found).enumerate() {
        if verdict.answer.as_ref().is_some_and(|answer| !answer[at]) {
            continue;
        }
        let topic = &targets.topics[target.topic as usize];
        let leader = hints.leader(topic, target.partition, found.error);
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
    response
}

fn empty_topic(topic: &TargetTopic) -> FetchTopic {
    match &topic.key {
        TopicKey::Name(name) => FetchTopic { name: name.to_string(), ..FetchTopic::default() },
        TopicKey::Id(id) => FetchTopic { id: id.0, ..FetchTopic::default() },
    }
}

fn partition(version: i16, index: i32, found: Found, current_leader: Option<Leader>) -> FetchPartition {
    let error = match found.error {
        ErrorCode::KafkaStorageError if version <= NO_STORAGE_ERROR => ErrorCode::NotLeaderOrFollower,
        error => error,
    };
    FetchPartition {
        index,
        error: error.code(),
        high_watermark: found.high_watermark,
        last_stable_offset: found.last_stable_offset,
        log_start_offset: found.log_start_offset,
        diverging: found.diverging.map(|(epoch, end_offset)| EpochEnd { epoch, end_offset }),
        current_leader,
        aborted: found.lists_aborted.then(Vec::new),
        preferred_read_replica: found.elsewhere.unwrap_or(-1),
        records: found.batches,
    }
}

/// Tells clients where the leader is that they missed.
struct Hints<'a> {
    cx: &'a Cx,
    image: Option<Arc<Image>>,
    nodes: Vec<NodeEndpoint>,
}

impl Hints<'_> {
    fn leader(&mut self, topic: &TargetTopic, index: i32, error: ErrorCode) -> Option<Leader> {
        let missed = matches!(error, ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch);
        if !missed || self.cx.version() < LEADER_HINTS {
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
            let (host, port, rack) = (node.host, node.port, node.rack);
            self.nodes.push(NodeEndpoint { node_id: node.id, host, port, rack });
        }
        Some(leader)
    }
}

/// Answers with the error; clients up to version 12 are told for every partition as well.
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
