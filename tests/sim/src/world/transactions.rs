//! Serves the transaction coordinator's requests and transactional writes, as `broker/api` and
//! `broker/core/src/transactions/verification.rs` do.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt;
use futures::future::ready;
use millrace_log::Origin;
use millrace_metadata::names::TRANSACTION_STATE;
use millrace_metadata::{ErrorCode, NodeId};
use millrace_replica::{AppendCx, Partition, TxnGuard};
use millrace_transactions::{EndRequest, Partitions, STALE_CONNECTION};

use crate::mutation::Mutation;
use crate::net::Addr;
use crate::rpc::{CallId, ClientError, NO_PRODUCER, Purpose, Request, Response, Target, TxnRequest, TxnWrite, Writer};
use crate::world::World;

/// `transaction.timeout.ms`.
pub const TXN_TIMEOUT_MS: i32 = 1_500;
/// The timeout of a request between brokers.
pub const PEER_TIMEOUT_US: u64 = 3_000_000;
/// Above the ids of idempotent producers.
const FIRST_PRODUCER_ID: i64 = 1 << 20;

impl World {
    pub fn serve_txn(&mut self, id: NodeId, call: CallId, writer: Writer, request: TxnRequest) {
        self.trace.record(self.now, format_args!("broker {id}: call {call}: {writer:?}: {request:?}"));
        let (spare_id, mutation) = (FIRST_PRODUCER_ID + self.unique() as i64, self.mutation);
        let Writer { id: name, mut producer, epoch_per_txn, connected, topic_id } = writer;
        let Some(process) = &mut self.nodes[id as usize - 1].process else { return };
        let mut coordinator = process.transactions.coordinator.clone();
        if mutation != Some(Mutation::IgnoresConnections) {
            coordinator = coordinator.for_connection(self.started + Duration::from_micros(connected));
        }
        if matches!(request, TxnRequest::End { .. }) && mutation == Some(Mutation::IgnoresProducerEpoch) {
            producer = coordinator.describe(&name).map_or(producer, |txn| txn.producer);
        }
        let is_recreated = topic_id.is_some_and(|topic_id| process.image.topic_by_id(&topic_id).is_none());
        if is_recreated || matches!(&request, TxnRequest::Add((topic, _)) if process.image.topic(topic).is_none()) {
            return self.respond(call, Response::Txn(Err(ErrorCode::CoordinatorNotAvailable)));
        }
        let done = async move {
            let new_id = || ready(Ok(spare_id));
            let one = |(topic, index): Target| Partitions::from([(topic, [index].into())]);
            match request {
                TxnRequest::Init => {
                    coordinator.init(&name, Some(producer).filter(|p| *p != NO_PRODUCER), TXN_TIMEOUT_MS, new_id).await
                }
                TxnRequest::Add(target) => {
                    coordinator.add(&name, producer, &one(target), epoch_per_txn).await.map(|()| producer)
                }
                TxnRequest::Verify(target) => {
                    let missing = coordinator.verify(&name, producer, &one(target)).await?;
                    missing.is_empty().then_some(producer).ok_or(ErrorCode::TransactionAbortable)
                }
                TxnRequest::End { commit, .. } => {
                    let end =
                        coordinator.end_transaction(&name, EndRequest { producer, commit, epoch_per_txn }, new_id);
                    match mutation {
                        Some(Mutation::EndsEarly) if !epoch_per_txn => end.now_or_never().unwrap_or(Ok(producer)),
                        _ => end.await,
                    }
                }
            }
        };
        process.transactions.waits.push((call, done.boxed()));
        self.touch(id);
    }

    /// Runs the coordinator's tasks, responds to the calls that completed, and sends markers.
    pub fn pump_transactions(&mut self, id: NodeId) {
        let now_ms = self.now_ms();
        let Some(process) = &self.node(id).process else { return };
        process.transactions.now_ms.store(now_ms, Ordering::Relaxed);
        let mut led = process.manager.partitions();
        led.retain(|partition| &**partition.topic() == TRANSACTION_STATE && partition.is_leader());
        if led.is_empty() && process.transactions.waits.is_empty() {
            return;
        }
        self.respond_txn(id);
        self.run_tasks();
        self.respond_txn(id);
        self.send_markers(id);
        if led.iter().any(|p| p.durable_end_offset() < p.log_end_offset() && p.failure().is_none()) {
            self.schedule_sync(id);
        }
    }

