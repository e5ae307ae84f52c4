//! The records of `__transaction_state` in Kafka's binary format (`TransactionLog{Key,Value}.json`).
//!
//! ```text
//! key    version i16 = 0 │ transactional id string
//! value  version i16 = 0, 1 │ producer id i64 │ epoch i16 │ timeout i32 │ state i8 │ (topic, i32[])[] │
//!        update time i64 │ start time i64 │ tagged fields, in version 1
//! ```

use bytes::{BufMut, Bytes};
use millrace_coordinator::codec::{DecodeError, Reader, put_compact_string, put_string, put_uvarint};

use crate::transaction::{State, Transaction};

const PREVIOUS_ID: u32 = 0;
const NEXT_ID: u32 = 1;
const CLIENT_VERSION: u32 = 2;
/// Millrace's own tag, which Kafka's readers skip. It lets a producer retry across a change of coordinator.
const LAST_EPOCH: u32 = 10_000;

pub fn put_key(out: &mut Vec<u8>, id: &str) {
    out.put_i16(0);
    put_string(out, id);
}

pub fn decode_key(bytes: Bytes) -> Result<String, DecodeError> {
    let mut reader = Reader::new(bytes);
    match reader.i16()? {
        0 => reader.string(false),
        version => Err(DecodeError::UnknownVersion { what: "transaction key", version }),
    }
}

pub fn put_value(out: &mut Vec<u8>, txn: &Transaction) {
    out.put_i16(1);
    out.put_i64(txn.producer.id);
    out.put_i16(txn.producer.epoch);
    out.put_i32(txn.timeout_ms);
    out.put_i8(txn.state as i8);
    put_uvarint(out, if txn.state == State::Empty { 0 } else { txn.partitions.len() as u32 + 1 });

    for (topic, indexes) in &txn.partitions {
        put_compact_string(out, topic);
        put_uvarint(out, indexes.len() as u32 + 1);
        for index in indexes.iter() {
            out.put_i32(*index);
        }
        out.put_u8(0);
    }

    out.put_i64(txn.update_ms);
    out.put_i64(txn.start_ms);
    // Tag, size in bytes and value.
    let tags = [
        (PREVIOUS_ID, 8, txn.previous_id),
        (NEXT_ID, 8, txn.next_id),
        (CLIENT_VERSION, 2, txn.epoch_per_txn.then_some(2)),
        (LAST_EPOCH, 2, (txn.last_epoch >= 0).then_some(txn.last_epoch.into())),
    ];

    let present = || tags.iter().filter_map(|(tag, size, value)| Some((*tag, *size, (*value)?)));
    put_uvarint(out, present().count() as u32);
    for (tag, size, value) in present() {
        put_uvarint(out, tag);
        out.put_u8(size);
        out.put_int(value, size.into());
    }
}

pub fn decode_value(bytes: Bytes) -> Result<Transaction, DecodeError> {
    let mut reader = Reader::new(bytes);
    let flexible = match reader.i16()? {
        version @ (0 | 1) => version == 1,
        version => return Err(DecodeError::UnknownVersion { what: "transaction value", version }),
    };
    let mut txn = Transaction::new(reader.i64()?, 0, 0);
    (txn.producer.epoch, txn.timeout_ms) = (reader.i16()?, reader.i32()?);

    let state = reader.i8()?;
    let unknown = DecodeError::UnknownVersion { what: "transaction state", version: state.into() };
    txn.state = *State::ALL.get(state as usize).ok_or(unknown)?;

    let topics = match reader.array(flexible) {
        Err(DecodeError::UnexpectedNull) => 0,
        count => count?,
    };

    for _ in 0..topics {
        let topic = reader.string(flexible)?;
        let indexes = (0..reader.array(flexible)?).map(|_| reader.i32()).collect::<Result<_, _>>()?;
        txn.partitions.insert(topic, indexes);
        if flexible {
            reader.tagged(|_, _| Ok(()))?;
        }
    }

    (txn.update_ms, txn.start_ms) = (reader.i64()?, reader.i64()?);
    if flexible {
        reader.tagged(|tag, bytes| {
            let mut field = Reader::new(bytes);
            match tag {
                PREVIOUS_ID => txn.previous_id = Some(field.i64()?).filter(|id| *id >= 0),
                NEXT_ID => txn.next_id = Some(field.i64()?).filter(|id| *id >= 0),
                CLIENT_VERSION => txn.epoch_per_txn = field.i16()? >= 2,
                LAST_EPOCH => txn.last_epoch = field.i16()?,
                _ => {}
            }
            Ok(())
        })?;
    }

    Ok(txn)
}
