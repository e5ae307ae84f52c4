//! Static members (KIP-345, KIP-814).

use super::*;

fn stable_static(h: &mut Harness) -> (String, String) {
    let reqs = [h.join(static_join("", "i1")), h.join(static_join("", "i2"))];
    h.advance(6_000);
    let [one, two] = reqs.map(|n| h.join_response(n).unwrap());
    assert!(one.member_id.starts_with("i1-"));
    let leader = one.leader.clone();
    let (leader, other) = if leader == one.member_id { (leader, two.member_id) } else { (leader, one.member_id) };
    h.sync_all(&[leader.clone(), other.clone()], 1);
    (leader, other)
}

fn instance(member: &str) -> &'static str {
    if member.starts_with("i1") { "i1" } else { "i2" }
}

#[test]
fn follower_rejoins_without_a_rebalance() {
    let mut h = Harness::new();
    let (leader, follower) = stable_static(&mut h);
    h.advance(5_000);
    h.heartbeat(&leader, 1);
    let logged = h.log.len();
    let req = h.join(static_join("", instance(&follower)));
    assert_eq!(h.joins[0].2, Release::Committed);
    let response = h.join_response(req).unwrap();
    assert_eq!((response.error, response.generation, response.skip_assignment), (ErrorCode::None, 1, false));
    assert_ne!(response.member_id, follower);
    assert_eq!(response.leader, leader);
    assert_eq!(h.log.len(), logged + 1);
    assert_eq!(h.state(), "Stable");
    // The assignment survives, and the old id is invalid.
    let sync_req = h.sync(sync(&response.member_id, 1));
    assert_eq!(h.sync_response(sync_req).unwrap().assignment, Bytes::from(format!("to {follower}")));
    assert_eq!(h.heartbeat(&follower, 1), ErrorCode::UnknownMemberId);
    let fenced = OffsetCommit { instance_id: Some(instance(&follower).into()), ..commit(&follower, 1, 3) };
    assert_eq!(h.commit(fenced), ErrorCode::FencedInstanceId);
}

#[test]
fn leader_rejoins_and_skips_the_assignment() {
    let mut h = Harness::new();
    let (leader, _) = stable_static(&mut h);
    let req = h.join(static_join("", instance(&leader)));
    let response = h.join_response(req).unwrap();
    assert!(response.skip_assignment);
    assert_eq!((&response.leader, response.members.len()), (&response.member_id, 2));
}

#[test]
fn leader_that_cannot_skip_the_assignment_receives_the_old_leader_id() {
    let mut h = Harness::new();
    let (leader, _) = stable_static(&mut h);
    let old = JoinRequest { supports_skipping_assignment: false, ..static_join("", instance(&leader)) };
    let req = h.join(old);
    let response = h.join_response(req).unwrap();
    assert!(!response.skip_assignment);
    assert_eq!((response.leader, response.members.len()), (leader, 0));
}

#[test]
fn changed_protocol_selection_triggers_a_rebalance() {
    let mut h = Harness::new();
    let req = h.join(JoinRequest { protocols: protocols(&["a", "b"]), ..static_join("", "i1") });
    h.advance(3_000);
    let id = h.join_response(req).unwrap().member_id;
    h.sync(sync(&id, 1));
    let req = h.join(JoinRequest { protocols: protocols(&["b", "a"]), ..static_join("", "i1") });
    let response = h.join_response(req).unwrap();
    assert_eq!((response.generation, response.protocol.as_deref()), (2, Some("b")));
}

#[test]
fn parked_requests_of_a_replaced_member_are_fenced() {
    let mut h = Harness::new();
    let (leader, follower) = stable_static(&mut h);
    let waiting = h.join(static_join(&leader, instance(&leader)));
    assert_eq!(h.state(), "PreparingRebalance");
    let again = h.join(static_join("", instance(&leader)));
    assert_eq!(h.join_response(waiting).unwrap().error, ErrorCode::FencedInstanceId);
    assert_eq!(h.join_response(again), None);
    h.join(static_join(&follower, instance(&follower)));
    let response = h.join_response(again).unwrap();
    assert_eq!((response.generation, response.members.len()), (2, 2));
}

#[test]
fn replacement_in_completing_rebalance_restarts_the_rebalance() {
    let mut h = Harness::new();
    let req = h.join(static_join("", "i1"));
    h.advance(3_000);
    h.join_response(req).unwrap();
    let req = h.join(static_join("", "i1"));
    assert_eq!(h.join_response(req).unwrap().generation, 2);
}

#[test]
fn wrong_member_id_for_an_instance_is_fenced() {
    let mut h = Harness::new();
    let (leader, _) = stable_static(&mut h);
    let req = h.join(static_join("i1-unknown", "i1"));
    assert_eq!(h.join_response(req).unwrap().error, ErrorCode::FencedInstanceId);
    let req = h.join(static_join("unknown", "i9"));
    assert_eq!(h.join_response(req).unwrap().error, ErrorCode::UnknownMemberId);
    assert_eq!(h.leave("unknown", Some(instance(&leader))), ErrorCode::FencedInstanceId);
}

#[test]
fn members_are_removed_by_instance_id() {
    let mut h = Harness::new();
    let (leader, follower) = stable_static(&mut h);
    assert_eq!(h.leave("", Some("i9")), ErrorCode::UnknownMemberId);
    assert_eq!(h.leave("", None), ErrorCode::UnknownMemberId);
    assert_eq!(h.leave("", Some(instance(&follower))), ErrorCode::None);
    assert_eq!(h.state(), "PreparingRebalance");
    assert_eq!(h.leave(&leader, Some(instance(&leader))), ErrorCode::None);
    assert_eq!(h.state(), "Empty");
}

#[test]
fn absent_static_member_remains_until_its_session_expires() {
    let mut h = Harness::new();
    let (leader, follower) = stable_static(&mut h);
    let join_long = |id: &str| JoinRequest {
        session_timeout_ms: 100_000,
        rebalance_timeout_ms: 9_000,
        ..static_join(id, instance(id))
    };
    h.join(join_long(&leader));
    h.join(join_long(&follower));
    assert_eq!(h.state(), "CompletingRebalance");
    h.joins.clear();
    h.sync_all(&[leader.clone(), follower.clone()], 2);
    // The leader rejoins. The follower does not, and remains a member.
    let req = h.join(join_long(&leader));
    h.advance(9_000);
    let response = h.join_response(req).unwrap();
    assert_eq!((response.generation, response.members.len()), (3, 2));
}
