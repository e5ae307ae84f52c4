//! Share groups keep their backlog.

use millrace_tests::cluster::share_consumer::{ACCEPT, ShareConsumer};

use super::fixture::*;
use super::*;

fn with_jobs() -> Result<Pair> {
    let plan = nodes(1)
        .set("share.coordinator.state.topic.num.partitions", "1")
        .set("group.share.assignment.interval.ms", "0");
    let mut pair = Pair::start(&plan, &plan)?;
    fill(&mut pair.source, &["jobs"])?;
    Ok(pair)
}

/// The workers have processed 100 of 200 records.
fn with_backlog() -> Result<Pair> {
    let pair = with_jobs()?;
    run(&pair.source, "config set group workers share.auto.offset.reset=earliest")?;

    let mut worker = join(&pair.source, "old")?;
    assert_eq!(accept(&mut worker)?, (0, 99));
    worker.leave()?;
    append(&pair.source, "jobs")?;
    Ok(pair)
}

fn wait_for_start(pair: &Pair, link: &Link) -> Result<()> {
    pair.wait_for_bounds("jobs")?;
    until("the start offset", || {
        let status = link.status()?;
        Ok(status["groups"] == 1 && !status["differences"].to_string().contains("has offset"))
    })
}

fn join(cluster: &Cluster, member: &str) -> Result<ShareConsumer> {
    let mut worker = ShareConsumer::join(cluster.connect(1)?, ("workers", member), "jobs")?;
    worker.request.max_wait_ms = 500;
    Ok(worker)
}

/// Processes one response. Returns its first and last offset.
fn accept(worker: &mut ShareConsumer) -> Result<(i64, i64)> {
    let ranges =
        proc::wait_for("records", TIMEOUT, || Ok(Some(worker.fetch(&[], ACCEPT)?).filter(|it| !it.is_empty())))?;
    worker.acknowledge(&ranges, ACCEPT)?;
    Ok((ranges[0].first, ranges[ranges.len() - 1].last))
}

#[test]
fn a_share_group_gets_the_records_that_it_had_not_processed() -> Result<()> {
    let pair = with_backlog()?;
    pair.link(&[])?.promote()?;
    assert_eq!(accept(&mut join(&pair.target, "new")?)?.0, 100);
    Ok(())
}

#[test]
fn a_promotion_waits_for_the_end_of_a_trial_run() -> Result<()> {
    let pair = with_backlog()?;
    let link = pair.link(&[])?;
    wait_for_start(&pair, &link)?;

    let mut trial = join(&pair.target, "trial")?;
    assert_eq!(accept(&mut trial)?.0, 100);
    fails(&pair.target, "link promote old --yes --max-wait 5", 1)?;

    trial.leave()?;
    link.promote()?;
    assert_eq!(accept(&mut join(&pair.target, "new")?)?.0, 100);
    Ok(())
}

#[test]
fn a_promotion_waits_for_the_choice_of_a_start_that_the_source_does_not_report() -> Result<()> {
    let pair = with_jobs()?;
    let _idle = join(&pair.source, "old")?;
    let link = pair.link(&[])?;
    fails(&pair.target, "link promote old --yes --max-wait 5", 1)?;
    wait_for_finding(&link, "warning", "workers: the source reports no start offset")?;

    run(&pair.target, "group reset-offsets workers --topic jobs --to-offset 40 --yes")?;
    link.promote()?;
    assert_eq!(accept(&mut join(&pair.target, "new")?)?.0, 40);
    Ok(())
}

#[test]
fn a_forced_promotion_undoes_a_trial_run_without_the_source() -> Result<()> {
    let mut pair = with_backlog()?;
    let link = pair.link(&[])?;
    wait_for_start(&pair, &link)?;
    pair.source.kill9(1)?;

    let mut trial = join(&pair.target, "trial")?;
    assert_eq!(accept(&mut trial)?.0, 100);
    trial.leave()?;
    link.run(&["promote", "--force", "--yes"])?;
    assert_eq!(accept(&mut join(&pair.target, "new")?)?.0, 100);
    Ok(())
}

#[test]
fn a_group_that_would_start_at_the_earliest_record_does_so_after_a_trial_run() -> Result<()> {
    let pair = with_jobs()?;
    run(&pair.source, "config set group workers share.auto.offset.reset=earliest")?;
    let _idle = join(&pair.source, "old")?;
    let link = pair.link(&[])?;
    wait_for_start(&pair, &link)?;

    let mut trial = join(&pair.target, "trial")?;
    assert_eq!(accept(&mut trial)?.0, 0);
    trial.leave()?;
    link.promote()?;
    assert_eq!(accept(&mut join(&pair.target, "new")?)?.0, 0);
    Ok(())
}
