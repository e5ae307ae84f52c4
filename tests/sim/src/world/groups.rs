//! Serves offset commits and fetches, and checks that committed offsets never regress.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use futures::FutureExt;
use millrace_groups::OFFSETS_TOPIC;
use millrace_groups::types::{CommitPartition, CommitTopic, FetchTopic, OffsetCommit, OffsetFetch};
use millrace_metadata::{ErrorCode, NodeId};

use crate::checker::NO_REGRESSION;
use crate::invariants::Violation;
use crate::mutation::Mutation;
use crate::rpc::{CallId, ClientError, OffsetRequest, Response};
use crate::world::World;

/// The topic that every group commits offsets for. It must exist, and no fault deletes this one.
pub const WORK: &str = OFFSETS_TOPIC;

/// The bounds that clients know for each group's committed offset.
#[derive(Debug, Default)]
pub struct OffsetBounds {
    /// The highest offset acknowledged or fetched.
    floor: BTreeMap<String, i64>,
    /// The highest offset sent in a commit.
    sent: BTreeMap<String, i64>,
    pub commits: u64,
}

impl OffsetBounds {
    pub fn send(&mut self, group: &str) -> i64 {
        let sent = self.sent.entry(group.to_owned()).or_default();
        *sent += 1;
        *sent
    }

    /// The lowest offset that a fetch starting now may return.
    pub fn floor(&self, group: &str) -> i64 {
        self.floor.get(group).copied().unwrap_or(0)
    }

    pub fn acknowledged(&mut self, group: &str, offset: i64) {
        self.commits += 1;
        let floor = self.floor.entry(group.to_owned()).or_default();
        *floor = (*floor).max(offset);
    }

    /// Checks the `offset` returned by a fetch that began with the lower bound `floor`.
    pub fn check_fetched(&mut self, group: &str, floor: i64, offset: i64) -> Result<(), Violation> {
        let sent = self.sent.get(group).copied().unwrap_or(0);
        if offset < floor || offset > sent {
            let text = format!("{group}: fetched {offset}, but {floor} was committed and {sent} was sent");
            return Err(Violation::new(NO_REGRESSION, text));
        }
        let known = self.floor.entry(group.to_owned()).or_default();
        *known = (*known).max(offset);
        Ok(())
    }
}

impl World {
    pub fn serve_groups(&mut self, id: NodeId, call: CallId, request: OffsetRequest) {
        self.source_offset.on_request(call, &request);
        let (image, skip_check) =
            (self.controller.image().clone(), self.mutation == Some(Mutation::SkipsLeadershipCheck));
        let Some(groups) = self.node(id).process.as_mut().map(|p| &mut p.groups) else {
            return;
        };
        let partition = groups.coordinator.partition_for(&request.group);
        let to_error = |_: ErrorCode| ClientError::Unknown;
        let done = match request.commit {
            Some(offset) => {
                let commit = groups.coordinator.commit(commit_of(request, offset));
                async move {
                    let topics = commit.await.map_err(to_error)?;
                    let codes = topics.iter().flat_map(|t| t.partitions.iter().map(|p| p.1));
                    codes.into_iter().find(|code| *code != ErrorCode::None).map_or(Ok(offset), |c| Err(to_error(c)))
                }
                .boxed()
            }
            None => {
                let topic = FetchTopic { name: request.topic, id: request.topic_id, partitions: vec![0] };
                // A deposed coordinator that is unaware of it must verify its leadership.
                let is_leader = skip_check || image.partition(OFFSETS_TOPIC, partition).is_some_and(|p| p.leader == id);
                let fetch = groups.coordinator.fetch(
                    &OffsetFetch { group_id: request.group, member: None, topics: Some(vec![topic]) },
                    is_leader,
                );
                async move {
                    let topics = fetch.await.map_err(to_error)?.topics;
                    let found = topics.iter().flat_map(|t| t.partitions.iter()).next();
                    Ok(found.map_or(0, |p| p.offset.max(0)))
                }
                .boxed()
            }
        };
        groups.waits.push((call, partition, done));
        self.touch(id);
    }

    /// Runs the coordinator's tasks and responds to the calls that completed.
    pub fn pump_groups(&mut self, id: NodeId) {
        let now_ms = self.now_ms();
        let Some(process) = &mut self.nodes[id as usize - 1].process else {
            return;
        };
        let is_idle = process.groups.waits.is_empty() && process.groups.heartbeats.is_empty();
        if process.groups.coordinator.leader_epochs().is_empty() && is_idle {
            return;
        }
        process.groups.now_ms.store(now_ms, Ordering::Relaxed);
        let led = process.groups.coordinator.leader_epochs().into_iter();
        let led = Vec::from_iter(led.filter_map(|(index, _)| process.manager.partition(OFFSETS_TOPIC, index).ok()));
        let (mut waits, mut done) = (std::mem::take(&mut process.groups.waits), Vec::new());
        self.run_tasks();
        waits.retain_mut(|(call, partition, wait)| {
            wait.now_or_never().map(|result| done.push((*call, *partition, result))).is_none()
        });
        let mut responses = Vec::new();
        if let Some(process) = &mut self.node(id).process {
            process.groups.waits = waits;
            let heartbeats = &mut process.groups.heartbeats;
            heartbeats
                .retain_mut(|(call, wait)| wait.now_or_never().map(|done| responses.push((*call, done))).is_none());
        }
        for (call, response) in responses {
            self.respond(call, response);
        }
        for (call, partition, result) in done {
            let topic = self.controller.image().topic_id(OFFSETS_TOPIC);
            let lost = topic.is_some_and(|topic| self.check.may_be_incomplete(&(topic, partition)));
            self.respond(call, Response::Group { lost, result });
        }
        // All brokers share one runtime, so the append may have happened during another broker's turn.
        if led.iter().any(|p| p.durable_end_offset() < p.log_end_offset() && p.failure().is_none()) {
            self.schedule_sync(id);
        }
    }
}

fn commit_of(request: OffsetRequest, offset: i64) -> OffsetCommit {
    let partition = CommitPartition { index: 0, offset, leader_epoch: request.leader_epoch, metadata: String::new() };
    let topic = CommitTopic { name: request.topic, id: request.topic_id, partitions: vec![partition] };
    OffsetCommit {
        group_id: request.group,
        generation: -1,
        member_id: String::new(),
        instance_id: None,
        retention_ms: None,
        unknown_group_error: ErrorCode::IllegalGeneration,
        topics: vec![topic],
    }
}
