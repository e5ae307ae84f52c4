//! Runs many seeds, each with its own cluster and faults.
//!
//! `SIM_SEEDS=n` sets the count, `SIM_FROM=n` the first seed, `SIM_SEED=n` runs a single seed, and `SIM_TRACE=1` prints
//! the trace. `SIM_MIXED_SEEDS=n` sets the count of mixed seeds, `SIM_MIRRORED_SEEDS=n` of those that also run on
//! the real store, `SIM_TIERED_SEEDS=n` of those with a bucket, and `SIM_LINK_SEEDS=n` of those with a link.
//! `SIM_ALL=1` lists every failing seed, and `SIM_SHRINK=0` keeps all faults of one.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use crate::bucket::stats::{COUNTS, Count};
use crate::link::stats::{COMMON, RARE};
use crate::mirror::SharedCoverage;
use crate::mutation::Mutation;
use crate::plan::{
    CONSUMER_GROUP_SEEDS, LEASE_SEEDS, LINK_SEEDS, MIXED_SEEDS, Plan, REGISTRY_SEEDS, TIERED_SEEDS, TRANSACTIONAL_SEEDS,
};
use crate::run::{Failure, run, run_plan, shrink};
use crate::stats::Stats;
use crate::throttle_ledger::RESTORED;

/// Seeds of `make test`. `make test-full` runs 4,000 with optimization.
const SEEDS: u64 = 200;

/// Mixed seeds of `make test`. `make test-full` runs 10,000.
const MIXED_COUNT: u64 = 40;

/// Tiered seeds of `make test`. `make test-full` runs 3,000.
const TIERED_COUNT: u64 = 24;

/// Seeds with a link of `make test`. `make test-full` runs 1,000.
const LINK_COUNT: u64 = 15;

/// Fewer seeds need not reach the rare states of a link.
const RARE_STATES_FROM: u64 = 200;

/// Mixed seeds that run on the real store too. `make test-full` runs 200.
const MIRRORED_COUNT: u64 = 3;

/// Regression seeds.
const REGRESSION_SEEDS: &[u64] = &[
    67,
    106,
    832,
    1021,
    2177,
    2213,
    3658,
    4497,
    20_601,
    28_179,
    2_000_000_273,
    2_000_000_932,
    2_000_000_977,
    3_000_000_135,
    3_000_000_558,
    3_000_000_649,
    3_000_000_717,
    3_000_001_020,
    3_000_001_025,
    3_000_001_855,
    3_000_003_138,
    3_000_003_787,
    3_000_004_086,
    3_000_004_100,
    3_000_004_104,
    3_000_005_863,
    3_000_005_926,
    3_000_005_966,
    3_000_006_724,
    3_000_007_336,
    3_000_009_411,
    3_000_009_793,
    4_000_000_129,
    4_000_001_295,
    4_000_002_126,
    4_000_002_341,
    4_000_003_472,
    4_000_004_515,
    4_000_004_655,
    5_000_000_030,
    5_000_000_051,
    5_000_000_188,
    5_000_000_359,
    5_000_000_900,
    5_000_001_067,
    5_000_002_349,
    5_000_002_533,
    6_000_000_030,
    6_000_000_088,
    6_000_000_285,
    7_000_000_026,
    7_000_000_056,
    7_000_000_083,
    7_000_000_096,
    7_000_000_114,
    7_000_000_119,
    7_000_000_377,
    7_000_000_403,
    7_000_000_704,
    7_000_000_706,
    7_000_000_772,
    7_000_000_982,
];

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|v| v.parse().unwrap_or_else(|_| panic!("{name} is not a number: {v}")))
}

/// Describes how to reproduce the failure.
fn report(failure: &Failure) -> String {
    let (plan, smallest) = if number("SIM_SHRINK") == Some(0) {
        (Plan::of(failure.seed), Box::new(failure.clone()))
    } else {
        shrink(failure.seed, failure, None)
    };
    let again = run_plan(failure.seed, plan.clone(), None, std::env::var_os("SIM_TRACE").is_some());
    let text = again.map_or_else(|f| f.to_string(), |_| smallest.to_string());
    format!(
        "{text}\nwith these faults: {:?}\nbrokers {}, topics {:?}\nagain: SIM_SEED={} SIM_TRACE=1 cargo test --release -p millrace-sim seeds::seeds -- --nocapture",
        plan.faults, plan.brokers, plan.topics, failure.seed
    )
}

