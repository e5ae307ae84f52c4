//! Groups neither skip nor repeat records when they move.

use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::{GroupId, OffsetCommitRequest, OffsetFetchRequest, TopicName};

use super::fixture::*;
use super::*;
use crate::link_kafka::writer::Writer;

/// Links `orders`, and waits until these groups have their offset 10 here.
fn following(groups: &[&str]) -> Result<(Pair, Link)> {
    let pair = filled(&["orders"])?;
    let link = pair.link(&[])?;
    follow(&pair, groups)?;
    Ok((pair, link))
}

#[test]
fn an_offset_that_moved_unseen_at_the_source_replaces_that_of_a_trial_run() -> Result<()> {
    let (mut pair, link) = following(&["billing", "ahead"])?;
    link.run(&["pause"])?;
    commit(&pair.target, "billing", "orders", 70)?;
    commit(&pair.target, "ahead", "orders", 70)?;
    pair.target.restart(1)?;
    commit(&pair.source, "billing", "orders", 21)?;
    link.run(&["resume"])?;

    let promoted = json(&pair.target, "link promote old --yes")?;
    assert_eq!(committed(&pair.target, "billing", "orders")?, Some(21));
    assert_eq!(committed(&pair.target, "ahead", "orders")?, Some(70));
    assert!(promoted["warnings"].to_string().contains("ahead"), "{promoted:#}");
    Ok(())
}

#[test]
fn a_trial_run_that_still_has_members_delays_a_move_and_a_promotion() -> Result<()> {
    let (pair, link) = following(&["billing"])?;
    commit(&pair.target, "billing", "orders", 70)?;
    let trial = member(&pair.target, "billing", "orders")?;
    commit(&pair.source, "billing", "orders", 21)?;

    names(&pair.target, "link move-group old billing --max-wait 1", 1, "billing")?;
    fails(&pair.target, "link promote old --yes --max-wait 5", 1)?;
    drop(trial);
    link.promote()?;
    assert_eq!(committed(&pair.target, "billing", "orders")?, Some(21));
    Ok(())
}

#[test]
fn an_input_offset_waits_for_results_in_a_topic_that_the_source_hides() -> Result<()> {
    let (pair, link) = link_as_user(&["orders", "results"], &[])?;
    let application = Writer::transactional(&pair.source, "application")?;
    application.write("results", 0, 0..10)?;
    application.commit()?;
    follow(&pair, &["billing"])?;
    run(&pair.source, "acl add link all topic results --deny --yes")?;
    wait_for_error(&link, "results")?;

    application.write("results", 0, 10..22)?;
    application.add_offset(&pair.source, "billing", "orders", 22)?;
    application.commit()?;
    holds("billing is at 10", || Ok(committed(&pair.target, "billing", "orders")? == Some(10)))
}

#[test]
fn a_move_deletes_the_offset_of_a_trial_run_that_also_read_a_local_topic() -> Result<()> {
    let mut pair = filled(&["orders", "returns"])?;
    pair.link(&[])?;
    follow(&pair, &["billing"])?;
    pair.wait_for_bounds("returns")?;
    fill(&mut pair.target, &["local"])?;
    commit(&pair.target, "billing", "local", 5)?;
    commit(&pair.target, "billing", "returns", 70)?;

    run(&pair.target, "link move-group old billing --max-wait 20")?;
    assert_eq!(committed(&pair.target, "billing", "returns")?, Some(-1));
    assert_eq!(committed(&pair.target, "billing", "local")?, Some(5));
    Ok(())
}

#[test]
fn a_move_deletes_no_offset_of_a_group_that_has_moved_through_another_link() -> Result<()> {
    let pair = filled(&["orders", "returns", "refunds"])?;
    pair.link(&["--topics", "orders"])?;
    follow(&pair, &["billing"])?;
    run(&pair.target, "link move-group old billing")?;

    commit(&pair.source, "billing", "returns", 20)?;
    link_other(&pair, "--topics returns,refunds")?;
    pair.wait_for_bounds("refunds")?;
    wait_for_offset(&pair.target, "billing", "returns", 20)?;
    commit(&pair.target, "billing", "refunds", 70)?;

    names(&pair.target, "link move-group other billing --max-wait 3", 1, "refunds")?;
    run(&pair.target, "link move-group other billing --keep-offsets")?;
    assert_eq!(committed(&pair.target, "billing", "refunds")?, Some(70));
    Ok(())
}

