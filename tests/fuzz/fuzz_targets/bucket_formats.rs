//! What tiered storage reads from a bucket: decoding never panics, and what it accepts survives encoding.
#![no_main]

mod seeds;

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use millrace_log::{CompletedTxn, RemoteState};
use millrace_metadata::tiering::{Generation, Location, ObjectId};
use millrace_records::{BatchBuilder, BatchView};
use millrace_tiering::format::{Block, Entry, Page, lease, object_name, parse_object_name};
use millrace_tiering::snapshots::{Snapshot, SnapshotId};

fn seed_corpus() {
    let mut builder = BatchBuilder::new().producer(7, 1, 0).transactional();
    builder.append(1_000, Some(b"key"), Some(b"value"));
    let batch = builder.finish().freeze();
    let aborted = CompletedTxn { producer_id: 7, first_offset: 0, marker_offset: 1, committed: false };
    let mut state = RemoteState::default();
    state.apply(BatchView::new(&batch).expect("the builder writes a whole batch"));

    let generation = Generation { incarnation: 1, number: 2 };
    let object = ObjectId { generation, writer: 3, counter: 4 };
    let location = Location { object, offset: 5, len: 6, checksum: 7 };
    let entries = vec![Entry { location, start: 0, end: 1, bytes: 80, ..Entry::default() }];
    let snapshot =
        Snapshot { generation, is_partial: false, roots: vec![location], body: Bytes::from("metadata") }.encode();

    seeds::write([
        Block::encode(&[batch], [aborted].into_iter()).to_vec(),
        Page { entries, older_states: vec![location], state: state.encode().into() }.encode().to_vec(),
        state.encode(),
        snapshot[..snapshot.len() - size_of::<u32>()].to_vec(),
        object_name(object).into_bytes(),
        lease::name(1, 2).into_bytes(),
        lease::encode(3),
        SnapshotId { incarnation: 1, index: 2, time_ms: 3, is_partial: true }.to_string().into_bytes(),
    ]);
}

fuzz_target!(init: seed_corpus(), |input: &[u8]| {
    if let Some(block) = Block::decode(Bytes::copy_from_slice(input)) {
        let batches: Vec<Bytes> = block.batches().map(|batch| block.share(batch)).collect();
        assert!(input.ends_with(&batches.concat()));
    }
    if let Some(page) = Page::decode(input) {
        assert_eq!(page.encode(), input);
    }
    if let Some(state) = RemoteState::decode(input) {
        assert_eq!(RemoteState::decode(&state.encode()), Some(state));
    }

    // The fuzzer would never find the checksum.
    let checked = Bytes::from([input, &crc32c::crc32c(input).to_be_bytes()].concat());
    for bytes in [Bytes::copy_from_slice(input), checked] {
        assert!(lease::decode(&bytes).is_none_or(|token| lease::encode(token) == bytes));
        if let Some(snapshot) = Snapshot::decode(&bytes) {
            assert_eq!(snapshot.encode(), bytes);
        }
    }

    let Ok(text) = std::str::from_utf8(input) else { return };
    assert!(parse_object_name(text).is_none_or(|id| object_name(id) == text));
    assert!(lease::parse_name(text).is_none_or(|(incarnation, sequence)| lease::name(incarnation, sequence) == text));
    assert!(SnapshotId::parse(text).is_none_or(|id| id.to_string() == text));
});