#[test]
fn regression_seeds() {
    for seed in REGRESSION_SEEDS {
        if let Err(failure) = run(*seed, None, false) {
            panic!("{}", report(&failure));
        }
    }
}

#[test]
fn seeds() {
    if let Some(seed) = number("SIM_SEED") {
        match run(seed, None, false) {
            Ok(stats) => return println!("{:#?}\n{stats:?}", Plan::of(seed)),
            Err(failure) => panic!("{}", report(&failure)),
        }
    }
    let count = number("SIM_SEEDS").unwrap_or(SEEDS);
    if let Some(from) = number("SIM_FROM") {
        return run_many(from, count);
    }
    run_many(1, count);
    // A run with transactions takes four times as long.
    run_many(TRANSACTIONAL_SEEDS, count.div_ceil(4));
    run_many(CONSUMER_GROUP_SEEDS, count.div_ceil(4));
}

#[test]
fn mixed_seeds() {
    let count = number("SIM_MIXED_SEEDS").unwrap_or(MIXED_COUNT);
    run_many(MIXED_SEEDS, count);
    run_many(LEASE_SEEDS, count.div_ceil(2));
}

#[test]
fn tiered_seeds() {
    let count = number("SIM_TIERED_SEEDS").unwrap_or(TIERED_COUNT);
    run_many(TIERED_SEEDS, count);
    run_many(REGISTRY_SEEDS, count.div_ceil(2));
}

