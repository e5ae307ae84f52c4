//! Property test: random sequences of requests and timeouts.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::reload::{reload, view};
use super::*;

const CLIENTS: usize = 5;

#[derive(Debug, Clone)]
enum Step {
    Join { client: usize, protocols: usize },
    Sync(usize),
    Heartbeat(usize),
    Commit(usize),
    Leave(usize),
    Advance(i64),
    Expire,
}

fn step() -> impl Strategy<Value = Step> {
    let client = 0..CLIENTS;
    prop_oneof![
        4 => (client.clone(), 0usize..3).prop_map(|(client, protocols)| Step::Join { client, protocols }),
        4 => client.clone().prop_map(Step::Sync),
        2 => client.clone().prop_map(Step::Heartbeat),
        3 => client.clone().prop_map(Step::Commit),
        1 => client.prop_map(Step::Leave),
        4 => prop_oneof![0i64..200, 2_000i64..12_000, 50_000i64..70_000].prop_map(Step::Advance),
        1 => Just(Step::Expire),
    ]
}

/// A client's view of the group, built only from its responses.
#[derive(Debug, Default, Clone)]
struct Client {
    member_id: String,
    generation: i32,
    is_leader: bool,
    members: Vec<String>,
    waiting_joins: BTreeSet<u32>,
    waiting_syncs: BTreeSet<u32>,
}

struct Simulation {
    harness: Harness,
    clients: Vec<Client>,
    /// The leader and the assignments of each generation.
    leaders: BTreeMap<i32, String>,
    assigned: BTreeMap<(i32, String), Bytes>,
    next_offset: i64,
    last_committed: i64,
    responded: BTreeSet<u32>,
}

impl Simulation {
    fn new() -> Simulation {
        Simulation {
            harness: Harness::new(),
            clients: vec![Client::default(); CLIENTS],
            leaders: BTreeMap::new(),
            assigned: BTreeMap::new(),
            next_offset: 0,
            last_committed: -1,
            responded: BTreeSet::new(),
        }
    }

