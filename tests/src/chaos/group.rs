//! Consumer group members that read their assignment and commit offsets.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use rdkafka::client::ClientContext;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer, ConsumerContext, Rebalance};
use rdkafka::message::Message;
use rdkafka::{Offset, TopicPartitionList};

use super::Cx;
use super::context::Finish;
use super::readers::id_of;
use super::watchdog::WatchedConsumer;
use crate::checker::{Commit, CommitKind, History, Id, Position, Read};

const PAUSE: Duration = Duration::from_millis(20);
const COMMIT_EVERY: Duration = Duration::from_millis(250);
const FIRST_COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// A member leaves after this many commits and joins again.
const COMMITS_PER_JOIN: u64 = 40;

/// Starts a new read session at each rebalance.
struct Assignments {
    cx: Arc<Cx>,
    session: AtomicU64,
}

impl ClientContext for Assignments {}

impl ConsumerContext for Assignments {
    fn post_rebalance(&self, _: &BaseConsumer<Self>, what: &Rebalance<'_>) {
        let session = self.cx.session();
        self.session.store(session, Ordering::Relaxed);
        let what = match what {
            Rebalance::Assign(list) => format!("assigned {:?}", partitions(list)),
            Rebalance::Revoke(list) => format!("revoked {:?}", partitions(list)),
            Rebalance::Error(error) => error.to_string(),
        };
        self.cx.log(format!("the group's session {session}: {what}"));
    }
}

fn partitions(list: &TopicPartitionList) -> Vec<i32> {
    list.elements().iter().map(|element| element.partition()).collect()
}

/// Runs one member. With churn, it leaves periodically to force rebalances.
pub fn member(cx: &Arc<Cx>, n: u32) -> History {
    let mut history = History::default();
    let mut finish = Finish::default();
    while !done(cx, &mut finish) {
        if let Err(e) = consume_until_leave(cx, n, &mut history, &mut finish) {
            cx.record_error(format!("group member: {e:#}"));
            std::thread::sleep(PAUSE);
        }
    }
    history
}

fn done(cx: &Cx, finish: &mut Finish) -> bool {
    let at = cx.group_at.lock().unwrap_or_else(|e| e.into_inner()).clone();
    finish.reached(cx, "the group", &at)
}

/// Commits the start offset of every partition. librdkafka 2.12 may keep fetching a partition that was revoked during
/// its offset lookup, and delivers those records when it gets the partition back. A committed offset avoids the lookup.
pub fn begin(cx: &Arc<Cx>) -> anyhow::Result<History> {
    let mut history = History::default();
    let consumer = WatchedConsumer::new(consumer(cx)?);
    for partition in 0..cx.load.partitions {
        let before = Position { partition, offset: -1, id: Id { producer: 0, number: 0 } };
        while history
            .commits
            .last()
            .is_none_or(|c: &Commit| (c.partition, c.kind) != (partition, CommitKind::Acknowledged))
        {
            anyhow::ensure!(cx.since() < FIRST_COMMIT_TIMEOUT, "the group's first commit did not succeed");
            history.commits.push(commit(cx, &consumer, before)?);
        }
    }
    Ok(history)
}

fn join(cx: &Arc<Cx>) -> anyhow::Result<WatchedConsumer<Assignments>> {
    let consumer = consumer(cx)?;
    consumer.subscribe(&[&cx.load.topic])?;
    Ok(WatchedConsumer::new(consumer))
}

fn consumer(cx: &Arc<Cx>) -> anyhow::Result<BaseConsumer<Assignments>> {
    let mut config = cx.client();
    config.set("group.id", &cx.load.group).set("enable.auto.commit", "false").set("auto.offset.reset", "earliest");
    config.set("session.timeout.ms", "6000").set("heartbeat.interval.ms", "500").set("fetch.wait.max.ms", "100");
    config.set("fetch.error.backoff.ms", "20");
    let context = Assignments { cx: cx.clone(), session: AtomicU64::new(cx.session()) };
    Ok(config.create_with_context(context)?)
}

fn consume_until_leave(cx: &Arc<Cx>, n: u32, history: &mut History, finish: &mut Finish) -> anyhow::Result<()> {
    let mut consumer = join(cx)?;
    let (mut commits, mut committed) = (0, Instant::now());
    let mut pending: Option<(u64, Position)> = None;
    // The last offset by session and partition, for failure diagnosis.
    let mut last_offsets: HashMap<(u64, i32), i64> = HashMap::new();
    while !done(cx, finish) {
        if cx.load.churn && commits > COMMITS_PER_JOIN * u64::from(n + 1) {
            break;
        }
        let polled = consumer.poll(PAUSE);
        if let Some(Err(error)) = &polled {
            cx.log(format!("group member received an error: {error}"));
        }
        if let Some(Ok(message)) = polled {
            let id = id_of(message.payload().unwrap_or_default());
            let at = Position { partition: message.partition(), offset: message.offset(), id };
            let session = consumer.context().session.load(Ordering::Relaxed);
            if let Some(before) =
                last_offsets.insert((session, at.partition), at.offset).filter(|before| before + 1 != at.offset)
            {
                cx.log(format!("session {session} read {at:?} after offset {before}"));
            }
            history.reads.push(Read { session, at, epoch: None, time: cx.now() });
            cx.group_at.lock().unwrap_or_else(|e| e.into_inner())[at.partition as usize] = at.offset;
            pending = Some((session, at));
        }
        // Do not commit a record that was read under an earlier assignment.
        let session = consumer.context().session.load(Ordering::Relaxed);
        pending = pending.filter(|(then, _)| *then == session);
        if let Some((_, at)) = pending.filter(|_| committed.elapsed() > COMMIT_EVERY) {
            history.commits.push(commit(cx, &consumer, at)?);
            cx.commits.fetch_add(1, Ordering::Relaxed);
            (pending, committed) = (None, Instant::now());
            commits += 1;
        }
        if consumer.is_deadlocked() {
            cx.log(String::from("replacing a deadlocked group member"));
            break;
        }
    }
    Ok(())
}

fn commit(cx: &Cx, consumer: &WatchedConsumer<Assignments>, at: Position) -> anyhow::Result<Commit> {
    let (partition, offset) = (at.partition, at.offset + 1);
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(&cx.load.topic, partition, Offset::Offset(offset))?;
    let begun = cx.now();
    let kind = match consumer.call(move |consumer| consumer.commit(&list, CommitMode::Sync)) {
        Some(Ok(())) => CommitKind::Acknowledged,
        Some(Err(_)) | None => CommitKind::Unknown,
    };
    Ok(Commit { partition, offset, kind, begun, ended: cx.now() })
}
