//! Sends and writes transaction markers, as `broker/core/src/transactions` does.

use millrace_log::Origin;
use millrace_metadata::NodeId;
use millrace_records::Marker;
use millrace_replica::TxnGuard;
use millrace_transactions::MarkerRequest;

use super::transactions::PEER_TIMEOUT_US;
use crate::mutation::Mutation;
use crate::net::Addr;
use crate::plan::COMPACTED;
use crate::rpc::{CallId, ClientError, Purpose, Request, Response, Target};
use crate::world::World;

const BACKOFF_US: u64 = 20_000;
const IN_FLIGHT: u64 = u64::MAX;

impl World {
    /// Sends the markers that are due, and completes the transactions whose markers are all committed.
    pub fn send_markers(&mut self, id: NodeId) {
        while let Some(task) = self.node(id).process.as_mut().and_then(|p| p.transactions.tasks.try_recv().ok()) {
            let all = task.partitions.iter().flat_map(|(topic, all)| all.iter().map(|i| ((topic.clone(), *i), 0)));
            let (number, left) = (self.unique(), all.collect());
            self.node(id).process.as_mut().unwrap().transactions.sending.insert(number, (task, left));
        }
        let Some(process) = &mut self.nodes[id as usize - 1].process else { return };
        let (coordinator, now, mut due) = (&process.transactions.coordinator, self.now, Vec::new());
        let before = process.transactions.sending.len();
        process.transactions.sending.retain(|number, (task, left)| {
            if left.is_empty() {
                coordinator.markers_written(task);
            }
            if left.is_empty() || !coordinator.is_pending(task) {
                return false;
            }
            left.retain(|target, at| {
                let plan = (*at <= now).then(|| coordinator.plan_markers(task, &process.image, vec![target.clone()]));
                let Some(mut plan) = plan.flatten() else { return true };
                let Some((leader, request)) = plan.by_leader.pop_first() else { return !plan.postponed.is_empty() };

                *at = IN_FLIGHT;
                let request = Request::Marker { request, marker: task.marker, epoch_per_txn: task.epoch_per_txn };
                due.push((leader, request, Purpose::Marker { task: *number, target: target.clone() }));
                true
            });
            true
        });
        if process.transactions.sending.len() < before {
            // Requests may be waiting for the completion.
            self.touch(id);
        }
        for (leader, request, purpose) in due {
            self.call((Addr::Node(id), Addr::Node(leader)), request, purpose, PEER_TIMEOUT_US);
        }
    }

    pub fn on_marker_response(&mut self, id: NodeId, task: u64, target: Target, response: Option<Response>) {
        let is_done = matches!(response, Some(Response::Produced(Ok(_) | Err(ClientError::Fenced))))
            || self.mutation == Some(Mutation::SendsMarkersOnce);
        let retry_at = self.now + BACKOFF_US;
        if let Some((_, left)) = self.node(id).process.as_mut().and_then(|p| p.transactions.sending.get_mut(&task)) {
            if is_done {
                left.remove(&target);
            } else {
                left.insert(target, retry_at);
            };
        }
        self.touch(id);
    }

    pub fn serve_marker(
        &mut self,
        id: NodeId,
        call: CallId,
        request: &MarkerRequest,
        marker: Marker,
        epoch_per_txn: bool,
    ) {
        self.trace.record(self.now, format_args!("broker {id}: {request:?}: {marker:?}"));
        let (target, expected) = request.partitions.first_key_value().unwrap();
        let node = self.node(id);
        let replica = node.replica((expected.topic_id, target.1));
        let coordinator = &node.process.as_ref().unwrap().transactions.coordinator;

        let is_current = || replica.is_some_and(|replica| replica.leader_epoch() == expected.leader_epoch);
        let is_admitted = coordinator.admit_markers(marker, request.attempt, is_current) == Ok(true);
        if is_admitted || self.mutation == Some(Mutation::AdmitsLateMarkers) {
            self.append_marker(id, call, target, marker, epoch_per_txn);
        } else {
            self.respond(call, Response::Produced(Err(ClientError::Retry)));
        }
    }

    fn append_marker(&mut self, id: NodeId, call: CallId, target: &Target, mut marker: Marker, epoch_per_txn: bool) {
        marker.committed &= !(self.mutation == Some(Mutation::AbortsOneTopic) && target.0 == COMPACTED);
        let guard = if epoch_per_txn { TxnGuard::EpochPerTxn } else { TxnGuard::None };
        self.append_guarded(id, call, target, (marker.encode(self.now_ms()), Origin::Coordinator, guard));
    }
}
