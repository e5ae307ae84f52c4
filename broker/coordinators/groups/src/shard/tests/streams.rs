//! Streams groups, with simulated clients.

use std::collections::{BTreeMap, BTreeSet};

use millrace_metadata::record::{ConfigResource, Record, ResourceKind};
use proptest::prelude::*;

use super::consumer::{assert_retention_starts_now, fail_over, with_topic};
use super::*;
use crate::streams::*;

fn internal(name: &str, partitions: i32) -> Vec<TopicInfo> {
    vec![TopicInfo { name: name.into(), partitions, ..TopicInfo::default() }]
}

/// Repartitions `t` into `r`, and joins that with `u` into the store `c`. Listed against the data flow.
fn topology() -> Topology {
    let join = Subtopology {
        subtopology_id: "1".into(),
        source_topics: vec!["u".into()],
        repartition_source_topics: internal("r", 0),
        state_changelog_topics: internal("c", 0),
        copartition_groups: vec![CopartitionGroup {
            source_topics: vec![0],
            repartition_source_topics: vec![0],
            ..Default::default()
        }],
        ..Subtopology::default()
    };
    let (source_topics, repartition_sink_topics) = (vec!["t".into()], vec!["r".into()]);
    let first =
        Subtopology { subtopology_id: "0".into(), source_topics, repartition_sink_topics, ..Subtopology::default() };
    Topology { epoch: 0, subtopologies: vec![join, first] }
}

fn create(h: &Harness, name: &str, partitions: i32) {
    h.images.send_modify(|image| {
        let (image, topic) = (Arc::make_mut(image), TopicId([name.as_bytes()[0]; 16]));
        image.index += 1;
        image.apply(&Record::Topic { name: name.into(), id: topic });
        (0..partitions).for_each(|index| image.apply(&Record::Partition { topic, index, partition: Box::default() }));
    });
}

fn statuses(response: &StreamsHeartbeatResponse) -> Vec<Status> {
    Vec::from_iter(response.statuses.iter().map(|(status, _)| *status))
}

pub(super) fn ready() -> Harness {
    let h = with_topic(3);
    for name in ["u", "r", "c"] {
        create(&h, name, 4);
    }
    h
}

/// Members `n` and `n + 3` share a process.
pub(super) fn request(n: usize, epoch: i32, owned: &Tasks) -> StreamsHeartbeat {
    StreamsHeartbeat {
        group_id: "g".into(),
        member_id: n.to_string(),
        member_epoch: epoch,
        rebalance_timeout_ms: Some(60_000),
        topology: (epoch == 0).then(topology),
        process_id: Some((n % 3).to_string()),
        endpoint: Some(Endpoint { host: "h".into(), port: n as u16 }),
        owned: Some(owned.clone()),
        ..StreamsHeartbeat::default()
    }
}

pub(super) fn send(h: &mut Harness, request: StreamsHeartbeat) -> Result<StreamsHeartbeatResponse, ErrorCode> {
    h.collect(|shard, now, out| shard.streams_heartbeat(request, now, out)).map_err(|error| error.code)
}

#[derive(Default, Clone)]
struct Client {
    epoch: i32,
    owned: Tasks,
}

/// A fenced client drops its tasks and joins again.
fn step(h: &mut Harness, n: usize, client: &mut Client) {
    match send(h, request(n, client.epoch, &client.owned)) {
        Ok(response) => {
            client.epoch = response.member_epoch;
            client.owned = response.assignment.unwrap_or_else(|| client.owned.clone());
        }
        Err(ErrorCode::FencedMemberEpoch) => *client = Client::default(),
        Err(error) => panic!("{error:?}"),
    }
}

pub(super) fn state(h: &Harness) -> &'static str {
    h.shard.describe_streams_group("g").unwrap().state
}

