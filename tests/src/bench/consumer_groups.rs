//! Benchmarks of consumer groups (KIP-848), with the default heartbeat and assignment intervals.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, GroupId, TopicName};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{ClientConfig, Message};

use super::scenarios::{Bench, Row, TOPIC};
use super::{Meter, Variant};
use crate::cluster::Cluster;
use crate::harness::proc;
use crate::raw::{Conn, sample_batch};

/// Row names for the command line.
pub const ROWS: [Row; 2] = [("group-rebalance", Bench::group_rebalance), ("group-assignment", Bench::group_assignment)];

const TIMEOUT: Duration = Duration::from_secs(300);
const CONSUMERS: usize = 100;
const PARTITIONS: i32 = 300;
/// Each partition gets one record per interval, so no pause can be shorter.
const PRODUCE_INTERVAL: Duration = Duration::from_millis(100);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The default of `group.consumer.heartbeat.interval.ms`.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// A little more than the default of `group.consumer.assignment.interval.ms`.
const ASSIGNMENT_INTERVAL: Duration = Duration::from_millis(1_100);
const COORDINATOR_ERRORS: [i16; 3] = [14, 15, 16];

impl Bench {
    /// One librdkafka consumer joins a busy group and leaves it again.
    fn group_rebalance(&mut self, variant: Variant) -> Result<()> {
        let mut cluster = self.single_node(variant, &[])?;
        cluster.create_topic(TOPIC, PARTITIONS, 1, variant.topic_configs())?;
        let consumers = (0..CONSUMERS).map(|_| consumer(&cluster)).collect::<Result<_>>()?;
        let mut group = BusyGroup { producer: cluster.connect_long_timeout(1)?, consumers, delivered: BTreeMap::new() };
        group.observe()?;
        self.add("100 consumers, no change: longest pause, ms", variant, group.observe()?.longest_pause_ms);
        for _ in 0..3 {
            group.consumers.push(consumer(&cluster)?);
            let joined = group.observe()?;
            let leaving = group.consumers.pop();
            // Closing blocks until the coordinator has responded.
            let closing = std::thread::spawn(move || drop(leaving));
            let left = group.observe()?;
            closing.join().map_err(|_| anyhow!("closing a consumer panicked"))?;
            for (change, seen) in [("joins", joined), ("leaves", left)] {
                let row = format!("100 consumers, one {change}");
                self.add(&format!("{row}: longest pause of the others, ms"), variant, seen.longest_pause_ms);
                self.add(&format!("{row}: until settled, s"), variant, seen.settled_after.as_secs_f64());
            }
        }
        // One at a time, each would wait for its own round trips.
        std::thread::scope(|scope| group.consumers.into_iter().for_each(|one| drop(scope.spawn(move || drop(one)))));
        Ok(())
    }

    /// The broker's CPU time for the heartbeat that computes an assignment, including the write of its records.
    fn group_assignment(&mut self, variant: Variant) -> Result<()> {
        const MEMBERS: usize = 1_000;
        // CPU time has a resolution of 10 ms, so each row is a mean over several groups.
        const GROUPS: usize = 10;
        let sessions = ["group.consumer.max.session.timeout.ms", "group.consumer.session.timeout.ms"];
        let mut cluster = self.single_node(variant, &sessions.map(|key| (key, "3600000")))?;
        let mut conn = cluster.connect_long_timeout(1)?;
        proc::wait_for("a coordinator", TIMEOUT, || Ok(conn.coordinator("any").ok()))?;
        let topics = Vec::from_iter((0..10).map(|number| format!("{TOPIC}-{number}")));
        // The members join before the topics exist, so that the first assignment places every partition.
        let mut epochs = [0; GROUPS];
        for (group, epoch) in epochs.iter_mut().enumerate() {
            for member in 0..MEMBERS - 1 {
                *epoch = join(&mut conn, (group, member), &topics)?;
            }
        }
        topics.iter().try_for_each(|topic| cluster.create_topic(topic, 1_000, 1, &[]))?;
        for (member, which) in [(MEMBERS - 1, "first assignment"), (MEMBERS, "assignment after one more joins")] {
            std::thread::sleep(ASSIGNMENT_INTERVAL);
            let meter = Meter::of(cluster.pids())?;
            for (group, epoch) in epochs.iter_mut().enumerate() {
                let previous = std::mem::replace(epoch, join(&mut conn, (group, member), &topics)?);
                ensure!(*epoch > previous, "the heartbeat computed no assignment");
            }
            let (used, row) = (meter.stop()?, format!("1,000 members, 10,000 partitions: {which}"));
            self.flag_noise(&row, variant, &used);
            self.add(&format!("{row}, broker CPU ms"), variant, used.cpu * 1e3 / GROUPS as f64);
            self.add(&format!("{row}, response ms"), variant, used.wall * 1e3 / GROUPS as f64);
        }
        Ok(())
    }
}

