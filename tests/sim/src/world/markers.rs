//! Sends and writes transaction markers, as `broker/core/src/transactions` does.

use millrace_log::Origin;
use millrace_metadata::NodeId;
use millrace_records::Marker;
use millrace_replica::TxnGuard;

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
            left.retain(|(topic, index), _| process.image.partition(topic, *index).is_some());
            if left.is_empty() {
                coordinator.markers_written(task);
            }
            if left.is_empty() || !coordinator.is_pending(task) {
                return false;
            }
            for (target, at) in left.iter_mut().filter(|(_, at)| **at <= now) {
                if let Some(partition) = process.image.partition(&target.0, target.1).filter(|p| p.has_leader()) {
                    *at = IN_FLIGHT;
                    due.push((partition.leader, *number, target.clone(), task.marker, task.epoch_per_txn));
                }
            }
            true
        });
        if process.transactions.sending.len() < before {
            // Requests may be waiting for the completion.
            self.touch(id);
        }
        for (leader, task, target, marker, epoch_per_txn) in due {
            let request = Request::Marker { target: target.clone(), marker, epoch_per_txn };
            let route = (Addr::Node(id), Addr::Node(leader));
            self.call(route, request, Purpose::Marker { task, target }, PEER_TIMEOUT_US);
        }
    }

    pub fn on_marker_response(&mut self, id: NodeId, task: u64, target: Target, response: Option<Response>) {
        let is_done = matches!(response, Some(Response::Produced(Ok(_) | Err(ClientError::Fenced))))
            || self.mutation == Some(Mutation::SendsMarkersOnce);
        let retry_at = self.now + BACKOFF_US;
        if let Some((_, left)) = self.node(id).process.as_mut().and_then(|p| p.transactions.sending.get_mut(&task)) {
            match is_done {
                true => left.remove(&target),
                false => left.insert(target, retry_at),
            };
        }
        self.touch(id);
    }

    pub fn serve_marker(&mut self, id: NodeId, call: CallId, target: &Target, marker: (Marker, bool)) {
        let (mut marker, epoch_per_txn) = marker;
        self.trace.record(self.now, format_args!("broker {id}: {target:?}: {marker:?}"));
        marker.committed &= !(self.mutation == Some(Mutation::AbortsOneTopic) && target.0 == COMPACTED);
        let guard = if epoch_per_txn { TxnGuard::EpochPerTxn } else { TxnGuard::None };
        self.append_guarded(id, call, target, (marker.encode(self.now_ms()), Origin::Coordinator, guard));
    }
}
