//! Replica fetches with fetch sessions (KIP-227): a partition that a request omits keeps its previous position.

use millrace_metadata::{ErrorCode, NodeId};
use millrace_replica::{
    FetchSpec, PartitionError, ReadError, Reader, ReplicaFetch, ReplicaFetchPartition, ReplicaFetched,
    ReplicaFetchedPartition,
};

use super::replication::spec;
use crate::fetch_session::Session;
use crate::invariants::Violation;
use crate::mutation::Mutation;
use crate::net::Addr;
use crate::node::{Parked, Phase, Process};
use crate::rpc::{CallId, Purpose, Request, Response, SessionId};
use crate::world::World;

/// The maximum wait of a fetch. The caller's timeout is longer.
const FETCH_WAIT_US: u64 = 300_000;
const FETCH_TIMEOUT_US: u64 = 1_000_000;

impl World {
    /// Handles a follower's fetch request.
    pub fn begin_fetch(
        &mut self,
        id: NodeId,
        call: CallId,
        follower: NodeId,
        (fetch, broker_epoch): (ReplicaFetch, i64),
        (fetcher, known): (usize, Option<SessionId>),
    ) {
        let until = self.now + FETCH_WAIT_US;
        let Some(process) = &mut self.node(id).process else {
            return;
        };
        // This request supersedes the fetcher's previous one.
        process.parked.retain(|p| (p.follower, p.fetcher) != (follower, fetcher));
        match known {
            None => {
                let mut session = Session { id: call, ..Session::default() };
                session.update(fetch);
                process.sessions.insert((follower, fetcher), session);
            }
            Some(known) => {
                let found = process.sessions.get_mut(&(follower, fetcher)).filter(|s| (s.id, s.epoch) == known);
                let Some(session) = found else {
                    return self.respond(call, Response::NoSession);
                };
                session.update(fetch);
            }
        }
        self.serve_fetch(id, Parked { call, follower, broker_epoch, fetcher, until });
    }

    /// Responds to a follower or parks its fetch.
    fn serve_fetch(&mut self, id: NodeId, parked: Parked) {
        let (now_ms, late) = (self.now_ms(), self.now >= parked.until);
        let Some(process) = &mut self.nodes[id as usize - 1].process else {
            return;
        };
        let key = (parked.follower, parked.fetcher);
        let Some(mut session) = process.sessions.remove(&key) else {
            return;
        };
        let mut fetched = ReplicaFetched::default();
        let mut urgent = false;
        for cached in session.partitions.values_mut() {
            let result = read(process, &cached.position, (parked.follower, parked.broker_epoch, now_ms));
            let idle = result.error == ErrorCode::None && result.diverging.is_none() && result.records.is_empty();
            urgent |= !idle;
            if !idle || cached.last_sent != (result.high_watermark, result.log_start) {
                fetched.partitions.push(result);
            }
        }
        if late || urgent {
            for result in &fetched.partitions {
                if let Some(cached) = session.partitions.get_mut(&(result.topic_id, result.index)) {
                    cached.last_sent = (result.high_watermark, result.log_start);
                }
            }
            session.epoch += 1;
            let response = Response::Fetched { fetched, session: (session.id, session.epoch) };
            process.sessions.insert(key, session);
            return self.respond(parked.call, response);
        }
        process.sessions.insert(key, session);
        process.parked.push(parked);
    }

    pub fn settle_parked(&mut self, id: NodeId) {
        let Some(process) = &mut self.node(id).process else {
            return;
        };
        for parked in std::mem::take(&mut process.parked) {
            self.serve_fetch(id, parked);
        }
    }

    /// Sends a request for every idle fetcher that is not backing off.
    pub fn fetch(&mut self, id: NodeId) {
        let (now_ms, incremental) = (self.now_ms(), self.plan.sessions);
        let Some(process) = &self.node(id).process else {
            return;
        };
        let Phase::Registered(broker_epoch) = process.phase else {
            return;
        };
        let mut requested = Vec::new();
        for fetcher in process.manager.fetchers().all() {
            let key = (fetcher.leader(), fetcher.id());
            let session = process.own_sessions.get(&key).copied().filter(|_| incremental);
            if !process.fetches.contains_key(&key)
                && let Some(fetch) = fetcher.request(now_ms, session.is_none())
            {
                requested.push((key, fetch, session));
            }
        }
        for (key, mut fetch, session) in requested {
            if self.mutation == Some(Mutation::NoEpochs) {
                fetch.partitions.iter_mut().for_each(|p| p.last_fetched_epoch = -1);
            }
            if self.mutation == Some(Mutation::HidesLogStart) {
                fetch.partitions.iter_mut().for_each(|p| p.log_start = 0);
            }
            let (leader, fetcher) = key;
            if self.trace.is_enabled() {
                let positions: Vec<_> =
                    fetch.partitions.iter().map(|p| (p.topic_id, p.index, p.offset, p.leader_epoch)).collect();
                let now = self.now;
                self.trace.record(
                    now,
                    format_args!("broker {id} fetches from {leader}: {positions:?} forgets {:?}", fetch.forgotten),
                );
            }
            let request = Request::Fetch { follower: id, fetch, broker_epoch, fetcher, session };
            let purpose = Purpose::Fetch { leader, fetcher };
            let call = self.call((Addr::Node(id), Addr::Node(leader)), request, purpose, FETCH_TIMEOUT_US);
            if let Some(process) = &mut self.node(id).process {
                process.fetches.insert(key, call);
            }
        }
    }

