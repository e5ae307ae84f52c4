//! A move in steps: the target has topics and applications of its own, and the source stays in use.

use anyhow::Result;
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};

use super::*;
use crate::link_kafka::writer::Writer;

fn with_topics(topics: &[&str]) -> Result<Pair> {
    let mut pair = Pair::single_nodes()?;
    let writer = Writer::idempotent(&pair.source)?;

    for topic in topics {
        pair.source.create_topic(topic, 1, 1, &[])?;
        writer.write(topic, 0, 0..10)?;
    }
    Ok(pair)
}

fn wait_for_finding(link: &Link, text: &str) -> Result<()> {
    until(text, || Ok(link.status()?["findings"].to_string().contains(text)))
}

#[test]
fn copied_acls_open_no_topic_of_this_cluster_and_lose_no_denial() -> Result<()> {
    let mut pair = Pair::start(&guarded(), &guarded())?;
    pair.target.create_topic("payroll", 1, 1, &[])?;
    for topic in ["orders", "payroll"] {
        pair.source.create_topic(topic, 1, 1, &[])?;
        run(&pair.source, &format!("acl add {topic}-reader read topic {topic}"))?;
    }
    run(&pair.source, "acl add auditor read topic *")?;
    run(&pair.source, "acl add intern read topic secrets --deny")?;

    let checked = json(&pair.target, &format!("link check --source {} --acls", pair.source.bootstrap()))?;
    assert!(checked.to_string().contains("payroll: a wildcard or prefixed ACL"), "{checked:#}");

    pair.link(&["--acls", "--exclude-topics", "secrets"])?;
    until("the ACLs", || Ok(run(&pair.target, "acl list")?.contains("User:orders-reader")))?;
    let acls = run(&pair.target, "acl list")?;
    assert!(acls.contains("User:intern") && !acls.contains("User:payroll-reader"), "{acls}");
    Ok(())
}

#[test]
fn a_transaction_on_the_offsets_of_other_topics_does_not_delay_a_promotion() -> Result<()> {
    let pair = with_topics(&["moving", "staying"])?;
    commit(&pair.source, "app", "moving", 7)?;
    commit(&pair.source, "app", "staying", 3)?;
    let writer = Writer::transactional(&pair.source, "app")?;
    writer.add_offset(&pair.source, "app", "staying", 5)?;

    let link = pair.link(&[])?;
    run(&pair.target, "link promote old --topics moving --yes --max-wait 20")?;
    assert_eq!(committed(&pair.target, "app", "moving")?, Some(7));

    link.wait_for_topic("staying", "copying")?;
    let waited = fails(&pair.target, "link promote old --yes --max-wait 4", 1)?;
    assert!(waited.contains("a transaction that commits") && waited.contains("has begun"), "{waited}");

    writer.commit()?;
    link.promote()?;
    assert_eq!(committed(&pair.target, "app", "staying")?, Some(5));
    Ok(())
}

#[test]
fn a_promotion_waits_for_a_group_whose_members_here_block_its_offsets() -> Result<()> {
    let mut pair = with_topics(&["orders"])?;
    commit(&pair.source, "app", "orders", 7)?;
    pair.target.create_topic("local", 1, 1, &[])?;

    let member: BaseConsumer =
        ClientConfig::new().set("bootstrap.servers", pair.target.bootstrap()).set("group.id", "app").create()?;
    member.subscribe(&["local"])?;
    until("the assignment", || {
        member.poll(Duration::from_millis(50));
        Ok(member.assignment()?.count() > 0)
    })?;

    let link = pair.link(&[])?;
    let waited = fails(&pair.target, "link promote old --yes --max-wait 4", 1)?;
    assert!(waited.contains("app: the promotion waits, because the group has members here"), "{waited}");

    drop(member);
    link.promote()?;
    assert_eq!(committed(&pair.target, "app", "orders")?, Some(7));
    Ok(())
}

#[test]
fn verify_finds_the_records_that_an_open_transaction_kept_from_a_forced_promotion() -> Result<()> {
    let pair = with_topics(&["orders"])?;
    let open = Writer::transactional(&pair.source, "open")?;
    open.write("orders", 0, 100..101)?;
    Writer::idempotent(&pair.source)?.write("orders", 0, 10..20)?;

    pair.link(&[])?;
    until("the stable records", || Ok(bounds(&pair.target, "orders").is_ok_and(|bounds| bounds == (0, 10))))?;
    assert_eq!(json(&pair.target, "link verify old")?["partitions"][0]["not_copied"], 11);

    run(&pair.target, "link promote old --force --yes")?;
    assert!(fails(&pair.target, "link verify old", 6)?.contains("offset 10: the source has further records"));
    Ok(())
}

#[test]
fn a_promoted_topic_stays_deleted_and_later_topics_are_reported() -> Result<()> {
    let mut pair = with_topics(&["obsolete", "orders"])?;
    let link = pair.link(&[])?;
    run(&pair.target, "link promote old --topics obsolete --yes")?;
    run(&pair.target, "topic delete obsolete --yes")?;
    pair.target.restart(1)?;
    wait_for_finding(&link, "obsolete: the source has this topic")?;

    link.promote()?;
    assert_eq!(run(&pair.target, "topic list -o name")?, "orders\n");
    assert!(fails(&pair.target, "link pause old", 1)?.contains("is promoted"));

    pair.source.create_topic("late", 1, 1, &[])?;
    wait_for_finding(&link, "\"late: the source has this topic")?;
    run(&pair.source, "topic delete orders --yes")?;
    pair.source.create_topic("orders", 1, 1, &[])?;
    wait_for_finding(&link, "orders: the source has created the topic again")?;

    link.run(&["alter", "--exclude-topics", "orders,late"])?;
    until("a status without problems", || Ok(link.output(&["status"])?.status.success()))
}
