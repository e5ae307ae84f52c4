//! Injects faults into a three-node cluster. No acknowledged record may be lost, moved, duplicated or reordered by
//! kills, pauses, network partitions or full disks. `tests/src/checker/README.md` defines the guarantees.
//!
//! `MILLRACE_CHAOS_SEED` repeats a seed, `MILLRACE_CHAOS_FAULTS=kill,cut` selects faults, and `MILLRACE_CHAOS_SECONDS`
//! sets the length of each run. `MILLRACE_SOAK_MINUTES` repeats the mixed run with new seeds for that long.
//! `PEER=kafka` validates the tests.

use std::time::{Duration, Instant};

use millrace_tests::chaos::{Chaos, Kind, chaos};
use millrace_tests::cluster::Plan;
use millrace_tests::harness::Peer;

const DISK_MIB: u64 = 1024;
/// The name of the run whose producers are transactional.
const TRANSACTIONS: &str = "transactions";

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|v| v.parse().ok())
}

/// Short runs use a fixed seed, so that a new failure points to a code change. Soak runs use random seeds.
fn seed() -> u64 {
    let new = number("MILLRACE_SOAK_MINUTES").is_some_and(|minutes| minutes > 0);
    let fallback = if new { rand::random_range(0..1_000_000) } else { 5 };
    number("MILLRACE_CHAOS_SEED").unwrap_or(fallback)
}

/// Adds what the plan needs for these kinds of faults.
fn prepare(plan: Plan, kinds: &[Kind]) -> Plan {
    let mut plan = plan
        .set("offsets.topic.num.partitions", "3")
        .set("replica.lag.time.max.ms", "4000")
        .set("transaction.state.log.num.partitions", "3")
        .set("share.coordinator.state.topic.num.partitions", "3")
        .set("group.share.delivery.count.limit", "10")
        .set("auto.create.topics.enable", "false")
        .set("log.initial.task.delay.ms", "0")
        .set("log.retention.check.interval.ms", "1000")
        .set("log.segment.delete.delay.ms", "1000")
        .set("transaction.abort.timed.out.transaction.cleanup.interval.ms", "500");
    if plan.peer == Peer::Kafka {
        // Millrace's defaults detect a dead or unresponsive broker faster than this.
        plan = plan.set("broker.session.timeout.ms", "4000").set("broker.heartbeat.interval.ms", "500");
    }
    if kinds.iter().any(|kind| kind.needs_net()) {
        plan = plan.namespaces();
    }
    if kinds.contains(&Kind::Delay) {
        plan = plan.delay_links();
    }
    if kinds.contains(&Kind::Clock) {
        plan = plan.clocks();
    }
    if kinds.contains(&Kind::DiskFull) {
        plan = plan.ramdisk(DISK_MIB);
    }
    plan
}

/// Runs on three combined nodes.
fn run(name: &str, kinds: &[Kind], seconds: u64, seed: u64) {
    run_on(Plan::combined(Peer::from_env(), 3), name, kinds, seconds, seed);
}

fn run_on(plan: Plan, name: &str, kinds: &[Kind], seconds: u64, seed: u64) {
    let kinds: Vec<Kind> = match std::env::var("MILLRACE_CHAOS_FAULTS") {
        Ok(names) => names.split(',').map(|name| Kind::parse(name).unwrap()).collect(),
        Err(_) => kinds.to_vec(),
    };
    let length = Duration::from_secs(number("MILLRACE_CHAOS_SECONDS").unwrap_or(seconds));
    let (plan, transactional) = (prepare(plan, &kinds), name == TRANSACTIONS);
    match chaos(&Chaos { name: name.to_owned(), plan, seed, kinds, length, transactional }) {
        Ok(summary) => eprintln!("{name}: {summary:?}"),
        Err(e) => panic!("{e:?}"),
    }
}

#[test]
fn everything_mixed() {
    let kinds: Vec<Kind> = Kind::ALL.iter().map(|(_, kind)| *kind).filter(|k| *k != Kind::DiskSlow).collect();
    let limit = Duration::from_secs(60 * number("MILLRACE_SOAK_MINUTES").unwrap_or(0));
    let begin = Instant::now();
    run("mixed", &kinds, 40, seed());
    while begin.elapsed() < limit {
        run("mixed", &kinds, 120, seed());
        run(TRANSACTIONS, &kinds, 120, seed());
        // Throttling needs a block device, not a tmpfs.
        run("slow", &[Kind::DiskSlow, Kind::Kill, Kind::Restart], 60, seed());
    }
}

mod full {
    use super::*;

    #[test]
    fn kills() {
        run("kills", &[Kind::Kill, Kind::KillMany, Kind::Pause], 30, seed());
    }

    #[test]
    fn network_partitions() {
        run("cuts", &[Kind::Isolate, Kind::Cut, Kind::Lose], 30, seed());
    }

    /// Three controllers and three brokers. A fault in one role must leave the other working.
    #[test]
    fn separate_controllers() {
        let plan = Plan::split(Peer::from_env(), 3, 3);
        run_on(plan, "apart", &[Kind::Kill, Kind::Pause, Kind::Isolate, Kind::Cut], 30, seed());
    }

    #[test]
    fn transactions() {
        run(TRANSACTIONS, &[Kind::Kill, Kind::KillMany, Kind::Pause, Kind::Isolate, Kind::Cut], 45, seed());
    }

    #[test]
    fn restarts_and_reassignments() {
        run("moves", &[Kind::Restart, Kind::Reassign], 25, seed());
    }

    #[test]
    fn clocks_and_delays() {
        run("clocks", &[Kind::Clock, Kind::Delay, Kind::Kill], 25, seed());
    }

    #[test]
    fn full_disks() {
        run("disks", &[Kind::DiskFull], 20, seed());
    }

    #[test]
    fn damaged_files() {
        run("damage", &[Kind::Damage, Kind::Kill, Kind::KillMany], 60, seed());
    }

    #[test]
    fn older_copies_of_compacted_logs() {
        run("copies", &[Kind::Snapshot, Kind::ReplaceDisk, Kind::ReassignOffline], 30, seed());
    }

    #[test]
    fn unclean_elections_and_recreated_topics() {
        run("lossy", &[Kind::ElectUnclean, Kind::Recreate], 30, seed());
    }
}
