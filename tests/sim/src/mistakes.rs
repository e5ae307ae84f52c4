//! Mutation test of the checker: it must detect every injected bug within a bounded number of seeds.

use millrace_replica::ELECTION_WAIT_MS;

use crate::checker::{ACCEPTED, COMMITTED, ELIGIBLE, NO_REGRESSION, STAYS_ELIGIBLE, SURVIVES};
use crate::lease_counter::LINEARIZABLE;
use crate::link_ledger::{self as ledger, history};
use crate::mutation::{ALL, Mutation};
use crate::plan::{
    CONSUMER_GROUP_SEEDS, Fault, LEASE_SEEDS, LINK_SEEDS, LinkFault, MIXED_SEEDS, Peer, Plan, Planned, REGISTRY_SEEDS,
    Relation, TIERED_SEEDS, TRANSACTIONAL_SEEDS, TieringMode,
};
use crate::position::SKIPS_NOTHING;
use crate::promises::LEADS_DELETED;
use crate::run::{run, run_plan};
use crate::schema_ledger::UNIQUE;
use crate::tiering::{erasure, manifest, uploads};
use crate::{isolation, ownership, restored, table};

/// A mutation that survives this many seeds counts as undetected.
const SEEDS: u64 = 2_000;
const CHOSEN_RUNS: u64 = 100;

/// Each mutation of consumer groups, and a rule that it must break.
const CONSUMER_GROUPS: [(Mutation, &str); 4] = [
    (Mutation::SharesPartition, ownership::ONE_OWNER),
    (Mutation::ReportsEarlyRevocation, ownership::EXCLUSIVE),
    (Mutation::ForgetsMembers, ownership::STAYS),
    (Mutation::OmitsAssignment, ownership::CONVERGES),
];

/// Each mutation of transactions, and a rule that it must break.
const TRANSACTIONAL: [(Mutation, &str); 11] = [
    (Mutation::AdmitsLateMarkers, isolation::TORN),
    (Mutation::IgnoresConnections, isolation::ABORTED_READ),
    (Mutation::IgnoresStableOffset, isolation::DIRTY_READ),
    (Mutation::OmitsAborted, isolation::ABORTED_READ),
    (Mutation::ListsOldAborted, isolation::SKIPPED),
    (Mutation::ForgetsAborted, isolation::REPLICAS),
    (Mutation::SkipsVerification, isolation::HANGING),
    (Mutation::SendsMarkersOnce, isolation::HANGING),
    (Mutation::AbortsOneTopic, isolation::TORN),
    (Mutation::EndsEarly, isolation::LOST),
    (Mutation::IgnoresProducerEpoch, isolation::ZOMBIE),
];

/// Each mutation that needs mixed seeds, and a rule that it must break.
const MIXED: [(Mutation, &str); 2] =
    [(Mutation::BacksUpWithoutPause, restored::WHOLE), (Mutation::ExpiresAlone, table::REVIVED)];

/// Each mutation of tiered storage, and a rule that it must break.
const TIERED: [(Mutation, &str); 7] = [
    (Mutation::EvictsBeforeUpload, uploads::RETAINED),
    (Mutation::IgnoresFailedPut, manifest::READABLE),
    (Mutation::SweepsFromNewestSnapshot, uploads::SNAPSHOTS),
    (Mutation::RebuildsWithoutProducers, manifest::PRODUCERS),
    (Mutation::NeverRefreshes, erasure::ERASED),
    (Mutation::SweepsNothing, erasure::SWEPT),
    (Mutation::ExpiresBeforeBucket, table::REVIVED),
];

#[test]
fn every_mutation_is_detected() {
    let mut missed = Vec::new();
    for mutation in ALL {
        let failure = (1..=SEEDS).find_map(|seed| run(seed, Some(mutation), false).err());
        match failure.filter(|f| f.rule != "nothing panics") {
            Some(failure) => println!("{mutation:?}: seed {}: {}", failure.seed, failure.rule),
            None => missed.push(mutation),
        }
    }
    assert!(missed.is_empty(), "not detected in {SEEDS} seeds: {missed:?}");
}

#[test]
fn every_transactional_mutation_breaks_its_rule() {
    assert_rules_break(TRANSACTIONAL_SEEDS, &TRANSACTIONAL);
}

