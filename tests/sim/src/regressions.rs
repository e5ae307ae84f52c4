//! Regression cases as explicit fault plans, because a seed's meaning changes with the plan generator.

use crate::plan::{Fault, Peer, Plan, Planned, TopicPlan};
use crate::run::run_plan;

/// Seeds per case.
const SEEDS: u64 = 40;

fn assert_invariants(min_isr: i32, faults: &[(u64, Fault)]) {
    for seed in 1..=SEEDS {
        let topic =
            TopicPlan { name: "t0".to_owned(), partitions: 2, factor: 3, min_isr, unclean: false, is_tiered: true };
        let faults = faults.iter().map(|(at_ms, fault)| Planned { at_ms: *at_ms, fault: fault.clone() }).collect();
        let plan = Plan { brokers: 4, topics: vec![topic], groups: 0, faults_ms: 6_000, faults, ..Plan::of(seed) };
        if let Err(failure) = run_plan(seed, plan, None, false) {
            panic!("{failure}");
        }
    }
}

/// A follower whose sync failed must not fetch from beyond its durable offset, which the leader would count as an
/// acknowledgement.
#[test]
fn a_failed_sync_acknowledges_nothing() {
    let fail = |node| Fault::FailDisk { node, down_ms: 500 };
    assert_invariants(2, &[(1_000, fail(1)), (2_500, fail(2)), (4_000, fail(3))]);
}

/// A leader that has not yet seen a higher min ISR must not commit with a smaller ISR while the missing replica is
/// still in the ELR.
#[test]
fn higher_min_isr_applies_with_the_next_isr() {
    let cut = |node| Fault::Cut { node, peer: Peer::All, outgoing: true, incoming: true, ms: 1_200 };
    let lag = |node| Fault::Lag { node, extra_ms: 800, ms: 5_000 };
    let faults = [
        (300, lag(1)),
        (300, lag(2)),
        (300, lag(3)),
        (1_000, cut(3)),
        (1_100, Fault::MinIsr { topic: 0, value: 3 }),
        (2_600, Fault::Crash { node: 1, keep: 0, down_ms: 900 }),
        (2_700, Fault::Crash { node: 2, keep: 0, down_ms: 2_000 }),
    ];
    assert_invariants(1, &faults);
}

/// Lowering min ISR must clear the ELR, because the leader then commits without its members.
#[test]
fn lower_min_isr_ends_eligibility() {
    let faults = [
        (600, Fault::Crash { node: 2, keep: 0, down_ms: 3_500 }),
        (700, Fault::Crash { node: 3, keep: 0, down_ms: 3_500 }),
        (1_500, Fault::MinIsr { topic: 0, value: 1 }),
        (3_900, Fault::Crash { node: 1, keep: 0, down_ms: 1_500 }),
        (3_950, Fault::Crash { node: 4, keep: 0, down_ms: 1_500 }),
    ];
    assert_invariants(2, &faults);
}

/// A broker with a replaced disk is not eligible for the old disk's data, and a second restart keeps what it has
/// fetched since.
#[test]
fn a_lost_disk_is_not_eligible() {
    let faults = [
        (1_000, Fault::Wipe { node: 1, down_ms: 300 }),
        (2_500, Fault::Crash { node: 1, keep: 0, down_ms: 100 }),
        (3_000, Fault::Wipe { node: 2, down_ms: 300 }),
        (4_000, Fault::Crash { node: 3, keep: 0, down_ms: 800 }),
    ];
    assert_invariants(2, &faults);
}
