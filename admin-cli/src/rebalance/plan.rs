//! Plans a rebalance: the moves, their size and their duration.

use std::collections::{BTreeMap, BTreeSet};

use clap::{Args, ValueEnum};
use millrace_admin::operation_requests::{DEFAULT_THROTTLE_MB, throttle_rate};
use millrace_admin::{brokers, maintenance};
use millrace_balance::{Cluster, Goal, Partition, Target, balance};
use millrace_client::{Client, TopicPartition, name_of};
use serde::Serialize;

use crate::admin::operations::drained;
use crate::admin::placement::{Placement, Racks, placed, resize, targets};
use crate::admin::reassign::moving;
use crate::command::{Cx, Example, Stage, Subcommand, example};
use crate::error::Error;
use crate::output::{Cell, Columns, Page, Render, Row};
use crate::text::{byte_size, duration};

/// Example set-up: a topic placed entirely on one broker.
pub const UNEVEN: &[&str] = &[
    "millrace topic create orders --partitions 2",
    "for at in 0 1; do millrace reassign start orders $at --replicas 1; done",
];

/// A value of `--by`.
#[derive(Debug, Clone, Copy, ValueEnum)]
enum By {
    /// Spread the replicas of each partition across racks.
    Racks,
    /// Balance bytes per broker.
    Disk,
    /// Balance replicas per broker.
    Replicas,
    /// Balance leaders per broker.
    Leaders,
}

impl By {
    fn goal(&self) -> Goal {
        match self {
            By::Racks => Goal::Racks,
            By::Disk => Goal::Disk,
            By::Replicas => Goal::Replicas,
            By::Leaders => Goal::Leaders,
        }
    }
}

/// The topics and goals to balance.
#[derive(Debug, Clone, Args)]
pub struct RebalanceOptions {
    /// Topic names [default: all topics]
    topics: Vec<String>,
    /// Balancing goals
    #[arg(long, value_enum, value_delimiter = ',', default_value = "racks,disk,replicas,leaders")]
    by: Vec<By>,
    /// Only change the topics' replication factor to this value
    #[arg(long, short, requires = "topics", conflicts_with = "by", value_parser = clap::value_parser!(u8).range(1..))]
    replication_factor: Option<u8>,
    #[command(flatten)]
    pub pace: ThrottleOptions,
}

/// Throttle options.
#[derive(Debug, Clone, Copy, Args)]
pub struct ThrottleOptions {
    /// Replication limit in MB/s to and from each broker; 0 is unlimited. A higher limit finishes sooner but raises
    /// client latency
    #[arg(long, value_name = "MB", default_value_t = DEFAULT_THROTTLE_MB)]
    throttle: u64,
}

impl ThrottleOptions {
    /// The bytes per second that each broker may send and receive.
    pub fn rate(self) -> Option<u64> {
        throttle_rate(self.throttle)
    }
}

/// A snapshot of the cluster.
pub struct ClusterSnapshot {
    all: Vec<Placement>,
    /// The size of one replica of each partition.
    bytes: BTreeMap<TopicPartition, u64>,
    targets: Racks,
    /// The brokers that have replicas, but are not registered.
    removed: BTreeSet<i32>,
    /// The registered brokers that have replicas, but are down.
    down: BTreeSet<i32>,
    /// The current leader of each partition whose preferred replica could lead it, but does not.
    displaced: BTreeMap<TopicPartition, i32>,
}

impl ClusterSnapshot {
    /// Drained brokers are not targets, except for the one being undrained.
    pub async fn make(client: &Client, filled: Option<i32>) -> Result<ClusterSnapshot, Error> {
        let moving = moving(client).await?;
        let metadata = client.metadata(None).await?;
        let mut bytes = BTreeMap::new();
        for broker in client.brokers().await? {
            for held in client.describe_log_dirs(&broker).await?.into_iter().flat_map(|dir| dir.replicas) {
                let size: &mut u64 = bytes.entry(held.partition).or_default();
                // A replica that is still being copied is smaller than the others.
                *size = (*size).max(u64::try_from(held.bytes).unwrap_or(0));
            }
        }

        let mut targets = targets(&metadata);
        let drained = drained(client).await?;
        targets.retain(|id, _| filled == Some(*id) || !drained.contains(id));

        let in_maintenance = maintenance::brokers(client).await?;
        let mut displaced = BTreeMap::new();
        for topic in &metadata.topics {
            for partition in &topic.partitions {
                let Some(preferred) = partition.replica_nodes.first() else { continue };
                let may_lead = targets.contains_key(&preferred.0) && !in_maintenance.contains(&preferred.0);
                if may_lead && *preferred != partition.leader_id && partition.isr_nodes.contains(preferred) {
                    displaced.insert((name_of(topic).to_owned(), partition.partition_index), partition.leader_id.0);
                }
            }
        }

        let removed = brokers::unregistered(client, &metadata).await?;
        let all = placed(&metadata, &moving);
        let mut down: BTreeSet<i32> = all.iter().flat_map(|placed| placed.replicas.iter().copied()).collect();
        down.retain(|id| !removed.contains(id) && metadata.brokers.iter().all(|broker| broker.node_id.0 != *id));

        Ok(ClusterSnapshot { all, bytes, targets, removed, down, displaced })
    }

