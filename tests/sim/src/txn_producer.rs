//! The state of a simulated transactional producer.

use std::collections::{BTreeMap, VecDeque};

use millrace_metadata::{NodeId, TopicId};
use millrace_records::BatchHeader;

use crate::payload;
use crate::rpc::{Target, TxnRequest, TxnWrite, Writer};

const TRANSACTIONAL_BIT: i16 = 0x10;

#[derive(Debug, Clone)]
pub enum Step {
    Call(TxnRequest),
    Write(Target, Vec<u64>),
}

pub struct TxnProducer {
    pub writer: Writer,
    /// The number of the current transaction, and what remains of it.
    pub txn: usize,
    pub steps: VecDeque<Step>,
    pub sequences: BTreeMap<Target, i32>,
    /// The coordinator to which it has an open connection.
    pub connection: Option<NodeId>,
    pub has_successor: bool,
}

impl TxnProducer {
    pub fn write(&self, target: Target, topic_id: TopicId, values: &[u64], now_ms: i64) -> TxnWrite {
        let header = BatchHeader {
            attributes: TRANSACTIONAL_BIT,
            producer_id: self.writer.producer.id,
            producer_epoch: self.writer.producer.epoch,
            base_sequence: self.sequences.get(&target).copied().unwrap_or(0),
            ..BatchHeader::new(values.len() as i32, now_ms)
        };
        TxnWrite { writer: self.writer.clone(), target, topic_id, batch: header.encode(&payload::encode(values)) }
    }

    /// Aborts after a failed write. Only a new epoch resets the sequence numbers (KIP-360).
    pub fn abort(&mut self) {
        self.steps = [Step::Call(TxnRequest::End { commit: false, txn: self.txn })].into();
        self.steps.extend((!self.writer.epoch_per_txn).then_some(Step::Call(TxnRequest::Init)));
    }
}
