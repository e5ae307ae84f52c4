//! Multiple log directories: placement, failure, orphaned logs and moves.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::common::*;
use millrace_metadata::TopicId;
use millrace_replica::{MoveError, Partition, PartitionError, ReplicaManager, ReplicationSettings};
use millrace_store::LogStore;

fn dir_of(partition: &Partition) -> String {
    partition.dir().1.display().to_string()
}

fn plogs(broker: &TestBroker) -> Vec<usize> {
    broker.stores.iter().map(|s| s.plogs().unwrap().len()).collect()
}

#[tokio::test]
async fn new_logs_are_balanced_and_keep_their_directory() {
    let mut broker = TestBroker::new(3);
    broker.create("t", 1, 4);
    broker.create("u", 2, 5);
    assert_eq!(plogs(&broker), vec![3, 3, 3]);
    let before: Vec<_> = broker.manager.partitions().iter().map(|p| dir_of(p)).collect();
    broker.crash(&[]);
    assert_eq!(broker.manager.partitions().iter().map(|p| dir_of(p)).collect::<Vec<_>>(), before);
    assert_eq!(plogs(&broker), vec![3, 3, 3]);
}

#[tokio::test]
async fn a_deleted_topic_leaves_no_log_and_is_recreated_empty() {
    let mut broker = TestBroker::new(1);
    broker.create("t", 1, 1);
    append(&broker.partition("t", 0), 3);
    broker.commit();
    broker.delete(1);
    assert!(matches!(broker.manager.partition("t", 0), Err(PartitionError::Unknown)));
    broker.create("t", 2, 1);
    assert_eq!(broker.partition("t", 0).log_end_offset(), 0);
    assert_eq!(broker.partition("t", 0).topic_id(), TopicId([2; 16]));
    broker.commit();
    assert_eq!(plogs(&broker), vec![1]);
}

#[tokio::test]
async fn topics_deleted_while_the_broker_was_down_are_removed() {
    let mut broker = TestBroker::new(1);
    broker.create("t", 1, 2);
    broker.create("u", 2, 1);
    append(&broker.partition("u", 0), 3);
    broker.commit();
    broker.image.apply(&millrace_metadata::Record::RemoveTopic { id: TopicId([1; 16]) });
    broker.crash(&[]);
    broker.commit();
    assert_eq!(plogs(&broker), vec![1]);
    assert_eq!(broker.partition("u", 0).high_watermark(), 3);
}

#[tokio::test]
async fn an_offline_directory_affects_only_its_partitions() {
    let mut broker = TestBroker::new(2);
    broker.create("t", 1, 2);
    for i in 0..2 {
        append(&broker.partition("t", i), 2);
    }
    broker.commit();
    broker.crash(&[0]);
    let lost = broker.manager.partition("t", 0);
    assert!(matches!(lost, Err(PartitionError::Offline(_))), "{lost:?}");
    assert_eq!(broker.partition("t", 1).high_watermark(), 2);
    // No empty log replaces one in the offline directory, and new partitions go to other directories.
    broker.create("u", 2, 2);
    assert!(matches!(broker.manager.partition("t", 0), Err(PartitionError::Offline(_))));
    assert!(broker.manager.partition("u", 0).is_ok() && broker.manager.partition("u", 1).is_ok());
    let reports = broker.manager.describe_dirs().await;
    assert_eq!(reports.iter().map(|r| (r.offline, r.replicas.len())).collect::<Vec<_>>(), vec![(true, 0), (false, 3)]);
    broker.crash(&[]);
    assert_eq!(broker.partition("t", 0).high_watermark(), 2);
}

