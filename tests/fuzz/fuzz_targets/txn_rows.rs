//! A log's producer and transaction rows: loading and lookups never panic, and loaded rows survive a rewrite.
//!
//! ```text
//! (tag:u8 │ key length:u8 │ value length:u8 │ key after the log id │ value)*
//! ```
#![no_main]

mod seeds;

use libfuzzer_sys::fuzz_target;
use millrace_log::rows;
use millrace_log::state::LogState;
use millrace_records::{BatchHeader, BatchView, Marker};
use millrace_store::{Kv, KvBatch, MemoryKv, PlogId};

const PLOG: PlogId = 1;
const TRANSACTIONAL: i16 = 0x10;

fn stored(state: &LogState) -> MemoryKv {
    let (kv, mut out) = (MemoryKv::default(), KvBatch::default());
    state.put(PLOG, 0, &mut out);
    kv.write(out, false).expect("memory can be written to");
    kv
}

/// An aborted, a committed and an open transaction.
fn seed_corpus() {
    let (mut state, mut input) = (LogState::default(), Vec::new());
    let data = BatchHeader { attributes: TRANSACTIONAL, producer_id: 7, producer_epoch: 0, ..BatchHeader::new(1, 0) };
    let marker = |committed| Marker { producer_id: 7, producer_epoch: 0, coordinator_epoch: 0, committed }.encode(0);
    let batches = [data.encode(&[]), marker(false), data.encode(&[]), marker(true), data.encode(&[])];
    for (offset, mut batch) in (0i64..).zip(batches) {
        batch[..8].copy_from_slice(&offset.to_be_bytes());
        state.apply(BatchView::new(&batch).expect("a batch has a header"));
    }
    let mut add = |key: &[u8], value: &[u8]| {
        input.extend([&[key[0], key.len() as u8 - 9, value.len() as u8], &key[9..], value].concat());
        true
    };
    stored(&state).scan(&[0], &[u8::MAX], &mut add).expect("memory can be read");
    seeds::write([input]);
}

fn load(kv: &dyn Kv) -> Option<LogState> {
    let _ = (rows::get_state(kv, PLOG), rows::get_cleaner(kv, PLOG));
    let (producers, transactions) = (rows::scan_producers(kv, PLOG, true), rows::get_transactions(kv, PLOG));
    Some(LogState { producers: producers.ok()?, transactions: transactions.ok()?, ..LogState::default() })
}

fuzz_target!(init: seed_corpus(), |input: &[u8]| {
    let (kv, mut out, mut input) = (MemoryKv::default(), KvBatch::default(), input);
    while let [tag, key_len, value_len, rest @ ..] = input
        && let Some((key, rest)) = rest.split_at_checked(usize::from(*key_len))
        && let Some((value, rest)) = rest.split_at_checked(usize::from(*value_len))
    {
        out.put([&[*tag][..], &PLOG.to_be_bytes(), key].concat(), value);
        input = rest;
    }
    kv.write(out, false).expect("memory can be written to");
    if let Some(state) = load(&kv) {
        assert_eq!(load(&stored(&state)), Some(state));
    }
});
