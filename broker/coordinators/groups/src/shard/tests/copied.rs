//! The offsets that a link commits.

use millrace_metadata::Record;
use millrace_metadata::features::{LINK_COMPARISONS, MILLRACE_VERSION};
use millrace_metadata::link::{COPIED_OFFSET_EPOCH, CopyState, MOVED_OFFSET_EPOCH, TopicCopy};

use super::*;

const TOPIC: TopicId = TopicId([7; 16]);
const WEEK: i64 = 7 * 24 * 3_600_000;

fn with_copy() -> Harness {
    let h = Harness::new();
    h.images.send_modify(|image| Arc::make_mut(image).apply(&Record::Topic { name: "t".into(), id: TOPIC }));
    set_state(&h, CopyState::Copying);
    h
}

fn set_state(h: &Harness, state: CopyState) {
    let copy = TopicCopy {
        link: 1,
        source_id: TopicId::ZERO,
        state,
        version: 0,
        since_ms: h.now_ms,
        reason: None,
        caught_up_ms: 0,
        tombstone_retention_ms: 0,
        promoted_ends: Vec::new(),
    };
    let record = Record::TopicCopy { topic: TOPIC, copy: Some(Box::new(copy)) };
    h.images.send_modify(|image| Arc::make_mut(image).apply(&record));
}

fn by_link(offset: i64, leader_epoch: i32) -> OffsetCommit {
    let mut commit = commit("", -1, offset);
    commit.topics[0].partitions[0].leader_epoch = leader_epoch;
    commit
}

/// Returns the offset afterwards.
fn copy(h: &mut Harness, offset: i64, leader_epoch: i32) -> i64 {
    assert_eq!(h.commit(by_link(offset, leader_epoch)), ErrorCode::None);
    h.committed("t")
}

#[test]
fn a_copied_offset_follows_rewinds_and_shows_no_leader_epoch() {
    let mut h = with_copy();

    for (offset, leader_epoch) in [(5, COPIED_OFFSET_EPOCH), (9, MOVED_OFFSET_EPOCH), (3, MOVED_OFFSET_EPOCH)] {
        assert_eq!(copy(&mut h, offset, leader_epoch), offset);

        let all = h.shard.fetch(&OffsetFetch { group_id: "g".into(), member: None, topics: None });
        assert_eq!(all[0].partitions[0].leader_epoch, -1);
    }
}

#[test]
fn an_application_that_has_moved_here_keeps_its_progress() {
    let mut h = with_copy();
    h.commit(commit("", -1, 20));

    assert_eq!(copy(&mut h, 10, COPIED_OFFSET_EPOCH), 20);
    assert_eq!(copy(&mut h, 30, COPIED_OFFSET_EPOCH), 30);

    // The group is active at the source again.
    h.commit(commit("", -1, 40));
    assert_eq!(copy(&mut h, 31, MOVED_OFFSET_EPOCH), 31);
}

#[test]
fn any_change_at_the_source_replaces_the_commit_of_a_trial_run() {
    for is_copied_first in [true, false] {
        let mut h = with_copy();
        let level = Record::FeatureLevel { name: MILLRACE_VERSION.into(), level: LINK_COMPARISONS };
        h.images.send_modify(|image| Arc::make_mut(image).apply(&level));
        if is_copied_first {
            copy(&mut h, 70, COPIED_OFFSET_EPOCH);
        }
        h.commit(commit("", -1, 600));
        assert_eq!(copy(&mut h, 70, COPIED_OFFSET_EPOCH), 600);

        h.commit(commit("", -1, 700));
        assert_eq!(copy(&mut h, 210, COPIED_OFFSET_EPOCH), 210);
    }
}

#[test]
fn a_deletion_at_the_source_spares_a_group_that_is_in_use_here() {
    let mut h = with_copy();
    copy(&mut h, 5, COPIED_OFFSET_EPOCH);
    assert_eq!(copy(&mut h, -1, COPIED_OFFSET_EPOCH), -1);

    h.commit(commit("", -1, 20));
    assert_eq!(copy(&mut h, -1, COPIED_OFFSET_EPOCH), 20);
}

#[test]
fn a_group_with_members_refuses_a_link() {
    let mut h = with_copy();
    h.stable(1);

    for leader_epoch in [COPIED_OFFSET_EPOCH, MOVED_OFFSET_EPOCH] {
        assert_eq!(h.commit(by_link(5, leader_epoch)), ErrorCode::UnknownMemberId);
    }
    assert_eq!(h.committed("t"), -1);
}

#[test]
fn a_commit_that_arrives_after_the_promotion_is_dropped() {
    let mut h = with_copy();
    set_state(&h, CopyState::Promoting);
    assert_eq!(copy(&mut h, 5, MOVED_OFFSET_EPOCH), 5);

    set_state(&h, CopyState::Promoted);
    let written = h.log.len();
    assert_eq!(copy(&mut h, 9, COPIED_OFFSET_EPOCH), 5);
    assert_eq!(copy(&mut h, 2, MOVED_OFFSET_EPOCH), 5);
    assert_eq!(h.log.len(), written);
}

#[test]
fn retention_begins_with_the_promotion() {
    let mut h = with_copy();
    copy(&mut h, 5, COPIED_OFFSET_EPOCH);
    h.now_ms += 2 * WEEK;
    h.expire();
    assert_eq!(h.committed("t"), 5);

    set_state(&h, CopyState::Promoted);
    h.now_ms += WEEK - 1;
    h.expire();
    assert_eq!(h.committed("t"), 5);

    h.now_ms += 1;
    h.expire();
    assert_eq!(h.committed("t"), -1);
}
