//! Tests of the state machine, and their harness.

mod classic;
mod consumer;
mod copied;
mod offsets;
mod random;
mod reload;
mod share;
mod static_members;
mod streams;
mod streams_members;

use std::sync::Arc;

use bytes::Bytes;
use millrace_metadata::{ErrorCode, TopicId};

use super::*;
use crate::types::*;
use millrace_metadata::Image;
use tokio::sync::watch;

/// Uses request ids as waiters.
pub struct RequestIds;

impl Waiters for RequestIds {
    type Join = u32;
    type Sync = u32;
}

/// A shard with its clock, the records it wrote, and the responses that the test has not taken yet.
pub struct Harness {
    pub shard: Shard<RequestIds>,
    pub images: watch::Sender<Arc<Image>>,
    pub now_ms: i64,
    pub log: Vec<(Bytes, Option<Bytes>)>,
    pub joins: Vec<(u32, JoinResponse, Release)>,
    pub syncs: Vec<(u32, SyncResponse, Release)>,
    next: u32,
}

pub fn settings() -> GroupSettings {
    GroupSettings { initial_rebalance_delay_ms: 3_000, ..GroupSettings::default() }
}

/// Keeps the wall clock far from the monotonic clock, so that tests fail if the shard confuses them.
pub fn at(ms: i64) -> Now {
    Now { wall_ms: ms, monotonic_ms: ms - 900_000 }
}

pub fn counting_uuids() -> UuidSource {
    let mut count = 0u128;
    Box::new(move || {
        count += 1;
        count.to_be_bytes()
    })
}

pub fn subscription(topics: &[&str]) -> Bytes {
    let mut out = vec![0, 0];
    out.extend((topics.len() as i32).to_be_bytes());
    for topic in topics {
        out.extend((topic.len() as i16).to_be_bytes());
        out.extend(topic.as_bytes());
    }
    out.extend((-1i32).to_be_bytes());
    out.into()
}

pub fn protocols(names: &[&str]) -> Vec<Protocol> {
    let of = |name: &&str| Protocol { name: (*name).into(), metadata: subscription(&["t"]) };
    names.iter().map(of).collect()
}

/// A consumer's JoinGroup before version 4, which needs no second request for the member id.
pub fn join(member: &str) -> JoinRequest {
    JoinRequest {
        group_id: "g".into(),
        member_id: member.into(),
        instance_id: None,
        client_id: "c".into(),
        client_host: "/127.0.0.1".into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "consumer".into(),
        protocols: protocols(&["range"]),
        reason: None,
        require_known_member_id: false,
        supports_skipping_assignment: true,
    }
}

pub fn static_join(member: &str, instance: &str) -> JoinRequest {
    JoinRequest { instance_id: Some(instance.into()), ..join(member) }
}

pub fn sync(member: &str, generation: i32) -> SyncRequest {
    SyncRequest {
        group_id: "g".into(),
        generation,
        member_id: member.into(),
        instance_id: None,
        protocol_type: None,
        protocol: None,
        assignments: Vec::new(),
    }
}

pub fn commit(member: &str, generation: i32, offset: i64) -> OffsetCommit {
    OffsetCommit {
        group_id: "g".into(),
        generation,
        member_id: member.into(),
        instance_id: None,
        retention_ms: None,
        unknown_group_error: ErrorCode::IllegalGeneration,
        topics: vec![CommitTopic {
            name: "t".into(),
            id: TopicId::ZERO,
            partitions: vec![CommitPartition { index: 0, offset, leader_epoch: 1, metadata: "m".into() }],
        }],
    }
}

impl Harness {
    pub fn new() -> Harness {
        Harness::with(settings())
    }

    pub fn with(settings: GroupSettings) -> Harness {
        let images = watch::Sender::default();
        Harness {
            shard: Shard::new(Arc::new(settings), counting_uuids(), images.subscribe()),
            images,
            now_ms: 1_000_000,
            log: Vec::new(),
            joins: Vec::new(),
            syncs: Vec::new(),
            next: 0,
        }
    }

    pub fn collect<R>(
        &mut self,
        transition: impl FnOnce(&mut Shard<RequestIds>, Now, &mut Effects<RequestIds>) -> R,
    ) -> R {
        let mut out = Effects::default();
        let result = transition(&mut self.shard, at(self.now_ms), &mut out);
        for (key, value) in out.records.iter() {
            self.log.push((Bytes::copy_from_slice(key), value.map(Bytes::copy_from_slice)));
        }
        for (response, release) in out.responses {
            match response {
                Response::Join(req, response) => self.joins.push((req, response, release)),
                Response::Sync(req, response) => self.syncs.push((req, response, release)),
            }
        }
        result
    }

