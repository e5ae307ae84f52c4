//! Stored batches as the cleaner reads and rewrites them: no panic, and retained records and markers are unchanged.
//!
//! ```text
//! mask of the records to keep:u8 │ delete horizon:i64, none if negative │ batch
//! ```
#![no_main]

mod seeds;

use libfuzzer_sys::fuzz_target;
use millrace_records::filter::{Unpacked, empty};
use millrace_records::{BatchBuilder, BatchView, Batches, Compression, Marker, PageLimits};

const MAX_BYTES: u64 = 1 << 20;

fn seed_corpus() {
    let data = Compression::ALL.map(|codec| {
        let mut builder = BatchBuilder::new().producer(7, 1, 40);
        for (timestamp, value) in (1_000..).zip([Some(&b"value"[..]), None, Some(&[b'x'; 300][..])]) {
            builder.append_with_headers(timestamp, Some(b"key"), value, &[("header", Some("h"))]);
        }
        builder.finish_compressed(codec).expect("in-memory compression succeeds")
    });
    let marker =
        |committed| Marker { producer_id: 7, producer_epoch: 1, coordinator_epoch: 2, committed }.encode(1_000);
    let batches = data.into_iter().chain([false, true].map(marker));
    seeds::write(batches.flat_map(|batch| [-1i64, 5_000].map(|at| [&[0b101][..], &at.to_be_bytes(), &batch].concat())));
}

type Fields = (i32, i64, Option<Vec<u8>>, Option<Vec<u8>>);

fn records(batch: BatchView<'_>, unpacked: &Unpacked<'_>) -> Option<Vec<Fields>> {
    let fields = unpacked.records().map(|record| {
        let record = record.ok()?;
        let timestamp = batch.record_timestamp(record.timestamp_delta);
        Some((record.offset_delta, timestamp, record.key.map(Vec::from), record.value.map(Vec::from)))
    });
    fields.collect()
}

/// A page never panics, and holds records of the whole batch.
fn check_page(input: &[u8], first_delta: u8) -> Option<()> {
    let mut bytes = input.to_vec();
    millrace_records::batch::update_crc(&mut bytes);
    let batch = Batches::new(bytes.into()).next()?.ok()?;
    let from = batch.view().base_offset().saturating_add(first_delta.into());
    let page = batch.page(from, PageLimits { bytes: 200, record_bytes: MAX_BYTES as usize }).ok()?;
    let all = batch.records(MAX_BYTES).ok()?;
    assert!(page.records.iter().all(|record| all.contains(record)) && !(page.is_partial && page.records.is_empty()));
    Some(())
}

fn check(input: &[u8]) -> Option<()> {
    let (mask, input) = input.split_first()?;
    let (horizon, input) = input.split_first_chunk()?;
    check_page(input, mask % 4);
    let (horizon, batch) = (Some(i64::from_be_bytes(*horizon)).filter(|at| *at >= 0), BatchView::new(input)?);
    // The cleaner raises such a timestamp to −1. With LogAppendTime it applies to every record.
    if batch.max_timestamp() < -1 {
        return None;
    }
    let marker = Marker::read(batch);
    if let Some(marker) = marker {
        assert_eq!(BatchView::new(&marker.encode(0)).and_then(Marker::read), Some(marker));
    }
    assert_eq!(BatchView::new(&empty(batch)).and_then(Marker::read), None);
    let unpacked = Unpacked::new(batch, MAX_BYTES).ok()?;
    let before = records(batch, &unpacked)?;
    let keep: Vec<bool> = (0..before.len()).map(|index| mask >> (index % 8) & 1 == 1).collect();
    let retained = unpacked.retain(&keep, horizon).ok()?;
    let after = BatchView::new(&retained).expect("the result has a header");
    assert!(after.crc_matches());
    // Each timestamp delta may grow.
    let unpacked = Unpacked::new(after, 4 * MAX_BYTES).expect("the result decompresses");
    let expected = before.into_iter().zip(&keep).filter_map(|(record, keep)| keep.then_some(record));
    assert_eq!(records(after, &unpacked), Some(expected.collect()));
    if marker.is_some() && batch.codec() == 0 && keep.first() == Some(&true) {
        assert_eq!(Marker::read(after), marker);
    }
    Some(())
}

fuzz_target!(init: seed_corpus(), |input: &[u8]| {
    check(input);
});