    fn respond_txn(&mut self, id: NodeId) {
        let mut done = Vec::new();
        if let Some(process) = &mut self.node(id).process {
            let waits = &mut process.transactions.waits;
            waits.retain_mut(|(call, wait)| wait.now_or_never().map(|result| done.push((*call, result))).is_none());
        }
        for (call, result) in done {
            self.trace.record(self.now, format_args!("broker {id}: call {call}: {result:?}"));
            self.respond(call, Response::Txn(result));
        }
    }

    pub fn local_partition(&mut self, id: NodeId, (topic, index): &Target) -> Option<Arc<Partition>> {
        self.node(id).process.as_ref()?.manager.partition(topic, *index).ok()
    }

    pub fn serve_txn_produce(&mut self, id: NodeId, call: CallId, write: TxnWrite) {
        let Writer { producer, epoch_per_txn, .. } = write.writer;
        let partition = self.local_partition(id, &write.target);
        let Some(partition) = partition.filter(|p| p.is_leader() && !p.log().has_open_txn(producer.id, producer.epoch))
        else {
            return self.append_txn(id, call, write, TxnGuard::None);
        };
        let (guard, request) = if epoch_per_txn {
            (TxnGuard::EpochPerTxn, TxnRequest::Add(write.target.clone()))
        } else {
            (partition.log().begin_verification(), TxnRequest::Verify(write.target.clone()))
        };
        if self.mutation == Some(Mutation::SkipsVerification) && !epoch_per_txn {
            return self.append_txn(id, call, write, guard);
        }
        let Some(process) = &self.node(id).process else { return };
        let Some(verifier) = process.transactions.coordinator.verifier(&write.writer.id, producer.id, &process.image)
        else {
            return self.respond(call, Response::Produced(Err(ClientError::Retry)));
        };
        let route = (Addr::Node(id), Addr::Node(verifier));
        let request = Request::Txn(Writer { topic_id: Some(write.topic_id), ..write.writer.clone() }, request);
        self.call(route, request, Purpose::Verify { produce: call, write, guard }, PEER_TIMEOUT_US);
    }

    pub fn verified(&mut self, id: NodeId, call: CallId, write: (TxnWrite, TxnGuard), response: Option<Response>) {
        let error = match response {
            Some(Response::Txn(Ok(_))) => return self.append_txn(id, call, write.0, write.1),
            Some(Response::Txn(Err(error))) if !is_retriable(error) => ClientError::Fenced,
            _ => ClientError::Retry,
        };
        self.respond(call, Response::Produced(Err(error)));
    }

    fn append_txn(&mut self, id: NodeId, call: CallId, write: TxnWrite, guard: TxnGuard) {
        self.trace.record(self.now, format_args!("broker {id}: {:?} writes with {guard:?}", write.writer));
        if self.node(id).replica((write.topic_id, write.target.1)).is_none() {
            return self.respond(call, Response::Produced(Err(ClientError::Retry)));
        }
        self.append_guarded(id, call, &write.target, (write.batch, Origin::Client, guard));
    }

    pub fn append_guarded(
        &mut self,
        id: NodeId,
        call: CallId,
        target: &Target,
        (batch, origin, guard): (bytes::BytesMut, Origin, TxnGuard),
    ) {
        let Some(partition) = self.local_partition(id, target) else {
            return self.respond(call, Response::Produced(Err(ClientError::Retry)));
        };
        let is_early = origin == Origin::Client && self.mutation == Some(Mutation::AcknowledgesEarly);
        let cx = AppendCx {
            acks: if is_early { 1 } else { -1 },
            origin,
            api_version: i16::MAX,
            now_ms: self.now_ms(),
            after_gap: false,
            leader_epoch: None,
        };
        let result = partition.append_as_leader(partition.check(batch, cx).unwrap().guarded(guard), cx);
        self.on_append(id, call, (partition.topic_id(), partition.index()), result, None);
    }
}

pub fn is_retriable(error: ErrorCode) -> bool {
    use ErrorCode::{ConcurrentTransactions, CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
    error == STALE_CONNECTION
        || matches!(
            error,
            ConcurrentTransactions | CoordinatorLoadInProgress | CoordinatorNotAvailable | NotCoordinator
        )
}