#[test]
fn tiered_seeds_that_turn_tiering_off() {
    let from = number("SIM_FROM").unwrap_or(TIERED_SEEDS);
    let mut removed_heads = 0;
    let mut failures = Vec::new();

    for seed in from..from + number("SIM_TIERED_SEEDS").unwrap_or(TIERED_COUNT).div_ceil(4) {
        let plan = Plan::of(seed).with_tiering_turned_off();
        match run_plan(seed, plan, None, std::env::var_os("SIM_TRACE").is_some()) {
            Ok(stats) => removed_heads += stats.tiering.get(Count::RemovedHeads),
            Err(failure) => failures.push(failure.to_string()),
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(removed_heads > 0);
}

#[test]
fn regression_seeds_that_turn_tiering_off() {
    for seed in [5_000_000_039, 5_000_000_359] {
        if let Err(failure) = run_plan(seed, Plan::of(seed).with_tiering_turned_off(), None, false) {
            panic!("{failure}");
        }
    }
}

#[test]
fn seeds_with_operations() {
    let from = number("SIM_FROM").unwrap_or(1);
    let seeds = from..from + number("SIM_SEEDS").unwrap_or(SEEDS).div_ceil(4);
    let has_trace = std::env::var_os("SIM_TRACE").is_some();
    let play = |seed, mutation| run_plan(seed, Plan::of(seed).with_operations(seed), mutation, has_trace).err();

    let failures: Vec<String> = seeds.clone().filter_map(|seed| play(seed, None)).map(|it| it.to_string()).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(seeds.filter_map(|seed| play(seed, Some(Mutation::ForgetsThrottles))).any(|it| it.rule == RESTORED));
}

#[test]
fn link_seeds() {
    run_many(LINK_SEEDS, number("SIM_LINK_SEEDS").unwrap_or(LINK_COUNT));
}

#[test]
fn mixed_seeds_on_the_real_store() {
    let coverage = SharedCoverage::default();
    let from = number("SIM_FROM").unwrap_or(MIXED_SEEDS);
    for seed in from..from + number("SIM_MIRRORED_SEEDS").unwrap_or(MIRRORED_COUNT) {
        let plan = Plan { mirrors: Some(coverage.clone()), ..Plan::of(seed) };
        if let Err(failure) = run_plan(seed, plan, None, false) {
            panic!("{failure}");
        }
    }

    let done = coverage.lock().unwrap();
    println!("{done:?}");
    let counts =
        [done.written_once_bytes, done.merged_bytes, done.reads_from_files, done.replacements, done.recoveries];
    assert!(!counts.contains(&0), "{done:?}");
}

fn run_many(from: u64, count: u64) {
    let (next, failed) = (AtomicU64::new(from), AtomicBool::new(false));
    let found: Mutex<Vec<Box<Failure>>> = Mutex::default();
    let sum: Mutex<(Stats, u64)> = Mutex::default();
    let started = Instant::now();
    let keep_going = std::env::var_os("SIM_ALL").is_some();
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(2, usize::from) {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= from + count || (failed.load(Ordering::Relaxed) && !keep_going) {
                        return;
                    }
                    match run(seed, None, false) {
                        Ok(stats) => add(&mut sum.lock().unwrap(), stats),
                        Err(failure) => {
                            println!("{:.600}", failure.to_string());
                            failed.store(true, Ordering::Relaxed);
                            found.lock().unwrap().push(failure);
                        }
                    }
                }
            });
        }
    });
    let (stats, runs) = *sum.lock().unwrap();
    println!("{runs} seeds in {:.1} s: {stats:?}", started.elapsed().as_secs_f64());
    let mut found = found.into_inner().unwrap();
    found.sort_by_key(|f| f.seed);
    if let Some(first) = found.first() {
        let details = if keep_going { String::new() } else { report(first) };
        panic!("{} of {count} seeds failed\n{details}", found.len());
    }
    if from >= LINK_SEEDS {
        for count in COMMON.into_iter().chain(RARE.into_iter().filter(|_| runs >= RARE_STATES_FROM)) {
            assert!(stats.link.get(count) > runs / 500, "too few of {count:?}: {stats:?}");
        }
        assert!(stats.excused < stats.partitions / 4, "{stats:?}");
    } else if from >= REGISTRY_SEEDS {
        assert!(stats.schemas_registered > runs * 5 && stats.schemas_erased > runs * 2, "{stats:?}");
        assert!(stats.excused < stats.partitions / 4, "{stats:?}");
    } else if from >= TIERED_SEEDS {
        for count in COUNTS {
            assert!(stats.tiering.get(count) > runs / 20, "too few of {count:?}: {stats:?}");
        }
        assert!(stats.excused < stats.partitions / 4, "{stats:?}");
    } else if from >= MIXED_SEEDS {
        assert!(stats.removed_tombstones > runs * 5 && stats.removed_markers > runs * 5, "{stats:?}");
        assert!(stats.damaged_batches.min(stats.rollbacks).min(stats.restores) >= runs / 20, "{stats:?}");
        assert!(stats.excused < stats.partitions / 4, "{stats:?}");
        assert!(from < LEASE_SEEDS || stats.lease_writes > runs * 5, "{stats:?}");
    } else if from >= CONSUMER_GROUP_SEEDS {
        return assert!(stats.handovers > runs * 5 && stats.failovers > runs / 2, "{stats:?}");
    }
    assert!(stats.acknowledged > runs * 20 && stats.read > runs * 10 && stats.elections > runs, "{stats:?}");
    assert!(from < TRANSACTIONAL_SEEDS || stats.committed > runs * 5, "{stats:?}");
    assert!(from != 1 || stats.offset_commits > runs, "{stats:?}");
}

fn add(sum: &mut (Stats, u64), stats: Stats) {
    sum.1 += 1;
    sum.0 += stats;
}

#[test]
fn runs_are_deterministic() {
    let ranges = [0, TRANSACTIONAL_SEEDS, CONSUMER_GROUP_SEEDS, LEASE_SEEDS];
    for seed in
        (1..6).flat_map(|seed| ranges.map(|first| first + seed)).chain([TIERED_SEEDS, REGISTRY_SEEDS, LINK_SEEDS])
    {
        let once = run(seed, None, false).map(|s| format!("{s:?}")).map_err(|f| f.to_string());
        let again = run(seed, None, true).map(|s| format!("{s:?}")).map_err(|f| f.to_string());
        match (once, again) {
            (Ok(once), Ok(again)) => assert_eq!(once, again),
            (Err(_), Err(_)) => {}
            (once, again) => panic!("{once:?}\n{again:?}"),
        }
    }
}