    /// Plans the requested rebalance.
    pub async fn plan(mut self, client: &Client, options: &RebalanceOptions) -> Result<Plan, Error> {
        if !options.topics.is_empty() {
            client.topics(&options.topics).await?;
        }

        let chosen = |placed: &Placement| options.topics.is_empty() || options.topics.contains(&placed.topic);
        if let Some(factor) = options.replication_factor {
            let moved = resize(&self.all, chosen, usize::from(factor), &self.targets).map_err(|_| {
                let what = format!(
                    "replication factor {factor} needs {factor} brokers, but only {} are available",
                    self.targets.len()
                );
                Error::failed(what, "Start another broker, or lower the replication factor.")
            })?;
            return Ok(self.reported(moved, options.pace));
        }

        self.all.retain(chosen);
        let goals: Vec<Goal> = options.by.iter().map(By::goal).collect();
        Ok(self.balanced(&goals, None, options.pace))
    }

    /// Plans a balanced placement. With `only_to`, replicas move only to that broker.
    pub fn balanced(self, goals: &[Goal], only_to: Option<i32>, pace: ThrottleOptions) -> Plan {
        let target = |(id, rack): (&i32, &Option<String>)| {
            let room_bytes = if only_to.is_none_or(|only| only == *id) { u64::MAX } else { 0 };
            (*id, Target { rack: rack.clone(), room_bytes })
        };
        let partitions = self.all.iter().map(|placed| Partition {
            topic: &placed.topic,
            replicas: &placed.replicas,
            bytes: self.size(placed),
        });
        let targets = self.targets.iter().map(target).collect();
        let removed = self.removed.clone();
        let cluster = Cluster { partitions: partitions.collect(), targets, filling: Vec::new(), removed };
        let mut changed = balance(&cluster, goals);

        // A plan ends with an election in its own partitions, so it includes those that only need one.
        if goals.contains(&Goal::Leaders) {
            for (at, placed) in
                self.all.iter().enumerate().filter(|(_, placed)| self.displaced.contains_key(&key(placed)))
            {
                changed.entry(at).or_insert_with(|| placed.replicas.clone());
            }
        }

        let moved = changed.into_iter().map(|(at, replicas)| Placement { replicas, ..self.all[at].clone() }).collect();
        self.reported(moved, pace)
    }

    fn size(&self, placed: &Placement) -> u64 {
        self.bytes.get(&key(placed)).copied().unwrap_or(0)
    }

    /// Each broker's load before and after the moves.
    fn loads(&self, moved: &[Placement]) -> Vec<Broker> {
        let moved: BTreeMap<TopicPartition, &Placement> = moved.iter().map(|placed| (key(placed), placed)).collect();
        let mut brokers: BTreeMap<i32, Broker> = self.targets.keys().map(|id| (*id, Broker::new(*id))).collect();

        for placed in &self.all {
            let bytes = self.size(placed);
            let leader = self.displaced.get(&key(placed)).or(placed.replicas.first());
            count(&mut brokers, &placed.replicas, leader, |broker| &mut broker.before, bytes);
            match moved.get(&key(placed)) {
                Some(to) => count(&mut brokers, &to.replicas, to.replicas.first(), |broker| &mut broker.then, bytes),
                None => count(&mut brokers, &placed.replicas, leader, |broker| &mut broker.then, bytes),
            }
        }
        brokers.into_values().collect()
    }

    fn reported(&self, moved: Vec<Placement>, pace: ThrottleOptions) -> Plan {
        let before: BTreeMap<TopicPartition, &Placement> =
            self.all.iter().map(|placed| (key(placed), placed)).collect();
        let brokers = self.loads(&moved);

        let mut moves = Vec::new();
        let mut flows = BTreeMap::<i32, u64>::new();
        for now in moved {
            let old = before.get(&key(&now)).map_or(&[][..], |placed| &placed.replicas);
            let new: Vec<i32> = now.replicas.iter().copied().filter(|id| !old.contains(id)).collect();
            // The leader sends the data for all new replicas.
            let bytes = self.size(&now) * new.len() as u64;
            for id in new.iter() {
                *flows.entry(*id).or_default() += self.size(&now);
            }
            if let Some(id) = old.first() {
                *flows.entry(-1 - *id).or_default() += bytes;
            }
            moves.push(Move { replicas: old.to_vec(), bytes, to: now });
        }

        let longest = flows.values().max().copied().unwrap_or(0);
        Plan {
            bytes: moves.iter().map(|m| m.bytes).sum(),
            seconds: pace.rate().map(|rate| longest.div_ceil(rate)),
            moves,
            brokers,
            operations: Vec::new(),
            down: self.down.clone(),
        }
    }
}

