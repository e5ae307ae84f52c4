//! Runs one seed: the fault phase, the recovery phase, and shrinking after a failure.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use crate::invariants::Violation;
use crate::link::stats::LinkCount;
use crate::link_ledger::NONE_OPEN;
use crate::mutation::Mutation;
use crate::plan::{Plan, RECOVERY_MS, is_copy};
use crate::rpc::Tp;
use crate::stats::Stats;
use crate::trace::Trace;
use crate::world::World;

/// How often recovery is checked, in µs.
const CHECK_INTERVAL_US: u64 = 250_000;
/// Maximum replays while shrinking.
const SHRINK_RUNS_MAX: usize = 60;

/// A violated invariant and the trace that led to it.
#[derive(Debug, Clone)]
pub struct Failure {
    pub seed: u64,
    pub at_ms: u64,
    pub rule: &'static str,
    pub text: String,
    pub trace: Vec<String>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in &self.trace {
            writeln!(f, "{line}")?;
        }
        write!(f, "seed {} at {} ms: {}: {}", self.seed, self.at_ms, self.rule, self.text)
    }
}

/// Runs the plan derived from the seed.
pub fn run(seed: u64, mutation: Option<Mutation>, trace: bool) -> Result<Stats, Box<Failure>> {
    run_plan(seed, Plan::of(seed), mutation, trace)
}

/// Runs a plan with the seed's random numbers.
pub fn run_plan(seed: u64, plan: Plan, mutation: Option<Mutation>, trace: bool) -> Result<Stats, Box<Failure>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = Rc::new(runtime.expect("building a runtime without I/O cannot fail"));
    let _guard = runtime.enter();
    let mut world = World::new(seed, plan, Trace::new(trace), mutation, runtime.clone());
    let result = catch_unwind(AssertUnwindSafe(|| play(&mut world)));
    let violation = match result {
        Ok(Ok(())) => return Ok(world.stats),
        Ok(Err(violation)) => violation,
        Err(panic) => {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|t| (*t).to_owned()));
            Violation::new("nothing panics", text.unwrap_or_default())
        }
    };
    world.trace_replicas();
    let Violation { rule, text } = violation;
    Err(Box::new(Failure { seed, at_ms: world.now / 1000, rule, text, trace: world.trace.take() }))
}

fn play(world: &mut World) -> Result<(), Violation> {
    world.start_cluster();
    world.run_until(200_000)?;
    // With a long metadata lag, no broker is unfenced yet, and creating the topics would fail.
    while !world.can_create_topics() {
        world.run_until(world.now + CHECK_INTERVAL_US / 10)?;
    }
    world.create_topics()?;
    let planned = world.plan.topics.iter().filter(|topic| !is_copy(&topic.name));
    assert_eq!(world.controller.image().topics().count(), planned.count(), "a topic was not created");
    world.add_clients();
    world.plan_faults();
    let faults_ms = world.plan.faults_ms;
    world.run_until(faults_ms * 1000)?;
    world.end_faults()?;
    let recovered = recover(world, |world| {
        world.transactions_ended()?;
        world.groups_converged()?;
        world.participants_converged()?;
        world.operations_ended()?;
        world.link_converged()?;
        world.all_uploaded()
    });
    // A copied transaction that a promotion has left open also hangs. Report the more specific rule.
    recovered.map_err(|first| world.link_converged().err().filter(|found| found.rule == NONE_OPEN).unwrap_or(first))?;
    world.link.stats.add(LinkCount::Converged, world.link_converged()?);
    world.check_erasure()?;
    count(world);

    let Some(original) = world.restore_backup()? else { return Ok(()) };
    recover(world, |world| {
        world.check_restored(&original)?;
        world.link_converged().map(drop)
    })?;
    original.check_epochs(world.controller.image())?;

    world.write_after_restore()?;
    recover(world, |world| world.uploaded_after_restore())?;
    if let Some(uploads) = &world.uploads {
        world.stats.tiering = uploads.bucket.state().stats;
    }
    Ok(())
}

/// Runs until all replicas are in sync and equal, and `check` passes.
fn recover(world: &mut World, check: impl Fn(&World) -> Result<(), Violation>) -> Result<(), Violation> {
    let end = world.now + RECOVERY_MS * 1000;
    loop {
        world.run_until(world.now + CHECK_INTERVAL_US)?;
        world.put_back_files();

        // Many faults make tables differ, so the more specific rules come first.
        let result =
            world.check.recovered(&world.nodes).and_then(|()| check(world)).and_then(|()| world.tables_agree());
        if result.is_ok() || world.now >= end {
            return result;
        }
    }
}

fn count(world: &mut World) {
    world.count_expired();
    let check = &world.check;
    let is_excused = |tp: &&Tp| check.is_loss_allowed(tp) || check.needs_unclean_election(tp);
    world.stats = Stats {
        acknowledged: check.acknowledged,
        read: check.read,
        elections: check.elections,
        committed: world.outcomes.committed().count() as u64,
        offset_commits: world.offsets.commits,
        handovers: world.ownership.handovers,
        failovers: world.ownership.failovers,
        lease_writes: world.counter.won.len() as u64,
        schemas_registered: world.schemas.registered.len() as u64,
        schemas_erased: world.schemas.erased.len() as u64,
        partitions: check.histories.len() as u64,
        excused: check.histories.keys().filter(is_excused).count() as u64,
        lost_coordinators: world.is_state_lost().into(),
        recovery_ms: (world.now / 1000).saturating_sub(world.plan.faults_ms),
        tiering: world.uploads.as_ref().map(|uploads| uploads.bucket.state().stats).unwrap_or_default(),
        link: world.link.stats,
        ..world.stats
    };
}

/// Drops the faults that the failure does not need, one at a time, and returns the reduced plan.
pub fn shrink(seed: u64, failure: &Failure, mutation: Option<Mutation>) -> (Plan, Box<Failure>) {
    let full = Plan::of(seed);
    let mut dropped: Vec<usize> = Vec::new();
    let mut best = Box::new(failure.clone());
    for at in (0..full.faults.len()).rev().take(SHRINK_RUNS_MAX) {
        let mut candidate = dropped.clone();
        candidate.push(at);
        if let Err(found) = run_plan(seed, full.without(&candidate), mutation, false)
            && found.rule == failure.rule
        {
            (dropped, best) = (candidate, found);
        }
    }
    (full.without(&dropped), best)
}
