//! The records of `__transaction_state`. `millrace_schema::records` has their layouts.

use bytes::Bytes;
use millrace_schema::records::transaction_log_value::PartitionsSchema;
use millrace_schema::records::{TransactionLogKey, TransactionLogValue};
use millrace_schema::{DecodeError, Reader, RecordKey, RecordValue};

use crate::transaction::{ProducerEpoch, State, Transaction};

const WRITTEN_VERSION: i16 = 1;
/// The first transaction version that bumps the epoch at the end of each transaction (KIP-890).
const EPOCH_PER_TXN_VERSION: i16 = 2;

pub fn put_key(out: &mut Vec<u8>, id: &str) {
    TransactionLogKey { transactional_id: id.to_owned() }.encode(out);
}

pub fn decode_key(bytes: Bytes) -> Result<String, DecodeError> {
    let mut reader = Reader::new(bytes);
    match reader.i16()? {
        TransactionLogKey::TYPE => Ok(TransactionLogKey::read(&mut reader)?.transactional_id),
        version => Err(DecodeError::UnknownVersion { what: "transaction key", version }),
    }
}

pub fn put_value(out: &mut Vec<u8>, txn: &Transaction) {
    let topics = txn.partitions.iter().map(|(topic, indexes)| PartitionsSchema {
        topic: topic.clone(),
        partition_ids: indexes.iter().copied().collect(),
    });

    let value = TransactionLogValue {
        producer_id: txn.producer.id,
        previous_producer_id: txn.previous_id.unwrap_or(-1),
        next_producer_id: txn.next_id.unwrap_or(-1),
        producer_epoch: txn.producer.epoch,
        transaction_timeout_ms: txn.timeout_ms,
        transaction_status: txn.state as i8,
        transaction_partitions: (txn.state != State::Empty).then(|| topics.collect()),
        transaction_last_update_timestamp_ms: txn.update_ms,
        transaction_start_timestamp_ms: txn.start_ms,
        client_transaction_version: if txn.epoch_per_txn { EPOCH_PER_TXN_VERSION } else { 0 },
        last_producer_epoch: txn.last_epoch.max(-1),
    };
    value.encode_version(out, WRITTEN_VERSION);
}

pub fn decode_value(bytes: Bytes) -> Result<Transaction, DecodeError> {
    let value = TransactionLogValue::decode_named(bytes, "transaction value")?;
    let Some(&state) = State::ALL.get(value.transaction_status as usize) else {
        return Err(DecodeError::UnknownVersion {
            what: "transaction state",
            version: value.transaction_status.into(),
        });
    };

    let topics = value.transaction_partitions.into_iter().flatten();
    Ok(Transaction {
        producer: ProducerEpoch { id: value.producer_id, epoch: value.producer_epoch },
        last_epoch: value.last_producer_epoch,
        previous_id: Some(value.previous_producer_id).filter(|id| *id >= 0),
        next_id: Some(value.next_producer_id).filter(|id| *id >= 0),
        timeout_ms: value.transaction_timeout_ms,
        state,
        partitions: topics.map(|topic| (topic.topic, topic.partition_ids.into_iter().collect())).collect(),
        start_ms: value.transaction_start_timestamp_ms,
        update_ms: value.transaction_last_update_timestamp_ms,
        epoch_per_txn: value.client_transaction_version >= EPOCH_PER_TXN_VERSION,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tagged_fields_keep_their_stored_bytes() {
        let txn = Transaction {
            last_epoch: 4,
            previous_id: Some(5),
            next_id: Some(6),
            epoch_per_txn: true,
            ..Transaction::new(7, 8, 9)
        };
        let tags: [&[u8]; 5] = [
            &[4],
            &[0, 8, 0, 0, 0, 0, 0, 0, 0, 5],
            &[1, 8, 0, 0, 0, 0, 0, 0, 0, 6],
            &[2, 2, 0, 2],
            &[0x90, 0x4e, 2, 0, 4],
        ];

        let mut out = Vec::new();
        put_value(&mut out, &txn);

        assert!(out.ends_with(&tags.concat()), "{out:?}");
        assert_eq!(decode_value(out.into()), Ok(txn));
    }
}