/// The checker excuses only the producers of a coordinator that has lost records.
#[test]
fn an_early_acknowledgement_in_a_transaction_is_detected() {
    assert_plan_breaks(TRANSACTIONAL_SEEDS, Mutation::AcknowledgesEarly, COMMITTED, |seed| Plan {
        producers: 0,
        ..Plan::of(seed)
    });
}

#[test]
fn every_mutation_of_consumer_groups_breaks_its_rule() {
    assert_rules_break(CONSUMER_GROUP_SEEDS, &CONSUMER_GROUPS);
}

#[test]
fn every_mixed_mutation_breaks_its_rule() {
    assert_rules_break(MIXED_SEEDS, &MIXED);
}

#[test]
fn every_mutation_of_tiered_storage_breaks_its_rule() {
    assert_rules_break(TIERED_SEEDS, &TIERED);
}

#[test]
fn turning_tiering_off_with_the_shortest_log_is_detected() {
    assert_plan_breaks(TIERED_SEEDS, Mutation::RetainsNothingLocally, uploads::KEEPS_LOCAL, |seed| {
        of_three(seed, 1, &[]).with_tiering_turned_off()
    });
}

/// The checker excuses missing history only outside the ISR.
#[test]
fn an_outdated_replica_that_joins_the_isr_is_detected() {
    assert_plan_breaks(TIERED_SEEDS, Mutation::HidesLogStart, uploads::RETAINED, |seed| {
        of_three(seed, 1, &[]).with_outdated_replica()
    });
}

#[test]
fn a_clone_that_ignores_the_lease_is_detected() {
    let clone = Planned { at_ms: 1_500, fault: Fault::SecondCluster(Relation::Clone) };
    assert_rule_breaks(TIERED_SEEDS, Mutation::CloneIgnoresLease, manifest::READABLE, &[clone]);
}

#[test]
fn a_dispute_without_a_clone_is_detected() {
    assert_rule_breaks(TIERED_SEEDS, Mutation::DisputesItself, uploads::OWNED, &[]);
}

/// The checker excuses only the tombstones after the uploaded records.
#[test]
fn a_tombstone_that_stays_while_uploads_are_off_is_detected() {
    let stop = Planned { at_ms: 4_000, fault: Fault::Tiering { topic: 1, mode: TieringMode::ReadOnly } };
    assert_rule_breaks(TIERED_SEEDS, Mutation::KeepsTombstones, table::EXPIRES, &[stop]);
}

/// The checker excuses only the records that were deleted before the crash.
#[test]
fn a_record_that_changes_after_an_unclean_election_is_detected() {
    let loss = Planned { at_ms: 1_000, fault: Fault::ElectUnclean { node: 1, topic: 0, down_ms: 500 } };
    assert_rule_breaks(MIXED_SEEDS, Mutation::ChangesRecordAfterLoss, SURVIVES, &[loss, crash(4_000, 1, 300)]);
}

/// The checker excuses an incomplete leader only after the election's wait.
#[test]
fn an_older_copy_that_leads_without_waiting_is_detected() {
    let snapshot = Planned { at_ms: 1_000, fault: Fault::Snapshot { node: 3, age_ms: 1_800, down_ms: 300 } };
    let follower_returns = [snapshot.clone(), crash(1_500, 1, 1_700), crash(2_400, 2, 3_000)];
    assert_plan_breaks(MIXED_SEEDS, Mutation::SkipsElectionWait, ELIGIBLE, |seed| of_three(seed, 2, &follower_returns));

    let leads_alone = [snapshot, crash(2_700, 1, 2_500), crash(2_700, 2, 2_500)];
    assert_plan_breaks(MIXED_SEEDS, Mutation::SkipsElectionWait, ACCEPTED, |seed| of_three(seed, 1, &leads_alone));
    assert_plan_breaks(MIXED_SEEDS, Mutation::SkipsElectionWait, NO_REGRESSION, |seed| of_three(seed, 1, &leads_alone));
}

/// The checker excuses only a new leader whose predecessor stays in the ISR.
#[test]
fn a_takeover_that_discards_the_isr_is_detected() {
    let faults = [crash(1_000, 1, 2_000), crash(1_000, 2, 300), crash(1_000, 3, 300)];
    assert_plan_breaks(MIXED_SEEDS, Mutation::TakesOverAlone, STAYS_ELIGIBLE, |seed| Plan {
        election_wait_ms: 250,
        ..of_three(seed, 1, &faults)
    });
}