async fn moved(manager: &Arc<ReplicaManager>, topic: &str, index: i32, to: &str) {
    manager.move_to_dir(topic, index, to).await.unwrap();
    tokio::time::timeout(Duration::from_secs(20), async {
        while dir_of(&manager.partition(topic, index).unwrap()) != to
            || manager.describe_dirs().await.iter().any(|d| d.replicas.iter().any(|r| r.is_future))
        {
            tokio::task::yield_now().await;
        }
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_keeps_offsets_records_and_producer_state() {
    let mut broker = TestBroker::new(2);
    broker.create("t", 1, 1);
    let p = broker.partition("t", 0);
    for i in 0..50 {
        p.append_as_leader(produced(2, 1000 + i64::from(i), (7, 0, i * 2)), cx(-1)).unwrap();
    }
    broker.commit();
    p.delete_records(51).await.unwrap();
    assert_eq!(dir_of(&p), path(0));
    let before = read(&p, 51).await.unwrap().batches;
    moved(&broker.manager, "t", 0, &path(1)).await;
    assert_eq!((p.log_start_offset(), p.log_end_offset(), p.high_watermark()), (51, 100, 100));
    assert_eq!(read(&p, 51).await.unwrap().batches, before);
    assert_eq!(p.append_as_leader(produced(2, 1000, (7, 0, 98)), cx(-1)).unwrap().appended.base_offset, 98);
    let wait = p.append_as_leader(produced(2, 1000, (7, 0, 100)), cx(-1)).unwrap().ack;
    broker.commit();
    wait.within(LONG).await.unwrap();
    assert_eq!(plogs(&broker), vec![0, 1]);
    drop(p);
    broker.crash(&[]);
    let p = broker.partition("t", 0);
    assert_eq!((dir_of(&p), p.log_start_offset(), p.high_watermark()), (path(1), 51, 102));
    assert_eq!(p.append_as_leader(produced(2, 1000, (7, 0, 100)), cx(-1)).unwrap().appended.base_offset, 100);
    assert_eq!(plogs(&broker), vec![0, 1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_records_survive_a_crash_after_a_move() {
    let mut broker = TestBroker::new(2);
    broker.create("t", 1, 1);
    let p = broker.partition("t", 0);
    append(&p, 2);
    broker.commit();
    // Not durable yet when the move begins.
    append(&p, 3);
    moved(&broker.manager, "t", 0, &path(1)).await;
    let acknowledged = p.high_watermark();
    drop(p);
    broker.crash(&[]);
    assert!(broker.partition("t", 0).high_watermark() >= acknowledged && acknowledged >= 2);
}

/// `replica.alter.log.dirs.io.max.bytes.per.second`
#[tokio::test(flavor = "multi_thread")]
async fn moves_are_throttled_and_a_new_rate_applies_immediately() {
    const RATE: u64 = 4 << 20;
    /// Bytes that are not throttled: the first step, and the final step that blocks appends.
    const STEP: u64 = 2 << 20;
    let mut broker = TestBroker::new(2);
    broker.create("t", 1, 1);
    let p = broker.partition("t", 0);
    while p.size_bytes() < 2 * RATE {
        append(&p, 1000);
    }
    broker.commit();
    let limit =
        |move_rate| broker.manager.set_replication(ReplicationSettings { move_rate, ..broker.manager.replication() });
    limit(Some(RATE));
    let begun = Instant::now();
    moved(&broker.manager, "t", 0, &path(1)).await;
    let least = Duration::from_secs_f64((p.size_bytes() - STEP) as f64 / RATE as f64);
    assert!(begun.elapsed() >= least, "{:?}, and {least:?} at the rate", begun.elapsed());
    // A week at this rate.
    limit(Some(10));
    broker.manager.move_to_dir("t", 0, &path(0)).await.unwrap();
    let copied = async {
        loop {
            let reports = broker.manager.describe_dirs().await;
            let copy = reports[0].replicas.first().filter(|replica| replica.is_future);
            if copy.is_some_and(|replica| replica.offset_lag < p.log_end_offset()) {
                return;
            }
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(LONG, copied).await.unwrap();
    assert_eq!(dir_of(&broker.partition("t", 0)), path(1));
    limit(None);
    moved(&broker.manager, "t", 0, &path(0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_reserves_space_for_running_moves() {
    const REPLICA_BYTES: u64 = 8 << 20;
    let mut broker = TestBroker::new(2);
    broker.create("t", 1, 4);
    let manager = &broker.manager;
    let remaining = || Vec::from_iter(manager.partitions().into_iter().filter(|p| dir_of(p) == path(0)));
    for p in remaining() {
        while p.size_bytes() < REPLICA_BYTES {
            append(&p, 1000);
        }
    }
    broker.commit();
    // One of the two replicas fits.
    broker.stores[1].set_disk_bytes(REPLICA_BYTES * 7 / 4);
    manager.dirs()[0].set_drained(true);
    let limit = |move_rate| manager.set_replication(ReplicationSettings { move_rate, ..manager.replication() });
    limit(Some(10));
    manager.move_out_of_drained_dirs().await;
    manager.move_out_of_drained_dirs().await;
    limit(None);
    let blocked = async { while manager.move_out_of_drained_dirs().await && !remaining().is_empty() {} };
    tokio::time::timeout(LONG, blocked).await.unwrap();
    assert_eq!(remaining().len(), 1);
}

#[tokio::test]
async fn invalid_moves_are_rejected() {
    let mut broker = TestBroker::new(2);
    broker.create("t", 1, 1);
    let manager = &broker.manager;
    assert!(manager.has_dir(&path(1)) && !manager.has_dir("/x"));
    assert!(matches!(manager.move_to_dir("t", 0, "/x").await, Err(MoveError::NoSuchDir)));
    assert!(matches!(manager.move_to_dir("u", 0, &path(1)).await, Err(MoveError::Unknown)));
    manager.move_to_dir("t", 0, &path(0)).await.unwrap();
    assert_eq!(dir_of(&broker.partition("t", 0)), path(0));
}
