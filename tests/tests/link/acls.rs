//! What users may do here under copied ACLs.

use millrace_tests::raw::{Conn, FetchPart, ProducePart, sample_batch};

use super::fixture::*;
use super::*;

const TOPIC_AUTHORIZATION_FAILED: i16 = 29;

/// Returns the target's port for users too.
pub fn with_acls(topics: &[&str], acls: &[&str]) -> Result<(Pair, u16)> {
    let mut source = Cluster::start(&guarded().env("CLUSTER_ID", CLUSTER_ID))?;
    fill(&mut source, topics)?;
    for acl in acls {
        run(&source, &format!("acl add {acl} --yes"))?;
    }

    let (target, port) = with_users()?;
    Ok((Pair { source, target }, port))
}

/// Waits until the link has applied the source's present ACLs. `marker` is a new name.
pub fn wait_for_acls(pair: &Pair, marker: &str) -> Result<()> {
    run(&pair.source, &format!("acl add {marker} read group {marker}"))?;
    wait_for_output(&pair.target, "acl list", marker)
}

pub fn may_read(port: u16, user: &str, topic: &str) -> Result<bool> {
    let part = FetchPart { topic, partition: 0, offset: 0, max_bytes: 1000 };
    Ok(Conn::open(port)?.log_in(user, PASSWORD)?.fetch(&part, 0)?.error != TOPIC_AUTHORIZATION_FAILED)
}

pub fn may_write(port: u16, user: &str, topic: &str) -> Result<bool> {
    let part = ProducePart { topic, partition: 0, batch: &sample_batch(10, 10) };
    Ok(Conn::open(port)?.log_in(user, PASSWORD)?.produce(&part, -1)?.error != TOPIC_AUTHORIZATION_FAILED)
}

#[test]
fn no_copied_acl_closes_an_open_cluster() -> Result<()> {
    let mut source = Cluster::start(&guarded().env("CLUSTER_ID", CLUSTER_ID))?;
    fill(&mut source, &["orders"])?;
    run(&source, "acl add app idempotent-write cluster --yes")?;

    let open = guarded().set("super.users", "User:root").set("allow.everyone.if.no.acl.found", "true");
    let pair = Pair { source, target: Cluster::start(&open)? };
    pair.link(&["--acls"])?;
    wait_for_acls(&pair, "linked")?;
    assert!(!run(&pair.target, "acl list")?.contains("User:app"));
    Ok(())
}

#[test]
fn a_denial_stays_when_another_link_copies_its_topic() -> Result<()> {
    let acls = ["alice read topic hr --prefixed", "alice read topic hr-wages --deny"];
    let (pair, port) = with_acls(&["hr-news", "hr-wages"], &acls)?;
    pair.link(&["--acls", "--exclude-topics", "hr-wages"])?;
    wait_for_acls(&pair, "linked")?;

    run(&pair.target, &format!("link create wages --source {} --topics hr-wages", pair.source.bootstrap()))?;
    pair.wait_for_bounds("hr-wages")?;
    wait_for_acls(&pair, "copied")?;
    assert!(may_read(port, "alice", "hr-news")?);
    assert!(!may_read(port, "alice", "hr-wages")?);
    Ok(())
}

#[test]
fn a_later_link_does_not_copy_a_topic_whose_denial_is_not_here() -> Result<()> {
    let (mut pair, port) = with_acls(&["hr-news"], &["alice read topic hr --prefixed"])?;
    pair.link(&["--acls"])?.promote()?;
    run(&pair.source, "acl add alice read topic hr-wages --deny --yes")?;
    fill(&mut pair.source, &["hr-wages"])?;

    run(&pair.target, &format!("link create wages --source {} --topics hr-wages", pair.source.bootstrap()))?;
    names(&pair.target, "link status wages", 6, "hr-wages")?;
    assert!(!has_topic(&pair.target, "hr-wages")?);

    run(&pair.target, "link alter wages --acls")?;
    pair.wait_for_bounds("hr-wages")?;
    assert!(!may_read(port, "alice", "hr-wages")?);
    Ok(())
}

/// After the promotion of one topic, the source revokes Alice's rights on `resources`, and grants Bob some.
fn change_acls_after_a_promotion(resources: &[&str]) -> Result<()> {
    let (pair, port) = with_acls(&["hr-moved", "hr-staying"], &[])?;
    for resource in resources {
        run(&pair.source, &format!("acl add alice read,write topic {resource}"))?;
    }
    pair.link(&["--acls"])?;
    wait_for_acls(&pair, "linked")?;
    run(&pair.target, "link promote old --topics hr-moved --yes")?;
    assert!(may_write(port, "alice", "hr-moved")?);

    run(&pair.source, "acl remove --principal alice --yes")?;
    for resource in resources {
        run(&pair.source, &format!("acl add bob read topic {resource}"))?;
    }
    wait_for_acls(&pair, "changed")?;

    assert!(may_write(port, "alice", "hr-moved")?, "the promoted topic has lost a grant");
    assert!(!may_read(port, "bob", "hr-moved")?, "the promoted topic has gained a grant");
    assert!(!may_read(port, "alice", "hr-staying")?, "the copy has kept a revoked grant");
    assert!(may_read(port, "bob", "hr-staying")?, "the copy lacks a new grant");
    Ok(())
}

