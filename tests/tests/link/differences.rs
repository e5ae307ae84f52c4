//! Commands name what this cluster lacks of its source.

use kafka_protocol::messages::{ApiKey, FetchRequest};

use super::fixture::*;
use super::*;
use crate::link_kafka::writer::Writer;

fn has_entry(list: &Value, kind: &str, name: &str) -> bool {
    items(list).any(|entry| entry["kind"] == kind && (entry["name"] == name || entry["topic"] == name))
}

#[test]
fn a_topic_that_exists_here_too_stays_a_problem_after_a_forced_promotion() -> Result<()> {
    let mut pair = filled(&["orders", "payments"])?;
    pair.target.create_topic("payments", 1, 1, &[])?;
    let link = pair.link(&[])?;
    pair.wait_for_bounds("orders")?;
    names(&pair.target, "link status old", 6, "payments")?;
    names(&pair.target, "link verify old", 6, "payments")?;
    assert!(has_entry(&link.status()?["differences"], "topic", "payments"));

    link.run(&["promote", "--force", "--yes"])?;
    names(&pair.target, "link status old", 6, "payments")?;
    names(&pair.target, "link verify old", 6, "payments")
}

#[test]
fn records_that_the_source_deleted_before_they_were_copied_leave_a_lasting_warning() -> Result<()> {
    let mut pair = filled(&["orders"])?;
    let link = pair.link(&[])?;
    pair.wait_for_bounds("orders")?;

    pair.target.stop(1)?;
    append(&pair.source, "orders")?;
    run(&pair.source, "topic trim orders --before 150 --yes")?;
    pair.target.start_node(1)?;
    pair.wait_for_bounds("orders")?;

    wait_for_finding(&link, "warning", "orders")?;
    let log = pair.target.log_text(1);
    assert!(log.lines().any(|line| line.contains("WARN") && line.contains("orders")), "{log}");

    pair.target.restart(1)?;
    append(&pair.source, "orders")?;
    pair.wait_for_bounds("orders")?;
    assert!(has_finding(&link.status()?, "warning", "orders"));
    link.promote()
}

#[test]
fn an_open_transaction_is_named_as_the_cause_of_the_lag() -> Result<()> {
    let pair = filled(&["orders"])?;
    let writer = Writer::transactional(&pair.source, "application")?;
    writer.write("orders", 0, 0..100)?;
    let link = pair.link(&[])?;

    wait_for_finding(&link, "warning", "transaction")?;
    let report = printed(&command(&pair.target, "doctor")?);
    assert!(report.contains("transaction") && !report.contains("throttle"), "{report}");

    writer.commit()?;
    until("the warning's end", || Ok(!has_finding(&link.status()?, "warning", "transaction")))
}

#[test]
fn a_group_that_stays_at_the_source_is_named_by_the_promotion_and_after_it() -> Result<()> {
    let pair = filled(&["orders"])?;
    commit(&pair.source, "billing", "orders", 10)?;
    let consumer = member(&pair.source, "billing", "orders")?;
    let link = pair.link(&[])?;
    let promoted = json(&pair.target, "link promote old --yes")?;
    assert_eq!(link.status()?["state"], "promoted");
    assert!(promoted["warnings"].to_string().contains("billing"), "{promoted:#}");

    drop(consumer);
    commit(&pair.source, "billing", "orders", 20)?;
    wait_for_finding(&link, "problem", "billing")?;
    assert_eq!(committed(&pair.target, "billing", "orders")?, Some(10));
    names(&pair.target, "link verify old", 6, "billing")
}

#[test]
fn deleting_a_link_needs_confirmation_after_later_writes_even_once_the_source_is_gone() -> Result<()> {
    let mut pair = filled(&["orders"])?;
    let link = pair.link(&[])?;
    link.promote()?;
    append(&pair.source, "orders")?;
    names(&pair.target, "link delete old", 2, "orders")?;

    pair.source.stop(1)?;
    pair.target.restart(1)?;
    names(&pair.target, "link status old", 6, "orders")?;
    names(&pair.target, "link delete old", 2, "orders")?;
    link.run(&["delete", "--yes"])
}

#[test]
fn a_complete_migration_leaves_nothing_to_confirm() -> Result<()> {
    let mut pair = filled(&["orders"])?;
    commit(&pair.source, "billing", "orders", 10)?;
    let link = pair.link(&[])?;
    link.promote()?;
    append(&pair.target, "orders")?;
    commit(&pair.target, "billing", "orders", 150)?;
    link.run(&["verify"])?;

    pair.source.stop(1)?;
    wait_for_finding(&link, "warning", "later records and commits at the source are unknown")?;
    link.run(&["delete"])
}

