//! Counts the syncs and round trips that a write waits for. Each is made so slow that CPU time hardly matters.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::cluster::{TOPIC, routes};
use super::load::{self, Load, Route};
use super::scenarios::{Bench, Row};
use super::{Variant, latency, transactions};
use crate::cluster::{Cluster, NewTopic, Plan};
use crate::harness::{Peer, slow_syncs};

/// Row names for the command line.
pub const ROWS: [Row; 4] = [
    ("syncs-ack", Bench::ack_syncs),
    ("syncs-txn", Bench::txn_syncs),
    ("round-trip", |bench, variant| bench.round_trip(variant, Duration::from_millis(20))),
    // As between zones. Here CPU time does matter, also that of the relay that delays the frames.
    ("round-trip-2ms", |bench, variant| bench.round_trip(variant, Duration::from_millis(2))),
];

/// Added to each sync.
const SYNC: Duration = Duration::from_millis(50);

fn with_slow_syncs(plan: Plan) -> Result<Plan> {
    Ok(slow_syncs(SYNC)?.iter().fold(plan, |plan, (name, value)| plan.env(name, value)))
}

impl Bench {
    /// Kafka does not wait for syncs, so it has no figure here.
    fn ack_syncs(&mut self, variant: Variant) -> Result<()> {
        if variant.peer() == Peer::Kafka {
            return Ok(());
        }

        let length = self.options.time(Duration::from_secs(20));
        for nodes in [1, 3] {
            let mut cluster = Cluster::start(&with_slow_syncs(variant.plan(nodes)?)?)?;
            cluster.create_topic(TOPIC, load::PARTITIONS, i16::try_from(nodes)?, &[])?;
            let mut routes = routes(&cluster)?;
            routes.dedup_by_key(|route| route.endpoint.addr);

            // Far less than one record per sync and broker, about one, and several.
            for rate in [7, 47, 197] {
                let acks = latency::open_loop(&routes, TOPIC, rate, length, &self.options)?.acks;
                let syncs = acks.mean() / SYNC.as_micros() as f64;
                self.add(&format!("RF {nodes}, {rate} records/s, mean ack in sync times"), variant, syncs);
            }
        }
        Ok(())
    }

    fn txn_syncs(&mut self, variant: Variant) -> Result<()> {
        if variant.peer() == Peer::Kafka {
            return Ok(());
        }

        let mut cluster = Cluster::start(&with_slow_syncs(variant.plan(1)?)?)?;
        cluster.create_topic(TOPIC, load::PARTITIONS, 1, &[])?;
        transactions::coordinator(&mut cluster, "0")?;

        let begin = Instant::now();
        let commits = transactions::commit_until(&cluster, 0, begin + SYNC * 200)?;
        let syncs = begin.elapsed().div_duration_f64(SYNC) / commits;
        self.add("one-record transaction on one node, in sync times", variant, syncs);
        Ok(())
    }

    /// One partition with three replicas. Only the followers' links are slow. Needs root.
    fn round_trip(&mut self, variant: Variant, delay: Duration) -> Result<()> {
        let mut cluster = Cluster::start(&self.plan(variant)?.namespaces().delay_links())?;
        for follower in [2, 3] {
            cluster.delay(follower, delay)?;
        }

        // After the delay, because congestion control remembers a connection's shortest round trip.
        let assignment = vec![vec![1, 2, 3]];
        let configs = variant.topic_configs().to_vec();
        cluster.create(&NewTopic { name: TOPIC, partitions: -1, replicas: -1, assignment, configs })?;

        let routes = vec![Route { endpoint: cluster.addr(1).into(), partitions: vec![0] }; load::CONNECTIONS];
        let total = self.options.bytes(0.1);
        let load = Load { routes: &routes, topic: TOPIC, batch: 128 << 10, per_request: 1, total, stop: None };
        load::produce(&Load { total: total / 4, ..load }, &self.options)?;

        let done = load::produce(&load, &self.options)?;
        let round_trips = done.wall.div_duration_f64(delay);
        let row = format!("RF 3, one partition, kB per round trip of {} ms", delay.as_millis());
        self.add(&row, variant, done.values as f64 / 1e3 / round_trips);
        Ok(())
    }
}
