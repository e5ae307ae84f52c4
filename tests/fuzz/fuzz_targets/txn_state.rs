//! Records of `__transaction_state`: decoding never panics, and what it accepts survives encoding.
#![no_main]

mod seeds;
// The crate does not export its record format.
#[path = "../../../broker/coordinators/transactions/src/records.rs"]
mod records;
#[allow(dead_code)]
#[path = "../../../broker/coordinators/transactions/src/transaction.rs"]
mod transaction;

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use records::{decode_key, decode_value, put_key, put_value};
use transaction::{State, Transaction};

fn encoded(put: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    put(&mut out);
    out
}

fn seed_corpus() {
    let values = State::ALL.map(|state| {
        let partitions = [("a".to_owned(), [0, 7].into()), ("b".to_owned(), [1].into())].into();
        let partitions = if state.is_open() { partitions } else { Default::default() };
        let (previous_id, next_id, new) = (Some(1), Some(3), Transaction::new(2, 60_000, 5));
        let txn = Transaction { state, partitions, previous_id, next_id, last_epoch: 4, epoch_per_txn: true, ..new };
        encoded(|out| put_value(out, &txn))
    });
    seeds::write(values.into_iter().chain([encoded(|out| put_key(out, "id"))]));
}

fuzz_target!(init: seed_corpus(), |input: &[u8]| {
    if let Ok(id) = decode_key(Bytes::copy_from_slice(input)) {
        assert_eq!(decode_key(encoded(|out| put_key(out, &id)).into()).ok(), Some(id));
    }
    if let Ok(mut txn) = decode_value(Bytes::copy_from_slice(input)) {
        // The coordinator writes neither partitions of an empty transaction nor other negative epochs.
        txn.partitions.retain(|_, _| txn.state != State::Empty);
        txn.last_epoch = txn.last_epoch.max(-1);
        assert_eq!(decode_value(encoded(|out| put_value(out, &txn)).into()).ok(), Some(txn));
    }
});