/// The checker excuses only the truncation of a transaction.
#[test]
fn a_first_copy_that_loses_a_batch_is_detected() {
    let wipe = Planned { at_ms: 3_500, fault: Fault::Wipe { node: 1, down_ms: 50 } };
    let slow = Planned { at_ms: 3_500, fault: Fault::SlowDisk { node: 1, sync_us: 300_000, ms: 2_000 } };
    assert_rule_breaks(MIXED_SEEDS, Mutation::ShortensFirstCopy, SURVIVES, &[wipe, slow, crash(4_600, 1, 50)]);
}

#[test]
fn a_leader_that_missed_a_deletion_is_detected() {
    let deletion = Planned { at_ms: 2_500, fault: Fault::DeleteRecords { partition: 0, keep: 0 } };
    let faults = [crash(1_000, 1, 4_000), crash(1_500, 2, 1_600), deletion, crash(3_000, 3, 2_000)];
    assert_plan_breaks(MIXED_SEEDS, Mutation::DeletesOnlyLocally, LEADS_DELETED, |seed| Plan {
        election_wait_ms: 250,
        ..of_three(seed, 2, &faults)
    });
}

#[test]
fn an_empty_log_that_stays_eligible_after_a_move_is_detected() {
    let cut = Fault::Cut { node: 1, peer: Peer::All, outgoing: true, incoming: true, ms: 1_500 };
    let faults = [
        Planned { at_ms: 1_500, fault: cut },
        Planned { at_ms: 1_500, fault: Fault::MoveDir { node: 1, topic: 1, partition: 0 } },
        Planned { at_ms: 2_900, fault: Fault::Wipe { node: 1, down_ms: 200 } },
    ];
    assert_plan_breaks(MIXED_SEEDS, Mutation::ForgetsMoves, ELIGIBLE, |seed| of_three(seed, 3, &faults));
}

#[test]
fn a_copy_without_a_comparison_is_detected() {
    // The source loses copied records, and grows past them while the link is paused.
    let loss = Planned { at_ms: 1_500, fault: Fault::ElectUnclean { node: 1, topic: 0, down_ms: 500 } };
    let pause = Planned { at_ms: 1_950, fault: Fault::Link(LinkFault::Pause { ms: 3_500 }) };
    assert_rule_breaks(LINK_SEEDS, Mutation::CopiesWithoutComparison, ledger::REPORTED, &[loss, pause]);
}

/// The checker excuses only a compacted copy whose copier has reported an unproven last batch.
#[test]
fn a_compacted_copy_without_a_comparison_is_detected() {
    let loss = Planned { at_ms: 1_500, fault: Fault::ElectUnclean { node: 1, topic: 1, down_ms: 500 } };
    let pause = Planned { at_ms: 1_950, fault: Fault::Link(LinkFault::Pause { ms: 1_500 }) };
    assert_plan_breaks(LINK_SEEDS, Mutation::CopiesWithoutComparison, ledger::REPORTED, |seed| Plan {
        faults: vec![loss.clone(), pause.clone()],
        delete_retention_ms: 3_000,
        ..Plan::of(seed)
    });
}

#[test]
fn a_copy_that_misses_tombstones_is_detected() {
    let pause = Planned { at_ms: 1_500, fault: Fault::Link(LinkFault::Pause { ms: 4_000 }) };
    assert_rule_breaks(LINK_SEEDS, Mutation::IgnoresTombstoneWindow, history::TABLE, &[pause]);
}

/// The checker excuses only offsets without a batch.
#[test]
fn a_copy_that_is_not_uploaded_is_detected() {
    assert_rule_breaks(LINK_SEEDS, Mutation::SkipsCompactedCopies, uploads::UPLOADED, &[]);
}

#[test]
fn a_promotion_without_a_comparison_is_detected() {
    let promotion = Planned { at_ms: 2_000, fault: Fault::Link(LinkFault::PromoteAtOnce) };
    assert_rule_breaks(LINK_SEEDS, Mutation::PromotesWithoutComparison, ledger::COMPLETE, &[promotion]);
}

#[test]
fn an_offset_that_arrives_before_its_results_is_detected() {
    assert_rule_breaks(LINK_SEEDS, Mutation::CopiesOffsetsEarly, ledger::RESULTS_FIRST, &[]);
}

