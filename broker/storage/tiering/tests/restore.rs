//! The first leader of a restored partition continues after the uploaded records.

use millrace_metadata::names::TRANSACTION_STATE;
use millrace_metadata::tiering::{RemoteHead, RestorePoint};
use millrace_records::{BatchBuilder, BatchView, Marker};
use millrace_store::ReadSpec;

use crate::broker::{Broker, NOW_MS};

const RESTORED_EPOCH: i32 = 1_000;
const COMMITS: i64 = 1;
const ABORTS: i64 = 2;
const LAST: i64 = 3;

fn transactional(producer_id: i64) -> BatchBuilder {
    BatchBuilder::new().producer(producer_id, 0, 0).transactional()
}

/// The first head ends at offset 2, inside two transactions, whose markers are at 3 and 4. The second ends at 6.
fn original(topic: &str) -> (Broker, RemoteHead, RemoteHead) {
    let mut broker = Broker::new(topic);
    for producer_id in [COMMITS, ABORTS, LAST] {
        broker.produce(transactional(producer_id));
    }
    broker.end_transaction(COMMITS, true);
    broker.end_transaction(ABORTS, false);
    let first = broker.upload();

    broker.end_transaction(LAST, true);
    let second = broker.upload();
    assert_eq!([first.end, second.end], [2, 6]);
    (broker, first, second)
}

fn restore(original: &Broker, head: RemoteHead, restore: RestorePoint) -> Broker {
    let head = RemoteHead { restore: Some(restore), ..head };
    let broker = Broker::start(original.partition().topic(), original.objects.clone(), RESTORED_EPOCH, head);
    broker.rebuild();

    let partition = broker.partition();
    assert_eq!(partition.high_watermark(), partition.log_end_offset());
    broker
}

/// The offset of each local batch, and the producer and outcome of those that are markers.
fn batches(broker: &Broker) -> Vec<(i64, Option<(i64, bool)>)> {
    let partition = broker.partition();
    let from = partition.local_start_offset();
    let spec = ReadSpec { from, until: i64::MAX, max_bytes: usize::MAX, at_least_one: true, copy: false };

    let summary = |batch: BatchView<'_>| {
        (batch.base_offset(), Marker::read(batch).map(|marker| (marker.producer_id, marker.committed)))
    };
    partition.log().read(spec).unwrap().batches.iter().map(|bytes| summary(BatchView::new(bytes).unwrap())).collect()
}

#[test]
fn without_a_root_the_open_transactions_end_as_they_did_and_the_lost_offsets_stay_unused() {
    let (original, head, _) = original("t");
    let mut broker = restore(&original, head, RestorePoint { root: None, end: 50 });

    assert_eq!(batches(&broker), [(2, Some((COMMITS, true))), (3, Some((ABORTS, false))), (49, None)]);
    assert_eq!(broker.partition().log_start_offset(), 0);
    assert_eq!(broker.partition().last_stable_offset(), 50);
    assert_eq!(broker.partition().log().epoch_of(1).unwrap(), 0);

    let head = broker.upload();
    assert_eq!((head.end, head.last_epoch), (50, RESTORED_EPOCH));
}

#[test]
fn with_a_root_the_leader_downloads_the_batches_up_to_the_cut() {
    let (original, head, later) = original("t");
    let broker = restore(&original, head, RestorePoint { root: later.root, end: 4 });

    assert_eq!(batches(&broker), [(2, None), (3, Some((COMMITS, true)))]);
    // The coordinator ends the others.
    let log = broker.partition().log().clone();
    assert!(log.has_open_txn(ABORTS, 0) && log.has_open_txn(LAST, 0) && !log.has_open_txn(COMMITS, 0));
}

#[test]
fn an_internal_topic_is_downloaded_whole() {
    let (original, head, later) = original(TRANSACTION_STATE);
    let broker = restore(&original, head, RestorePoint { root: later.root, end: 6 });
    assert_eq!(batches(&broker), batches(&original));
}

#[test]
fn a_partition_without_uploaded_records_skips_its_lost_offsets() {
    let broker = restore(&Broker::new("t"), RemoteHead::empty(1, 7, NOW_MS), RestorePoint { root: None, end: 50 });
    assert_eq!(batches(&broker), [(49, None)]);
    assert_eq!(broker.partition().log_start_offset(), 7);
}

#[test]
fn an_internal_topic_leads_although_compaction_has_removed_the_last_epoch_of_its_head() {
    let (original, head, later) = original(TRANSACTION_STATE);
    let broker = restore(&original, RemoteHead { last_epoch: 1, ..head }, RestorePoint { root: later.root, end: 6 });
    assert_eq!(batches(&broker), batches(&original));
}