    /// Even clients are static members. The first two use an old request version.
    fn request(&self, client: usize, choice: usize) -> JoinRequest {
        let names: &[&str] = [&["a", "b"][..], &["b", "a"], &["b"]][choice];
        let request = JoinRequest { protocols: protocols(names), ..join(&self.clients[client].member_id) };
        JoinRequest {
            instance_id: client.is_multiple_of(2).then(|| format!("i{client}")),
            require_known_member_id: client > 1,
            supports_skipping_assignment: client > 1,
            rebalance_timeout_ms: 20_000 + 10_000 * client as i32,
            ..request
        }
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Join { client, protocols } => {
                let request = self.request(client, protocols);
                let req = self.harness.join(request);
                self.clients[client].waiting_joins.insert(req);
            }
            Step::Sync(client) => self.sync(client),
            Step::Heartbeat(client) => {
                let Client { member_id, generation, .. } = self.clients[client].clone();
                let error = self.harness.heartbeat(&member_id, generation);
                if matches!(error, ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration) {
                    self.reset(client);
                }
            }
            Step::Commit(client) => self.commit(client),
            Step::Leave(client) => {
                let id = self.clients[client].member_id.clone();
                self.harness.leave(&id, None);
                self.reset(client);
            }
            Step::Advance(ms) => self.harness.advance(ms),
            Step::Expire => self.harness.expire(),
        }
        self.take_responses();
        if self.harness.state() == "Dead" {
            // The group was removed, so the next group with this id starts at generation 1.
            self.leaders.clear();
            self.assigned.clear();
            self.last_committed = -1;
        }
    }

    /// Resets the client's membership. Its parked requests must still get a response.
    fn reset(&mut self, client: usize) {
        let kept = std::mem::take(&mut self.clients[client]);
        self.clients[client].waiting_joins = kept.waiting_joins;
        self.clients[client].waiting_syncs = kept.waiting_syncs;
    }

    fn sync(&mut self, client: usize) {
        let Client { member_id, generation, is_leader, members, .. } = self.clients[client].clone();
        let mut request = sync(&member_id, generation);
        if is_leader {
            let to = |id: &String| (id.clone(), Bytes::from(format!("{generation} {id} by {member_id}")));
            request.assignments = members.iter().map(to).collect();
        } else {
            // The coordinator must ignore a follower's assignment.
            request.assignments = vec![(member_id.clone(), Bytes::from_static(b"forged"))];
        }
        let req = self.harness.sync(request);
        self.clients[client].waiting_syncs.insert(req);
    }

    fn commit(&mut self, client: usize) {
        let Client { member_id, generation, .. } = self.clients[client].clone();
        self.next_offset += 1;
        let offset = self.next_offset;
        let error = self.harness.commit(commit(&member_id, if member_id.is_empty() { -1 } else { generation }, offset));
        let known = self.harness.shard.describe("g").is_some();
        if error == ErrorCode::None {
            assert!(known);
            self.last_committed = offset;
        }
        assert_eq!(self.harness.committed("t"), self.last_committed);
    }

    fn take_responses(&mut self) {
        for (req, response, _) in std::mem::take(&mut self.harness.joins) {
            assert!(self.responded.insert(req), "duplicate response");
            let client = self.clients.iter().position(|c| c.waiting_joins.contains(&req)).unwrap();
            self.clients[client].waiting_joins.remove(&req);
            self.joined(client, response);
        }
        for (req, response, _) in std::mem::take(&mut self.harness.syncs) {
            assert!(self.responded.insert(req), "duplicate response");
            let client = self.clients.iter().position(|c| c.waiting_syncs.contains(&req)).unwrap();
            self.clients[client].waiting_syncs.remove(&req);
            if response.error == ErrorCode::None && !response.assignment.is_empty() {
                self.check_assignment(response.assignment);
            }
        }
    }

    fn joined(&mut self, client: usize, response: JoinResponse) {
        match response.error {
            ErrorCode::None => {
                let is_leader = response.leader == response.member_id;
                if is_leader && !response.skip_assignment {
                    // A generation has one leader, unless a static leader rejoined under a new id.
                    let before = self.leaders.insert(response.generation, response.member_id.clone());
                    assert!(before.is_none_or(|id| id == response.member_id || id.starts_with('i')));
                    assert!(response.members.iter().any(|m| m.member_id == response.member_id));
                }
                let known = &mut self.clients[client];
                known.member_id = response.member_id;
                known.generation = response.generation;
                known.is_leader = is_leader && !response.skip_assignment;
                known.members = response.members.into_iter().map(|m| m.member_id).collect();
            }
            ErrorCode::MemberIdRequired => self.clients[client].member_id = response.member_id,
            ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId => self.reset(client),
            ErrorCode::RebalanceInProgress | ErrorCode::InconsistentGroupProtocol => {}
            other => panic!("unexpected error {other}"),
        }
    }

    /// An assignment comes from the leader of its generation and never changes.
    fn check_assignment(&mut self, assignment: Bytes) {
        let text = String::from_utf8(assignment.to_vec()).unwrap();
        let words: Vec<&str> = text.split(' ').collect();
        let [generation, member, "by", _] = words[..] else { panic!("{text}") };
        let key = (generation.parse().unwrap(), member.to_owned());
        assert!(self.leaders.contains_key(&key.0));
        let before = self.assigned.insert(key, assignment.clone());
        assert!(before.is_none_or(|before| before == assignment));
    }

    /// After all timeouts, no request is parked and no member or timer remains.
    fn drain(&mut self) {
        self.step(Step::Advance(2_000_000));
        for client in &self.clients {
            assert!(client.waiting_joins.is_empty(), "{client:?} in {}", self.harness.state());
            assert!(client.waiting_syncs.is_empty(), "{client:?} in {}", self.harness.state());
        }
        assert!(matches!(self.harness.state(), "Empty" | "Dead"));
        assert_eq!(self.harness.shard.next_deadline(), None);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2 * ProptestConfig::default().cases))]

    #[test]
    fn invariants_hold_for_any_order_of_requests_and_timeouts(steps in proptest::collection::vec(step(), 1..120)) {
        let mut sim = Simulation::new();
        let mut generation = 0;
        for step in steps {
            sim.step(step);
            let stored = reload(&sim.harness.log, sim.harness.now_ms);
            // The log, the compacted log and the in-memory state agree.
            prop_assert_eq!(view(&stored), view(&reload(&super::reload::compacted(&sim.harness.log), sim.harness.now_ms)));
            if sim.harness.state() == "Stable" {
                prop_assert_eq!(view(&stored), view(&sim.harness.shard));
            }
            let now = sim.leaders.keys().next_back().copied().unwrap_or(0);
            prop_assert!(now >= generation || now == 0);
            generation = now;
        }
        sim.drain();
    }
}