#[test]
fn a_move_with_one_bad_name_moves_no_group() -> Result<()> {
    let pair = filled(&["orders", "uncopied"])?;
    commit(&pair.source, "excluded", "orders", 10)?;
    commit(&pair.source, "unrelated", "uncopied", 10)?;
    pair.link(&["--topics", "orders", "--exclude-groups", "excluded"])?;
    follow(&pair, &["billing"])?;

    for (bad, offset) in [("biling", 20), ("excluded", 30), ("unrelated", 40)] {
        let refusal = format!("copies no offsets of the group {bad}");
        names(&pair.target, &format!("link move-group old billing {bad}"), 1, &refusal)?;
        commit(&pair.source, "billing", "orders", offset)?;
        wait_for_offset(&pair.target, "billing", "orders", offset)?;
    }
    Ok(())
}

#[test]
fn a_move_cannot_be_repeated_after_later_commits_at_the_source() -> Result<()> {
    let (pair, _link) = following(&["billing"])?;
    run(&pair.target, "link move-group old billing")?;
    commit(&pair.target, "billing", "orders", 90)?;
    run(&pair.target, "link move-group old billing")?;

    commit(&pair.source, "billing", "orders", 50)?;
    names(&pair.target, "link move-group old billing", 1, "--back")?;
    assert_eq!(committed(&pair.target, "billing", "orders")?, Some(90));
    Ok(())
}

#[test]
fn a_moved_group_has_its_last_offsets_and_follows_the_source_only_when_moved_back() -> Result<()> {
    let (mut pair, link) = following(&["billing"])?;
    let consumer = member(&pair.source, "billing", "orders")?;
    names(&pair.target, "link move-group old biling --dry-run", 1, "biling")?;
    run(&pair.target, "link status old")?;
    run(&pair.target, "link move-group old billing --dry-run")?;
    names(&pair.target, "link move-group old billing --max-wait 1", 1, "billing")?;

    drop(consumer);
    commit(&pair.source, "billing", "orders", 30)?;
    run(&pair.target, "link move-group old billing")?;
    assert_eq!(committed(&pair.target, "billing", "orders")?, Some(30));
    run(&pair.target, "link status old")?;

    pair.target.stop(1)?;
    commit(&pair.source, "billing", "orders", 50)?;
    pair.target.start_node(1)?;
    wait_for_finding(&link, "problem", "billing")?;
    follow(&pair, &["witness"])?;
    assert_eq!(committed(&pair.target, "billing", "orders")?, Some(30));

    run(&pair.target, "link move-group old billing --back")?;
    wait_for_offset(&pair.target, "billing", "orders", 50)?;
    link.promote()
}

#[test]
fn an_input_offset_is_not_copied_before_the_results_that_were_committed_with_it() -> Result<()> {
    let (mut pair, _link) = following(&["billing"])?;
    pair.source.create_topic("results", 1, 1, &[])?;
    pair.wait_for_bounds("results")?;
    let blocker = Writer::transactional(&pair.source, "blocker")?;
    blocker.write("results", 0, 900..901)?;

    let application = Writer::transactional(&pair.source, "application")?;
    application.write("results", 0, 10..22)?;
    application.add_offset(&pair.source, "billing", "orders", 22)?;
    application.commit()?;
    holds("billing is at 10", || Ok(committed(&pair.target, "billing", "orders")? == Some(10)))?;

    // Without an offset, this group would start at the end.
    commit(&pair.source, "newcomer", "orders", 40)?;
    wait_for_offset(&pair.target, "newcomer", "orders", 0)?;

    let promoted = json(&pair.target, "link promote old --force --yes")?;
    assert_eq!(committed(&pair.target, "billing", "orders")?, Some(10));
    assert!(promoted["left_behind"].to_string().contains("billing"), "{promoted:#}");
    Ok(())
}

#[test]
fn a_denied_topic_without_transactions_does_not_hold_back_offsets_for_long() -> Result<()> {
    let (pair, link) = link_as_user(&["orders", "secrets"], &[])?;
    pair.wait_for_bounds("secrets")?;
    follow(&pair, &["billing"])?;
    run(&pair.source, "acl add link read topic secrets --deny --yes")?;
    wait_for_error(&link, "secrets")?;

    append(&pair.source, "secrets")?;
    commit(&pair.source, "billing", "orders", 20)?;
    wait_for_offset(&pair.target, "billing", "orders", 20)
}