    pub fn fetched(&mut self, id: NodeId, key: (NodeId, usize), response: Option<Response>) -> Result<(), Violation> {
        let now_ms = self.now_ms();
        if let Some(Response::Fetched { fetched, .. }) = &response
            && self.trace.is_enabled()
        {
            let parts: Vec<_> = fetched.partitions.iter().map(summary).collect();
            self.trace.record(self.now, format_args!("broker {id} fetched from {}: {parts:?}", key.0));
        }
        let Some(process) = &mut self.node(id).process else {
            return Ok(());
        };
        process.fetches.remove(&key);
        process.own_sessions.remove(&key);
        let fetchers = process.manager.fetchers().all();
        let Some(fetcher) = fetchers.iter().find(|f| (f.leader(), f.id()) == key) else {
            return Ok(());
        };
        match response {
            Some(Response::Fetched { fetched, session }) => {
                process.own_sessions.insert(key, session);
                fetcher.response(now_ms, fetched);
            }
            _ => fetcher.failed(now_ms),
        }
        if self.mutation == Some(Mutation::CountsUnsynced) {
            self.claim_unsynced(id, key.0);
        }
        self.schedule_sync(id);
        self.touch(id);
        Ok(())
    }
}

/// Summarizes a partition response for the trace.
fn summary(p: &ReplicaFetchedPartition) -> (millrace_metadata::TopicId, i32, ErrorCode, i64, usize, bool) {
    (p.topic_id, p.index, p.error, p.high_watermark, p.records.len(), p.diverging.is_some())
}

fn read(
    process: &Process,
    requested: &ReplicaFetchPartition,
    (id, broker_epoch, now_ms): (NodeId, i64, i64),
) -> ReplicaFetchedPartition {
    let mut result = ReplicaFetchedPartition {
        topic_id: requested.topic_id,
        index: requested.index,
        error: ErrorCode::None,
        high_watermark: -1,
        last_stable_offset: -1,
        log_start: -1,
        diverging: None,
        records: Default::default(),
    };
    let partition = match process.manager.partition_by_id(&requested.topic_id, requested.index) {
        Ok(partition) => partition,
        Err(error) => {
            result.error = partition_code(&error);
            return result;
        }
    };
    if let Some(committed) = requested.committed {
        partition.follower_has_committed(requested.leader_epoch, requested.last_fetched_epoch, committed);
    }
    let reader = Reader::Replica { id, broker_epoch, log_start: requested.log_start, now_ms, subscriber: None };
    let spec = FetchSpec {
        max_bytes: requested.max_bytes,
        current_leader_epoch: requested.leader_epoch,
        last_fetched_epoch: requested.last_fetched_epoch,
        ..spec(requested.offset, reader)
    };
    match partition.read_blocking(spec) {
        Ok(data) => {
            result.high_watermark = data.high_watermark;
            result.log_start = data.log_start_offset;
            result.last_stable_offset = data.last_stable_offset;
            result.diverging = data.diverging;
            result.records = data.batches.concat().into();
        }
        Err(error) => {
            result.error = read_code(&error);
            result.log_start = partition.log_start_offset();
        }
    }
    result
}

fn partition_code(error: &PartitionError) -> ErrorCode {
    match error {
        PartitionError::Unknown => ErrorCode::UnknownTopicId,
        PartitionError::NotLocal => ErrorCode::NotLeaderOrFollower,
        PartitionError::Offline(_) => ErrorCode::KafkaStorageError,
    }
}

fn read_code(error: &ReadError) -> ErrorCode {
    match error {
        ReadError::NotLeader => ErrorCode::NotLeaderOrFollower,
        ReadError::FencedEpoch { .. } => ErrorCode::FencedLeaderEpoch,
        ReadError::UnknownEpoch { .. } | ReadError::UnknownReplica { .. } => ErrorCode::UnknownLeaderEpoch,
        ReadError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        ReadError::OffsetNotAvailable => ErrorCode::OffsetNotAvailable,
        ReadError::MovedToTieredStorage => ErrorCode::OffsetMovedToTieredStorage,
        ReadError::Storage(_) | ReadError::Remote(_) => ErrorCode::KafkaStorageError,
    }
}