    /// Sends a JoinGroup and returns its request id.
    pub fn join(&mut self, join: JoinRequest) -> u32 {
        self.next += 1;
        let req = self.next;
        self.collect(|shard, now, out| shard.join(join, req, now, out));
        req
    }

    pub fn sync(&mut self, sync: SyncRequest) -> u32 {
        self.next += 1;
        let req = self.next;
        self.collect(|shard, now, out| shard.sync(sync, req, now, out));
        req
    }

    pub fn heartbeat(&mut self, member: &str, generation: i32) -> ErrorCode {
        let request = Heartbeat { group_id: "g".into(), generation, member_id: member.into(), instance_id: None };
        let result = self.collect(|shard, now, out| shard.heartbeat(&request, now, out));
        result.err().unwrap_or(ErrorCode::None)
    }

    pub fn leave(&mut self, member: &str, instance: Option<&str>) -> ErrorCode {
        let leaving =
            LeavingMember { member_id: member.into(), instance_id: instance.map(str::to_owned), reason: None };
        let result = self.collect(|shard, now, out| shard.leave("g", vec![leaving], now, out));
        result.unwrap()[0].error
    }

    /// The error of the request, or of its only partition.
    pub fn commit(&mut self, commit: OffsetCommit) -> ErrorCode {
        let result = self.collect(|shard, now, out| shard.commit(commit, now, out));
        result.map_or_else(|error| error, |topics| topics[0].partitions[0].1)
    }

    pub fn committed(&self, topic: &str) -> i64 {
        let topics = vec![FetchTopic { name: topic.into(), id: TopicId::ZERO, partitions: vec![0] }];
        self.shard.fetch(&OffsetFetch { group_id: "g".into(), member: None, topics: Some(topics) })[0].partitions[0]
            .offset
    }

    /// Advances the clock and fires each timer at its deadline.
    pub fn advance(&mut self, ms: i64) {
        let end = self.now_ms + ms;
        let until = at(end).monotonic_ms;
        while let Some(deadline) = self.shard.next_deadline().filter(|deadline| *deadline <= until) {
            self.now_ms += (deadline - at(self.now_ms).monotonic_ms).max(0);
            self.collect(|shard, now, out| shard.tick(now, out));
        }
        self.now_ms = end;
    }

    pub fn expire(&mut self) {
        self.collect(|shard, now, out| shard.expire(now, out));
    }

    /// Takes the response to a JoinGroup; `None` while the request is parked.
    pub fn join_response(&mut self, req: u32) -> Option<JoinResponse> {
        let at = self.joins.iter().position(|(n, ..)| *n == req)?;
        Some(self.joins.remove(at).1)
    }

    pub fn sync_response(&mut self, req: u32) -> Option<SyncResponse> {
        let at = self.syncs.iter().position(|(n, ..)| *n == req)?;
        Some(self.syncs.remove(at).1)
    }

    pub fn state(&self) -> &'static str {
        self.shard.describe("g").map_or("Dead", |group| group.state)
    }

    /// Creates a stable group and returns its member ids, the leader first.
    pub fn stable(&mut self, members: usize) -> Vec<String> {
        let reqs: Vec<u32> = (0..members).map(|_| self.join(join(""))).collect();
        self.advance(6_000);
        let responses: Vec<JoinResponse> = reqs.into_iter().map(|n| self.join_response(n).unwrap()).collect();
        let leader = responses[0].leader.clone();
        let mut ids: Vec<String> = responses.iter().map(|a| a.member_id.clone()).collect();
        ids.sort_by_key(|id| *id != leader);
        self.sync_all(&ids, responses[0].generation);
        ids
    }

    /// Sends a SyncGroup for every member. The leader, `ids[0]`, sends last.
    pub fn sync_all(&mut self, ids: &[String], generation: i32) {
        let assignments = ids.iter().map(|id| (id.clone(), Bytes::from(format!("to {id}")))).collect();
        let mut reqs = Vec::new();
        for id in &ids[1..] {
            reqs.push((id, self.sync(sync(id, generation))));
        }
        let lead = SyncRequest { assignments, ..sync(&ids[0], generation) };
        reqs.push((&ids[0], self.sync(lead)));
        for (id, req) in reqs {
            let response = self.sync_response(req).unwrap();
            assert_eq!((response.error, response.assignment), (ErrorCode::None, Bytes::from(format!("to {id}"))));
        }
        assert_eq!(self.state(), "Stable");
    }
}