#[test]
fn the_last_committed_offset_is_copied_while_another_is_pending() -> Result<()> {
    let pair = filled(&["orders"])?;
    commit(&pair.source, "billing", "orders", 10)?;
    let application = Writer::transactional(&pair.source, "application")?;
    application.add_offset(&pair.source, "billing", "orders", 20)?;

    pair.link(&[])?;
    wait_for_offset(&pair.target, "billing", "orders", 10)
}

#[test]
fn a_group_that_the_source_hides_is_reported_and_the_others_continue() -> Result<()> {
    let (mut pair, link) = link_as_user(&["orders"], &[])?;
    follow(&pair, &["audit", "billing"])?;
    run(&pair.source, "acl add link describe group audit --deny --yes")?;

    for offset in [20, 30] {
        commit(&pair.source, "billing", "orders", offset)?;
        wait_for_offset(&pair.target, "billing", "orders", offset)?;
        wait_for_finding(&link, "problem", "audit")?;
        pair.target.restart(1)?;
    }

    wait_for_offset(&pair.target, "audit", "orders", 10)?;
    names(&pair.target, "link promote old --yes --max-wait 4", 1, "audit")
}

#[test]
fn offset_metadata_above_the_limit_of_this_cluster_is_copied() -> Result<()> {
    let mut pair = Pair::start(&nodes(1), &nodes(1).set("offset.metadata.max.bytes", "10"))?;
    fill(&mut pair.source, &["orders"])?;
    commit(&pair.source, "billing", "orders", 10)?;

    let group = GroupId("billing".into());
    let metadata = "longer than ten bytes";
    let partition = OffsetCommitRequestPartition::default().with_committed_metadata(Some(metadata.into()));
    let topic = OffsetCommitRequestTopic::default()
        .with_name(TopicName("orders".into()))
        .with_partitions(vec![partition.with_committed_offset(20)]);
    let request = OffsetCommitRequest::default().with_group_id(group.clone()).with_topics(vec![topic]);
    assert_eq!(pair.source.connect(1)?.request(8, &request)?.topics[0].partitions[0].error_code, 0);

    pair.link(&[])?;
    wait_for_offset(&pair.target, "billing", "orders", 20)?;
    let request = OffsetFetchRequest::default().with_group_id(group).with_topics(None);
    let fetched = pair.target.connect(1)?.request(7, &request)?;
    assert_eq!(fetched.topics[0].partitions[0].metadata.as_deref(), Some(metadata));
    Ok(())
}

#[test]
fn a_group_that_the_source_deletes_loses_its_offsets_unless_it_was_used_here() -> Result<()> {
    let groups = ["committed", "joined", "obsolete"];
    let (pair, link) = following(&groups)?;
    commit(&pair.target, "committed", "orders", 70)?;
    drop(member(&pair.target, "joined", "orders")?);
    run(&pair.source, &format!("group delete {} --yes", groups.join(" ")))?;

    wait_for_offset(&pair.target, "obsolete", "orders", -1)?;
    link.promote()?;
    assert_eq!(committed(&pair.target, "committed", "orders")?, Some(70));
    assert_eq!(committed(&pair.target, "joined", "orders")?, Some(10));
    Ok(())
}

#[test]
fn the_settings_of_a_group_follow_the_source() -> Result<()> {
    let (pair, _link) = following(&["billing"])?;
    let key = "consumer.session.timeout.ms";

    for value in ["50000", "55000"] {
        run(&pair.source, &format!("config set group billing {key}={value}"))?;
        assert!(has_setting(&pair.source, "group billing", key, value)?);
        until("the setting", || has_setting(&pair.target, "group billing", key, value))?;
    }

    run(&pair.source, &format!("config unset group billing {key}"))?;
    until("the setting's removal", || Ok(!has_setting(&pair.target, "group billing", key, "55000")?))
}

#[test]
fn offsets_are_copied_although_both_clusters_close_idle_connections_between_rounds() -> Result<()> {
    let plan = nodes(1).set("connections.max.idle.ms", "2000");
    let mut pair = Pair::start(&plan, &plan)?;
    fill(&mut pair.source, &["orders"])?;
    Link::create(&pair.target, &pair.source.bootstrap(), &["-c", "refresh.topics.interval.seconds=4"])?;

    for offset in [10, 20] {
        commit(&pair.source, "billing", "orders", offset)?;
        wait_for_offset(&pair.target, "billing", "orders", offset)?;
    }
    Ok(())
}
