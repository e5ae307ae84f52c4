//! Links that stop copying.

use std::time::{Duration, Instant};

use anyhow::Result;
use millrace_tests::cluster::Cluster;
use millrace_tests::raw::sample_batch;

use super::scrape::Scrape;
use super::{Timeline, monitored, run, single_node, write};

const FAILING: &str = "millrace_link_failing_partitions";
const PROBLEMS: &str = "millrace_link_problems";
const PAUSED: &str = "millrace_link_paused";
const FETCH_AGE: &str = "millrace_link_fetch_age_seconds";
const COMPARISON_AGE: &str = "millrace_link_comparison_age_seconds";
const LAG: &str = "millrace_link_lag_seconds";

/// The source and the target.
fn linked_clusters() -> Result<(Cluster, Cluster)> {
    let source = Cluster::start(&monitored(single_node())?)?;
    let target = Cluster::start(&monitored(single_node())?)?;
    run(&target, &format!("link create old --source {} -c refresh.topics.interval.seconds=1", source.bootstrap()))?;
    Ok((source, target))
}

/// Waits for a scrape that shows that `ages` do not grow while the source is idle.
fn idle(target: &Cluster, ages: &[&str]) -> Result<Scrape> {
    let begin = Instant::now();
    Scrape::when(target, |scrape| {
        let elapsed = (scrape.at - begin).saturating_sub(Duration::from_secs(2)).as_secs_f64();
        scrape.sum(FAILING) + scrape.sum(PROBLEMS) == 0.0 && ages.iter().all(|age| scrape.sum(age) < elapsed / 2.0)
    })
}

pub fn a_link_is_paused_loses_its_source_and_fails(timeline: &mut Timeline) -> Result<()> {
    let (mut source, mut target) = linked_clusters()?;
    source.create_topic("orders", 1, 1, &[])?;
    write(&source, "orders", &sample_batch(100, 100))?;
    timeline.hold(&idle(&target, &[FETCH_AGE])?, 5).healthy();

    run(&target, "link pause old")?;
    let paused = Scrape::with(&target, &[PAUSED])?;
    timeline.hold(&paused, 4).silent(&["LinkStale"]);
    timeline.hold(&paused, 4).fires(&["LinkStale"]);
    run(&target, "link resume old")?;

    // A topic that exists on both sides is a problem, although no partition fails.
    target.create_topic("taken", 1, 1, &[])?;
    source.create_topic("taken", 1, 1, &[])?;
    let conflict = Scrape::when(&target, |it| it.sum(PROBLEMS) > 0.0 && it.sum(FAILING) + it.sum(PAUSED) == 0.0)?;
    timeline.hold(&conflict, 10).fires(&["LinkFailing"]).silent(&["LinkStale"]);
    run(&target, "topic delete taken --yes")?;
    timeline.hold(&idle(&target, &[FETCH_AGE])?, 1).healthy();

    source.kill9(1)?;
    Scrape::with(&target, &[FAILING])?;
    timeline.extrapolate(FETCH_AGE, &Scrape::aging(&target, FETCH_AGE)?, 60).fires(&["LinkStale"]);
    source.start_node(1)?;
    timeline.hold(&Scrape::without(&target, &[FAILING, PROBLEMS])?, 1).healthy();

    run(&source, "topic delete orders --yes")?;
    timeline.hold(&Scrape::with(&target, &[FAILING])?, 10).fires(&["LinkFailing"]);
    Ok(())
}

pub fn a_link_cannot_compare_and_then_lags(timeline: &mut Timeline) -> Result<()> {
    let (mut source, target) = linked_clusters()?;
    timeline.hold(&Scrape::when(&target, |scrape| scrape.sum(COMPARISON_AGE) >= 0.0)?, 5).healthy();

    // Without a topic there is no fetch, so only the comparison ages.
    source.kill9(1)?;
    timeline.extrapolate(COMPARISON_AGE, &Scrape::aging(&target, COMPARISON_AGE)?, 60).fires(&["LinkStale"]);

    let batch = sample_batch(20_000, 20_000);
    source.start_node(1)?;
    source.create_topic("orders", 1, 1, &[])?;
    write(&source, "orders", &batch)?;
    timeline.hold(&idle(&target, &[COMPARISON_AGE, LAG])?, 1).healthy();

    run(&target, "link alter old -c throttle.bytes.per.second=1000")?;
    Scrape::when(&target, |scrape| write(&source, "orders", &batch).is_ok() && scrape.sum(LAG) > 4.0)?;
    let behind = Scrape::aging(&target, LAG)?;
    timeline.hold(&behind[0], 1).healthy();
    timeline.extrapolate(LAG, &behind, 60).fires(&["LinkLagging"]);
    Ok(())
}
