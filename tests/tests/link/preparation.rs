//! What `link check` finds before a link exists, and the settings that a new copy begins with.

use millrace_tests::harness::Dir;

use super::fixture::*;
use super::*;
use crate::tiering::fixture as tiering;

fn check(pair: &Pair) -> Result<Value> {
    json(&pair.target, &format!("link check --source {}", pair.source.bootstrap()))
}

/// The source has 1 MB of `history`, all in its bucket.
fn with_tiered_source(target: Cluster) -> Result<(Dir, Pair)> {
    let (bucket, mut source) = tiering::start(tiering::single_node())?;
    source.create_topic("history", 1, 1, &tiering::EVICTED)?;
    tiering::write(&source, "history", 0..1000)?;
    source.wait_evicted("history", 0, TIMEOUT)?;
    Ok((bucket, Pair { source, target }))
}

#[test]
fn check_counts_the_bytes_in_the_bucket_of_the_source() -> Result<()> {
    let (_bucket, pair) = with_tiered_source(Cluster::start(&nodes(1))?)?;
    let checked = check(&pair)?;
    assert!(checked["bytes"].as_u64().is_some_and(|bytes| (800_000..1_300_000).contains(&bytes)), "{checked:#}");

    // This cluster has no bucket.
    pair.link(&[])?;
    pair.wait_for_bounds("history")
}

#[test]
fn the_copy_of_a_tiered_topic_is_tiered() -> Result<()> {
    let (_target_bucket, target) = tiering::start(tiering::single_node())?;
    let (_source_bucket, mut pair) = with_tiered_source(target)?;
    pair.link(&[])?;
    pair.wait_for_bounds("history")?;

    assert!(has_setting(&pair.target, "topic history", "remote.storage.enable", "true")?);
    pair.target.wait_uploaded("history", 0, TIMEOUT)
}

#[test]
fn a_cluster_with_the_id_of_its_source_is_told_to_take_another() -> Result<()> {
    let plan = nodes(1).env("CLUSTER_ID", CLUSTER_ID);
    let pair = Pair::start(&plan, &plan)?;
    names(&pair.target, &format!("link create old --source {}", pair.source.bootstrap()), 1, "another cluster id")
}

#[test]
fn check_does_not_take_a_busy_producer_for_an_open_transaction() -> Result<()> {
    let pair = filled(&["orders"])?;
    while_writing(&pair.source, "orders", || {
        for _ in 0..20 {
            let checked = check(&pair)?;
            ensure!(checked["topics"] == 1 && !has_finding(&checked, "warning", "transaction"), "{checked:#}");
        }
        Ok(())
    })
}

#[test]
fn check_has_a_command_for_each_user_and_each_acl_that_is_not_copied() -> Result<()> {
    let mut pair = Pair::start(&guarded(), &guarded())?;
    fill(&mut pair.source, &["orders"])?;
    let dir = Dir::temp()?;
    let password = dir.path().join("password");
    std::fs::write(&password, PASSWORD)?;
    for user in ["alice", "bob"] {
        run(&pair.source, &format!("user create {user} --password-file {}", password.display()))?;
        run(&pair.source, &format!("acl add {user} create cluster"))?;
    }

    let checked = json(&pair.target, &format!("link check --source {} --acls", pair.source.bootstrap()))?;
    for user in ["alice", "bob"] {
        suggested(&checked["findings"], &["millrace user create", user])?;
        apply(&pair.target, suggested(&checked["findings"], &["millrace acl add", user])?)?;
    }
    until("the same ACLs", || Ok(json(&pair.target, "acl list")? == json(&pair.source, "acl list")?))
}

#[test]
fn a_new_copy_needs_as_many_replicas_in_sync_as_its_source_but_no_more_than_it_has() -> Result<()> {
    let mut pair = Pair::start(&nodes(1), &nodes(1).broker(2).set("min.insync.replicas", "1"))?;
    pair.source.create_topic("two", 1, 1, &[("min.insync.replicas", "2")])?;
    pair.source.create_topic("three", 1, 1, &[("min.insync.replicas", "3")])?;
    pair.link(&["-c", "replication.factor=2"])?;

    for topic in ["two", "three"] {
        pair.wait_for_bounds(topic)?;
        pair.target.wait_in_sync(topic, TIMEOUT)?;
        assert!(has_setting(&pair.target, &format!("topic {topic}"), "min.insync.replicas", "2")?, "{topic}");
    }
    Ok(())
}
