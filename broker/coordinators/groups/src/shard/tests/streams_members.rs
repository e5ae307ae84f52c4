//! What the members of streams groups send since Kafka 4.4: instance ids, task offsets and client tags.

use millrace_metadata::record::{ConfigResource, Record, ResourceKind};

use super::consumer::fail_over;
use super::streams::{ready, request, send, state};
use super::*;
use crate::streams::*;

const INITIAL_DELAY_MS: i64 = 3_000;
const LEAVE_STATIC: i32 = -2;

/// A heartbeat of member `n` of instance `i`, whose process id survives restarts.
fn of_instance(n: usize, epoch: i32) -> StreamsHeartbeat {
    StreamsHeartbeat { instance_id: Some("i".into()), process_id: Some("p".into()), ..request(n, epoch, &Tasks::new()) }
}

/// A stable group whose only member is 0 of instance `i`, and the response that has its tasks.
fn with_static_member() -> (Harness, StreamsHeartbeatResponse) {
    let mut h = ready();
    let joined = send(&mut h, of_instance(0, 0)).unwrap();
    h.advance(INITIAL_DELAY_MS);

    let assigned = send(&mut h, of_instance(0, joined.member_epoch)).unwrap();
    assert_eq!(assigned.assignment.as_ref().map(Tasks::len), Some(7));
    (h, assigned)
}

fn describe(h: &Harness) -> StreamsGroupDescription {
    h.shard.describe_streams_group("g").unwrap()
}

fn configure(h: &Harness, key: &str, value: &str) {
    let record = Record::config(ConfigResource::new(ResourceKind::Group, "g"), key, Some(value.into()));
    h.images.send_modify(|image| Arc::make_mut(image).apply(&record));
}

#[test]
fn a_restarted_static_member_gets_its_tasks_without_a_rebalance() {
    let (mut h, before) = with_static_member();
    assert_eq!(send(&mut h, of_instance(0, LEAVE_STATIC)).unwrap().member_epoch, LEAVE_STATIC);
    fail_over(&mut h);

    let after = send(&mut h, of_instance(1, 0)).unwrap();
    assert_eq!((after.member_epoch, &after.assignment), (before.member_epoch, &before.assignment));
    assert_eq!(Vec::from_iter(after.endpoints.unwrap().iter().map(|it| it.endpoint.port)), [1]);

    let members = describe(&h).members;
    fail_over(&mut h);
    assert_eq!((state(&h), members.len()), ("Stable", 1));
    assert_eq!(describe(&h).members, members);
    assert_eq!(send(&mut h, of_instance(0, before.member_epoch)).err(), Some(ErrorCode::FencedInstanceId));
}

#[test]
fn an_instance_id_belongs_to_one_running_member() {
    let (mut h, assigned) = with_static_member();
    let epoch = assigned.member_epoch;
    let unknown = StreamsHeartbeat { instance_id: Some("other".into()), ..of_instance(0, epoch) };

    assert_eq!(send(&mut h, of_instance(1, 0)).err(), Some(ErrorCode::UnreleasedInstanceId));
    assert_eq!(send(&mut h, of_instance(1, LEAVE_STATIC)).err(), Some(ErrorCode::FencedInstanceId));
    assert_eq!(send(&mut h, unknown).err(), Some(ErrorCode::UnknownMemberId));
    assert_eq!(send(&mut h, request(0, LEAVE_STATIC, &Tasks::new())).err(), Some(ErrorCode::InvalidRequest));
    assert_eq!(send(&mut h, of_instance(0, 0)).unwrap().assignment, assigned.assignment, "a repeated join");

    send(&mut h, of_instance(0, LEAVE_STATIC)).unwrap();
    assert_eq!(send(&mut h, of_instance(0, epoch)).err(), Some(ErrorCode::FencedMemberEpoch));
    h.advance(45_000);
    assert_eq!(state(&h), "Empty");
}

#[test]
fn a_shutdown_ends_when_all_static_members_have_left() {
    let (mut h, _) = with_static_member();
    send(&mut h, StreamsHeartbeat { shutdown: true, ..of_instance(0, LEAVE_STATIC) }).unwrap();

    assert_eq!(send(&mut h, of_instance(1, 0)).unwrap().statuses, []);
}

fn position(partition: i32, offset: i64) -> TaskOffset {
    TaskOffset { subtopology: "1".into(), partition, offset }
}

fn reporting(n: usize, positions: Vec<TaskOffset>) -> StreamsHeartbeat {
    let offsets = ReportedOffsets { positions: Some(positions), ends: None };
    StreamsHeartbeat { offsets, ..request(n, 0, &Tasks::new()) }
}

#[test]
fn a_task_goes_to_the_member_with_its_most_recent_state() {
    for (offsets, owner) in [([9, 5], 0), ([5, 9], 1)] {
        let mut h = ready();
        let joined = send(&mut h, reporting(0, vec![position(2, offsets[0])])).unwrap();
        send(&mut h, reporting(1, vec![position(2, offsets[1])])).unwrap();
        h.advance(INITIAL_DELAY_MS);
        send(&mut h, request(0, joined.member_epoch, &Tasks::new())).unwrap();

        let members = describe(&h).members;
        let task = Task { subtopology: "1".into(), partition: 2, role: Role::Active };
        assert!(members[owner].target.contains(&task), "{members:?}");
        assert_eq!(members[0].offsets.positions, Some(vec![position(2, offsets[0])]));
    }
}

#[test]
fn task_offsets_name_each_task_once() {
    let refused = send(&mut ready(), reporting(0, vec![position(2, 1), position(2, 3)]));

    assert_eq!(refused.err(), Some(ErrorCode::InvalidRequest));
}

#[test]
fn a_member_learns_the_groups_settings_and_the_tags_that_it_lacks() {
    let mut h = ready();
    configure(&h, "streams.rack.aware.assignment.tags", "zone, cell");
    configure(&h, "streams.acceptable.recovery.lag", "7");

    let tags = Some(vec![KeyValue { key: "zone".into(), value: "a".into() }]);
    let joined = send(&mut h, StreamsHeartbeat { tags, ..request(0, 0, &Tasks::new()) }).unwrap();
    let (status, detail) = joined.statuses.last().unwrap();

    assert_eq!((*status, detail.contains("[cell]")), (Status::MissingClientTags, true), "{detail}");
    assert_eq!((joined.acceptable_recovery_lag, joined.task_offset_interval_ms), (Some(7), 60_000));
}