#[test]
fn a_shared_changelog_is_as_wide_as_its_widest_subtopology() {
    for sources in [["t", "u"], ["u", "t"]] {
        let h = with_topic(3);
        create(&h, "u", 6);
        let subtopologies = sources.map(|source| Subtopology {
            subtopology_id: source.into(),
            source_topics: vec![source.into()],
            state_changelog_topics: internal("c", 0),
            ..Subtopology::default()
        });
        let shared = Topology { epoch: 0, subtopologies: subtopologies.into() };
        let plan = || crate::streams::topology::plan(&shared, &h.images.borrow()).unwrap();
        assert_eq!(Vec::from_iter(plan().missing_topics.iter().map(|topic| topic.partitions)), [6]);

        create(&h, "c", 6);
        assert_eq!(plan().task_counts.iter().sum::<i32>(), 9);
    }
}

#[test]
fn the_threads_of_an_instance_share_one_endpoint_entry() {
    let mut h = ready();
    let mut clients = vec![Client::default(); 4];
    let mut endpoints = Vec::new();
    for _ in 0..6 {
        h.advance(3_000);
        for (n, client) in clients.iter_mut().enumerate() {
            let endpoint = Some(Endpoint { host: "h".into(), port: n as u16 % 2 });
            let heartbeat =
                StreamsHeartbeat { endpoint, endpoints_epoch: -1, ..request(n, client.epoch, &client.owned) };
            let response = send(&mut h, heartbeat).unwrap();
            client.epoch = response.member_epoch;
            client.owned = response.assignment.unwrap_or_else(|| client.owned.clone());
            endpoints = response.endpoints.unwrap();
        }
    }

    assert_eq!(state(&h), "Stable");
    assert_eq!(Vec::from_iter(endpoints.iter().map(|entry| entry.endpoint.port)), [0, 1]);
    let of_store = endpoints.iter().flat_map(|entry| &entry.active).filter(|(topic, _)| topic == "u");
    let mut partitions = Vec::from_iter(of_store.flat_map(|(_, partitions)| partitions.clone()));
    partitions.sort_unstable();
    assert_eq!(partitions, [0, 1, 2, 3]);
}

#[test]
fn a_group_waits_for_its_topics_and_names_those_to_create() {
    let mut h = with_topic(3);
    let joined = send(&mut h, request(0, 0, &Tasks::new())).unwrap();
    assert_eq!(
        (statuses(&joined), state(&h)),
        (vec![Status::AssignmentDelayed, Status::MissingSourceTopics], "NotReady")
    );
    create(&h, "u", 4);
    h.advance(3_000);
    let next = send(&mut h, request(0, joined.member_epoch, &Tasks::new())).unwrap();
    assert_eq!(
        Vec::from_iter(next.missing_topics.iter().map(|topic| (&*topic.name, topic.partitions))),
        [("c", 4), ("r", 4)]
    );
    create(&h, "r", 3);
    h.advance(1_000);
    let next = send(&mut h, request(0, next.member_epoch, &Tasks::new())).unwrap();
    assert_eq!(statuses(&next), [Status::IncorrectlyPartitionedTopics]);
}

#[test]
fn a_join_of_repartitioned_streams_keeps_its_existing_topics() {
    // The source has 3 partitions, and `r` and `c` have 4.
    let mut topology = topology();
    topology.subtopologies[0].source_topics.clear();
    topology.subtopologies[0].copartition_groups[0].source_topics.clear();

    let mut h = ready();
    let joined = send(&mut h, StreamsHeartbeat { topology: Some(topology), ..request(0, 0, &Tasks::new()) }).unwrap();
    assert_eq!(statuses(&joined), [Status::AssignmentDelayed]);
}

#[test]
fn an_invalid_topology_creates_no_group() {
    let changes: [fn(&mut Subtopology); 5] = [
        |sub| sub.source_topics.push("u".into()),
        |sub| sub.copartition_groups[0].source_topics = vec![1],
        |sub| sub.state_changelog_topics = internal("c", 2),
        |sub| sub.repartition_source_topics = internal("never-written", 0),
        |sub| sub.subtopology_id = "0".into(),
    ];
    for change in changes {
        let (mut h, mut topology) = (ready(), topology());
        change(&mut topology.subtopologies[0]);
        let refused = send(&mut h, StreamsHeartbeat { topology: Some(topology), ..request(0, 0, &Tasks::new()) });
        assert_eq!(
            (refused.err(), h.shard.group_count(), h.log.len()),
            (Some(ErrorCode::StreamsInvalidTopology), 0, 0)
        );
    }
}