/// Adds a member that sends no further heartbeat. Returns its epoch, which is that of the latest assignment.
fn join(conn: &mut Conn, (group, member): (usize, usize), topics: &[String]) -> Result<i32> {
    let request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(format!("group-{group}").into()))
        .with_member_id(format!("member-{member}").into())
        .with_rebalance_timeout_ms(300_000)
        .with_subscribed_topic_names(Some(topics.iter().map(|name| TopicName(name.clone().into())).collect()))
        .with_topic_partitions(Some(Vec::new()));
    let response = proc::wait_for("the coordinator to load", TIMEOUT, || {
        Ok(Some(conn.request(1, &request)?).filter(|response| !COORDINATOR_ERRORS.contains(&response.error_code)))
    })?;
    ensure!(response.error_code == 0, "ConsumerGroupHeartbeat: {response:?}");
    Ok(response.member_epoch)
}

fn consumer(cluster: &Cluster) -> Result<BaseConsumer> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap()).set("group.id", "bench").set("group.protocol", "consumer");
    let consumer: BaseConsumer = config.create()?;
    consumer.subscribe(&[TOPIC])?;
    Ok(consumer)
}

/// A group whose partitions all receive records.
struct BusyGroup {
    producer: Conn,
    consumers: Vec<BaseConsumer>,
    /// By partition: which consumer got its latest record, and when.
    delivered: BTreeMap<i32, (usize, Instant)>,
}

struct Observed {
    /// The longest time between two records of a partition that stayed with its consumer.
    longest_pause_ms: f64,
    /// Until the assignment was balanced and complete.
    settled_after: Duration,
}

impl BusyGroup {
    /// Produces and consumes until the group has settled, and then until every member has sent another heartbeat and
    /// every partition has delivered a record.
    fn observe(&mut self) -> Result<Observed> {
        let (begin, batch) = (Instant::now(), sample_batch(100, 100));
        let batches = Vec::from_iter((0..PARTITIONS).map(|partition| (partition, &batch[..])));
        let (mut next_produce, mut longest, mut settled) = (begin, Duration::ZERO, None::<Instant>);
        loop {
            ensure!(begin.elapsed() < TIMEOUT, "the group did not settle");
            if Instant::now() >= next_produce {
                next_produce = Instant::now() + PRODUCE_INTERVAL;
                ensure!(self.producer.produce_all(TOPIC, &batches, 1)?.iter().all(|(_, result)| result.error == 0));
                settled = self.is_balanced()?.then(|| settled.unwrap_or_else(Instant::now));
            }
            longest = longest.max(self.poll()?);
            let resumed_since = |at| self.delivered.values().filter(|(_, last)| *last > at).count() == batches.len();
            if let Some(at) = settled.filter(|at| at.elapsed() > HEARTBEAT_INTERVAL && resumed_since(*at)) {
                return Ok(Observed { longest_pause_ms: longest.as_secs_f64() * 1e3, settled_after: at - begin });
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Drains every consumer, and returns the longest pause that ended.
    fn poll(&mut self) -> Result<Duration> {
        let mut longest = Duration::ZERO;
        for (number, consumer) in self.consumers.iter().enumerate() {
            while let Some(message) = consumer.poll(Duration::ZERO) {
                let previous = self.delivered.insert(message?.partition(), (number, Instant::now()));
                longest = previous.filter(|(by, _)| *by == number).map_or(longest, |(_, at)| longest.max(at.elapsed()));
            }
        }
        Ok(longest)
    }

    fn is_balanced(&self) -> Result<bool> {
        let (mut owned, fair) = (BTreeSet::new(), PARTITIONS as usize / self.consumers.len());
        for consumer in &self.consumers {
            let assignment = consumer.assignment()?;
            if !(fair..=fair + 1).contains(&assignment.count()) {
                return Ok(false);
            }
            for element in assignment.elements() {
                ensure!(owned.insert(element.partition()), "two consumers own partition {}", element.partition());
            }
        }
        Ok(owned.len() == PARTITIONS as usize)
    }
}