#[test]
fn a_trial_run_that_decides_where_a_group_continues_is_detected() {
    let promotion = Planned { at_ms: 2_000, fault: Fault::Link(LinkFault::PromoteAsPlanned) };
    assert_rule_breaks(LINK_SEEDS, Mutation::KeepsTrialRuns, ledger::GROUP_MOVES, &[promotion]);
}

#[test]
fn a_grant_without_its_denial_is_detected() {
    assert_rule_breaks(LINK_SEEDS, Mutation::DropsLiteralDenials, ledger::acls::WHOLE_RULES, &[]);
}

#[test]
fn a_promotion_with_open_transactions_is_detected() {
    let promotion = Planned { at_ms: 2_000, fault: Fault::Link(LinkFault::PromoteByForce) };
    assert_rule_breaks(LINK_SEEDS, Mutation::PromotesOpenTransactions, ledger::NONE_OPEN, &[promotion]);
}

#[test]
fn a_stale_read_of_a_lease_table_is_detected() {
    assert_rules_break(LEASE_SEEDS, &[(Mutation::ReadsWithoutBarrier, LINEARIZABLE)]);
}

#[test]
fn an_unconditional_append_of_a_schema_is_detected() {
    assert_rules_break(REGISTRY_SEEDS, &[(Mutation::IgnoresAppendCondition, UNIQUE)]);
}

#[test]
fn a_reissued_schema_id_is_detected() {
    assert_rules_break(REGISTRY_SEEDS + 19, &[(Mutation::ForgetsIssuedIds, UNIQUE)]);
}

#[test]
fn a_position_without_an_epoch_is_detected() {
    assert_rules_break(160, &[(Mutation::KeepsBareOffsets, SKIPS_NOTHING)]);

    let loss = Planned { at_ms: 1_500, fault: Fault::ElectUnclean { node: 1, topic: 0, down_ms: 500 } };
    assert_rule_breaks(TIERED_SEEDS, Mutation::KeepsBareOffsets, SKIPS_NOTHING, &[loss]);
}

fn crash(at_ms: u64, node: i32, down_ms: u64) -> Planned {
    Planned { at_ms, fault: Fault::Crash { node, keep: 0, down_ms } }
}

fn assert_rules_break(first_seed: u64, mutations: &[(Mutation, &str)]) {
    for &(mutation, rule) in mutations {
        let mut failures = (1..=SEEDS).filter_map(|seed| run(first_seed + seed, Some(mutation), false).err());
        let failure = failures.find(|failure| failure.rule == rule);
        println!(
            "{mutation:?}: seed {}: {rule}",
            failure.unwrap_or_else(|| panic!("{mutation:?} is not detected")).seed
        );
    }
}

/// Replaces the plans' faults, because few plans have those that the mutation needs.
fn assert_rule_breaks(first_seed: u64, mutation: Mutation, rule: &str, faults: &[Planned]) {
    let plan = |seed| Plan { faults: faults.to_vec(), retention_ms: -1, delete_retention_ms: 400, ..Plan::of(seed) };
    assert_plan_breaks(first_seed, mutation, rule, plan);
}

/// Each of three brokers has two directories and a replica of every partition.
fn of_three(seed: u64, min_isr: i32, faults: &[Planned]) -> Plan {
    let mut plan = Plan {
        brokers: 3,
        dirs: 2,
        faults: faults.to_vec(),
        faults_ms: 6_000,
        retention_ms: -1,
        election_wait_ms: ELECTION_WAIT_MS,
        ..Plan::of(seed)
    };
    for topic in &mut plan.topics {
        topic.factor = 3;
        topic.min_isr = min_isr;
        topic.unclean = false;
    }
    plan
}

fn assert_plan_breaks(first_seed: u64, mutation: Mutation, rule: &str, plan: impl Fn(u64) -> Plan) {
    let breaks_rule = |seed: &u64| {
        let outcome = run_plan(*seed, plan(*seed), Some(mutation), false);
        println!("{mutation:?}: seed {seed}: {:?}", outcome.as_ref().err().map(|failure| &failure.rule));
        outcome.is_err_and(|failure| failure.rule == rule)
    };

    let seed = (first_seed..first_seed + CHOSEN_RUNS).find(breaks_rule);
    let seed = seed.unwrap_or_else(|| panic!("{mutation:?} is not detected"));
    if let Err(failure) = run_plan(seed, plan(seed), None, false) {
        panic!("it also fails without {mutation:?}: {failure}");
    }
}