#[test]
fn a_promoted_topic_keeps_its_literal_acls() -> Result<()> {
    change_acls_after_a_promotion(&["hr-moved", "hr-staying"])
}

#[test]
fn a_changed_prefixed_acl_applies_only_to_topics_that_are_not_promoted() -> Result<()> {
    change_acls_after_a_promotion(&["hr --prefixed"])
}

#[test]
fn a_changed_wildcard_acl_applies_only_to_topics_that_are_not_promoted() -> Result<()> {
    change_acls_after_a_promotion(&["*"])
}

#[test]
fn a_promotion_shows_how_to_remove_the_denial_that_fenced_the_source() -> Result<()> {
    let (pair, port) = with_acls(&["orders"], &["alice write topic orders", "* write topic orders --deny"])?;
    pair.link(&["--acls"])?;
    wait_for_acls(&pair, "linked")?;
    let promoted = json(&pair.target, "link promote old --yes")?;
    assert!(!may_write(port, "alice", "orders")?);

    apply(&pair.target, suggested(&promoted["warnings"], &["acl remove", "orders"])?)?;
    until("the denial's removal", || may_write(port, "alice", "orders"))?;
    holds("Alice may write", || may_write(port, "alice", "orders"))
}

#[test]
fn acls_and_offsets_stay_when_the_source_starts_empty() -> Result<()> {
    let acls = ["alice write topic orders", "bob read topic ord --prefixed", "bob read group billing"];
    let (mut pair, port) = with_acls(&["orders"], &acls)?;
    commit(&pair.source, "billing", "orders", 10)?;
    let link = pair.link(&["--acls"])?;
    wait_for_acls(&pair, "linked")?;
    wait_for_offset(&pair.target, "billing", "orders", 10)?;

    lose_disk(&mut pair.source)?;
    wait_for_error(&link, "orders")?;
    holds("Bob may read", || may_read(port, "bob", "orders"))?;

    link.run(&["promote", "--force", "--yes"])?;
    assert!(may_write(port, "alice", "orders")?);
    assert_eq!(committed(&pair.target, "billing", "orders")?, Some(10));
    names(&pair.target, "acl list group billing", 0, "User:bob")
}

#[test]
fn the_acls_of_subjects_are_copied_with_the_schemas() -> Result<()> {
    let (pair, _) = with_acls(&["orders"], &["alice read topic __subject.orders-value"])?;
    let link = pair.link(&["--acls", "--topics", "orders"])?;
    wait_for_acls(&pair, "linked")?;
    assert!(!run(&pair.target, "acl list")?.contains("__subject"));

    link.run(&["alter", "--topics", "orders,_schemas"])?;
    wait_for_output(&pair.target, "acl list", "__subject.orders-value")
}

#[test]
fn a_group_that_is_excluded_later_keeps_its_grant_until_the_source_revokes_it() -> Result<()> {
    let (pair, _) = with_acls(&["orders"], &["alice read group billing"])?;
    let link = pair.link(&["--acls"])?;
    wait_for_acls(&pair, "linked")?;

    link.run(&["alter", "--exclude-groups", "billing"])?;
    wait_for_acls(&pair, "excluded")?;
    names(&pair.target, "acl list", 0, "User:alice")?;

    run(&pair.source, "acl remove --principal alice --yes")?;
    wait_for_acls(&pair, "revoked")?;
    assert!(!run(&pair.target, "acl list")?.contains("User:alice"));
    Ok(())
}

#[test]
fn a_cluster_that_is_open_by_default_gets_no_topic_before_its_acls() -> Result<()> {
    let open = guarded().set("allow.everyone.if.no.acl.found", "true");
    let (mut pair, link) = link_as_user_to(&open, &["orders"], &[])?;
    link.run(&["alter", "--acls"])?;
    wait_for_finding(&link, "problem", "CLUSTER_AUTHORIZATION_FAILED")?;

    fill(&mut pair.source, &["wages"])?;
    wait_for_finding(&link, "problem", "wages")?;
    assert!(!has_topic(&pair.target, "wages")?);

    run(&pair.source, "acl add link describe cluster")?;
    pair.wait_for_bounds("wages")
}

#[test]
fn a_copy_that_is_open_for_lack_of_an_acl_is_named() -> Result<()> {
    let mut pair = Pair::start(&guarded(), &guarded().set("allow.everyone.if.no.acl.found", "true"))?;
    fill(&mut pair.source, &["wages"])?;

    let checked = json(&pair.target, &format!("link check --acls --source {}", pair.source.bootstrap()))?;
    assert!(has_finding(&checked, "warning", "wages: no ACL applies"), "{checked:#}");
    wait_for_finding(&pair.link(&["--acls"])?, "warning", "all users may use")
}

#[test]
fn quotas_stay_when_an_empty_source_gets_a_new_topic() -> Result<()> {
    let (mut pair, _) = with_acls(&["orders"], &[])?;
    run(&pair.source, "quota set --user alice producer_byte_rate=1000000")?;
    pair.link(&["--quotas"])?;
    pair.wait_for_bounds("orders")?;

    lose_disk(&mut pair.source)?;
    fill(&mut pair.source, &["heartbeat"])?;
    pair.wait_for_bounds("heartbeat")?;
    holds("Alice has her quota", || Ok(run(&pair.target, "quota list")?.contains("alice")))
}