#[test]
fn old_offsets_are_retained_from_when_the_last_instance_left() {
    let mut h = ready();
    h.commit(commit("", -1, 5));
    send(&mut h, request(0, 0, &Tasks::new())).unwrap();

    h.now_ms += 2 * settings().offsets_retention_ms;
    send(&mut h, request(0, -1, &Tasks::new())).unwrap();
    assert_retention_starts_now(&mut h);
}

#[test]
fn only_members_commit_and_offsets_outlive_the_protocol() {
    let (mut h, mut client) = (ready(), Client::default());
    for _ in 0..2 {
        step(&mut h, 0, &mut client);
        h.advance(3_000);
    }
    let mut try_commit = |member, epoch| {
        let commit = OffsetCommit { unknown_group_error: ErrorCode::GroupIdNotFound, ..commit(member, epoch, 5) };
        h.collect(|shard, now, out| shard.commit(commit, now, out)).err()
    };
    assert_eq!(try_commit("0", client.epoch), None);
    assert_eq!(try_commit("0", client.epoch - 1), Some(ErrorCode::StaleMemberEpoch));
    assert_eq!(try_commit("", -1), Some(ErrorCode::UnknownMemberId));
    let refused = h.join(join(""));
    assert_eq!(h.join_response(refused).unwrap().error, ErrorCode::InconsistentGroupProtocol);
    h.advance(45_000);
    assert_eq!(state(&h), "Empty");
    h.join(join(""));
    fail_over(&mut h);
    assert_eq!((h.shard.describe_streams_group("g"), h.shard.reports()[0].topics.len()), (None, 1));
}

proptest! {
    /// An operation is a heartbeat (0 to 9), a lost response (10, 11), a leave (12) or a failover (13).
    #[test]
    fn no_task_has_two_owners_and_the_group_settles(ops in prop::collection::vec((0..14, 0..4usize), 1..80)) {
        let (mut h, mut clients) = (ready(), vec![Client::default(); 4]);
        let standbys = Record::config(ConfigResource::new(ResourceKind::Group, "g"), "streams.num.standby.replicas", Some("1".into()));
        h.images.send_modify(|image| Arc::make_mut(image).apply(&standbys));
        for (op, n) in ops {
            h.advance(200);
            match op {
                ..10 => step(&mut h, n, &mut clients[n]),
                10 | 11 => drop(send(&mut h, request(n, clients[n].epoch, &clients[n].owned))),
                12 => drop(send(&mut h, request(n, -1, &std::mem::take(&mut clients[n]).owned))),
                _ => {
                    let view = |h: &Harness| h.shard.describe_streams_group("g").map(|g| (g.state, g.epoch, g.members, g.topology));
                    let before = view(&h);
                    fail_over(&mut h);
                    prop_assert_eq!(view(&h), before);
                }
            }
            let (mut active, mut copies) = (BTreeSet::new(), BTreeMap::new());
            for (n, task) in clients.iter().enumerate().flat_map(|(n, client)| client.owned.iter().map(move |task| (n, task))) {
                prop_assert!(task.role == Role::Standby || active.insert(task));
                prop_assert_eq!(copies.insert((n % 3, task.with_role(Role::Active)), n), None);
            }
        }
        for _ in 0..10 {
            h.advance(5_000);
            clients.iter_mut().enumerate().for_each(|(n, client)| step(&mut h, n, client));
        }
        let count = |role| clients.iter().flat_map(|client| &client.owned).filter(|task| task.role == role).count();
        prop_assert_eq!((state(&h), count(Role::Active), count(Role::Standby)), ("Stable", 7, 4));
    }
}