#[test]
fn a_forced_promotion_reports_what_it_leaves_behind_after_the_loss_of_the_source_and_a_restart() -> Result<()> {
    let mut pair = filled(&["orders", "payments", "complete"])?;
    pair.target.create_topic("payments", 1, 1, &[])?;

    // The second transaction holds the last stable offset between the first one's records and its marker.
    let first = Writer::transactional(&pair.source, "first")?;
    let second = Writer::transactional(&pair.source, "second")?;
    first.write("orders", 0, 0..5)?;
    second.write("orders", 0, 0..5)?;
    first.commit()?;
    commit(&pair.source, "billing", "orders", 110)?;

    let link = pair.link(&[])?;
    pair.wait_for_bounds("complete")?;
    until("the stable records", || Ok(link.status()?["lag"] == 6))?;
    names(&pair.target, "link status old", 6, "payments")?;
    pair.source.kill9(1)?;
    pair.target.restart(1)?;
    assert_eq!(link.status()?["lag"], 6);

    let promoted = json(&pair.target, "link promote old --force --yes")?;
    pair.target.restart(1)?;
    for report in [promoted, link.status()?] {
        let left = &report["left_behind"];
        for (kind, name) in [("records", "orders"), ("topic", "payments"), ("group", "billing")] {
            assert!(has_entry(left, kind, name), "{kind} {name}: {report:#}");
        }
        assert!(left.to_string().contains("transaction") && !has_entry(left, "records", "complete"), "{left:#}");
    }
    names(&pair.target, "link delete old", 2, "--yes")
}

#[test]
fn a_promotion_that_gives_up_names_the_busy_topic() -> Result<()> {
    let pair = filled(&["heartbeat", "orders"])?;
    pair.link(&[])?;
    pair.wait_for_bounds("orders")?;

    let writer = Writer::with(&pair.source, &[])?;
    let bootstrap = pair.target.bootstrap();
    let args = ["promote", "old", "--yes", "--max-wait", "3"];
    let promotion = std::thread::spawn(move || crate::link_kafka::link::command(&bootstrap, &args));
    until("the promotion's end", || {
        writer.write("heartbeat", 0, 0..1)?;
        Ok(promotion.is_finished())
    })?;

    let output = promotion.join().unwrap()?;
    let text = printed(&output);
    let (_, error) = text.rsplit_once("millrace:").with_context(|| text.clone())?;
    assert_eq!(output.status.code(), Some(1));
    assert!(error.contains("heartbeat") && !error.contains("orders"), "{text}");
    Ok(())
}

#[test]
fn verify_does_not_wait_at_each_empty_partition() -> Result<()> {
    let (mut source, proxy) = fixture::behind_proxy()?;
    source.create_topic("empty", 1, 1, &[])?;

    let mut pair = Pair { source, target: Cluster::start(&nodes(1))? };
    let link = pair.link(&[])?;
    pair.wait_for_bounds("empty")?;
    link.run(&["pause"])?;
    pair.target.restart(1)?;
    pair.wait_for_bounds("empty")?;

    let fetches = proxy.hold(ApiKey::Fetch, 0);
    let verification = std::thread::spawn(move || link.run(&["verify"]));
    let fetch = fetches.recv_timeout(TIMEOUT)?;
    assert_eq!(fetch.decode::<FetchRequest>()?.max_wait_ms, 0);
    fetch.resume()?;
    verification.join().unwrap()
}

#[test]
fn what_the_source_got_during_a_pause_is_shown_after_a_forced_promotion() -> Result<()> {
    let pair = filled(&["orders"])?;
    let link = pair.link(&[])?;
    pair.wait_for_bounds("orders")?;
    link.run(&["pause"])?;
    run(&pair.source, "topic alter orders --partitions 2 --yes")?;
    Writer::with(&pair.source, &[])?.write("orders", 1, 0..30)?;
    append(&pair.source, "orders")?;

    link.run(&["promote", "--force", "--yes"])?;
    names(&pair.target, "link verify old", 6, "partition 1 is not copied, and has offsets 0 to 30")?;
    assert_eq!(link.status()?["topics"][0]["lag"], 100);
    Ok(())
}

#[test]
fn a_copy_is_deleted_with_its_topic_on_request_unless_the_source_has_lost_all_topics() -> Result<()> {
    let mut pair = Pair::start(&nodes(1).env("CLUSTER_ID", CLUSTER_ID), &nodes(1))?;
    fill(&mut pair.source, &["obsolete", "orders"])?;
    let link = pair.link(&["-c", "delete.missing.topics.after.seconds=1"])?;
    pair.wait_for_bounds("obsolete")?;
    pair.wait_for_bounds("orders")?;

    run(&pair.source, "topic delete obsolete --yes")?;
    until("the copy's deletion", || Ok(!has_topic(&pair.target, "obsolete")?))?;
    until("a status without problems", || Ok(link.output(&["status"])?.status.success()))?;

    lose_disk(&mut pair.source)?;
    wait_for_error(&link, "orders")?;
    holds("orders exists", || has_topic(&pair.target, "orders"))
}