fn key(placed: &Placement) -> TopicPartition {
    (placed.topic.clone(), placed.partition)
}

fn count(
    brokers: &mut BTreeMap<i32, Broker>,
    replicas: &[i32],
    leader: Option<&i32>,
    of: impl Fn(&mut Broker) -> &mut Load,
    bytes: u64,
) {
    for id in replicas {
        let load = of(brokers.entry(*id).or_insert_with(|| Broker::new(*id)));
        load.replicas += 1;
        load.leaders += usize::from(Some(id) == leader);
        load.bytes += bytes;
    }
}

#[derive(Debug, Default, Serialize)]
pub struct Plan {
    pub moves: Vec<Move>,
    /// Bytes to copy.
    pub bytes: u64,
    /// The minimum duration; null without a throttle.
    pub seconds: Option<u64>,
    brokers: Vec<Broker>,
    /// Operations still running when the command returned.
    pub operations: Vec<i64>,
    #[serde(skip)]
    down: BTreeSet<i32>,
}

/// A partition whose replicas or leader change.
#[derive(Debug, Serialize)]
pub struct Move {
    #[serde(flatten)]
    pub to: Placement,
    #[serde(skip)]
    replicas: Vec<i32>,

    /// Bytes to copy.
    bytes: u64,
}

impl Row for Move {
    fn columns(columns: &mut Columns<Self>) {
        columns.text("TOPIC", |moved| moved.to.topic.clone());
        columns.number("PARTITION", |moved| moved.to.partition);
        columns.text("REPLICAS", |moved| moved.replicas.clone());
        columns.text("NEW REPLICAS", |moved| moved.to.replicas.clone());
        columns.number("TO COPY", |moved| Cell::bytes(moved.bytes));
    }

    fn name(&self) -> String {
        self.to.name()
    }
}

/// A broker's load before and after.
#[derive(Debug, Serialize)]
struct Broker {
    broker: i32,
    before: Load,
    then: Load,
}

#[derive(Debug, Default, Serialize)]
struct Load {
    leaders: usize,
    replicas: usize,
    bytes: u64,
}

impl Broker {
    fn new(broker: i32) -> Broker {
        Broker { broker, before: Load::default(), then: Load::default() }
    }
}

impl Row for Broker {
    fn columns(columns: &mut Columns<Self>) {
        columns.number("BROKER", |broker| broker.broker);
        columns.number("LEADERS", |broker| broker.before.leaders);
        columns.number("AFTER", |broker| broker.then.leaders);
        columns.number("REPLICAS", |broker| broker.before.replicas);
        columns.number("AFTER", |broker| broker.then.replicas);
        columns.number("DISK", |broker| Cell::bytes(broker.before.bytes));
        columns.number("AFTER", |broker| Cell::bytes(broker.then.bytes));
    }
}

impl Render for Plan {
    fn page(&self, page: &mut Page) {
        for id in &self.down {
            page.line(format_args!(
                "broker {id} is down, and keeps its replicas; `millrace broker drain {id}` moves them"
            ));
        }

        if self.moves.is_empty() {
            let subject = if self.down.is_empty() { "the cluster is" } else { "the running brokers are" };
            page.line(format_args!("{subject} balanced; nothing needs to move"));
            return;
        }

        page.table(&self.moves);
        page.gap();
        page.table(&self.brokers);
        page.gap();

        let time =
            self.seconds.map(|seconds| format!(", at least {}", duration(seconds.cast_signed().saturating_mul(1000))));
        let count = self.moves.len();
        let size = byte_size(self.bytes);
        page.line(format_args!("{count} partition(s) change, {size} to copy{}", time.unwrap_or_default()));
        for id in &self.operations {
            page.line(format_args!("submitted as operation {id}; check it with `millrace operation describe {id}`"));
        }
    }

    fn names(&self) -> Vec<String> {
        self.moves.iter().map(Row::name).collect()
    }
}

/// Show the planned moves without applying them.
#[derive(Debug, Args)]
pub struct ShowPlan {
    #[command(flatten)]
    options: RebalanceOptions,
}

impl Subcommand for ShowPlan {
    type Output = Plan;

    const EXAMPLES: &'static [Example] = &[
        example("millrace rebalance plan").on(Stage::Cluster).given(UNEVEN),
        example("millrace rebalance plan orders --by leaders,racks").on(Stage::Cluster).given(UNEVEN),
    ];

    async fn run(self, cx: &mut Cx) -> Result<Plan, Error> {
        let client = cx.cluster().await?;
        ClusterSnapshot::make(client, None).await?.plan(client, &self.options).await
    }
}
