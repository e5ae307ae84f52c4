//! Followed partitions are spread over the fetchers of their leader's broker.

use crate::common::*;
use millrace_metadata::{DirId, ErrorCode, PartitionImage, Record, TopicId};
use millrace_replica::{ReplicaFetched, ReplicaFetchedPartition, ReplicationSettings};

const LEADER: i32 = 2;
const PARTITIONS: usize = 12;
const TOPIC: TopicId = TopicId([1; 16]);

fn following() -> TestBroker {
    let mut broker = TestBroker::new(1);
    broker.image.apply(&Record::Topic { name: "t".into(), id: TOPIC });
    for index in 0..PARTITIONS as i32 {
        let partition = Box::new(PartitionImage::new(&[LEADER, NODE], &[DirId::ZERO; 2]));
        broker.image.apply(&Record::Partition { topic: TOPIC, index, partition });
    }
    broker.apply();
    broker
}

/// `num.replica.fetchers`
#[tokio::test]
async fn changing_the_fetcher_count_takes_effect_immediately() {
    let broker = following();
    let manager = &broker.manager;
    let spread = || manager.fetchers().all().iter().map(|fetcher| fetcher.len()).collect::<Vec<_>>();
    let change = |fetchers_per_leader| {
        manager.set_replication(ReplicationSettings { fetchers_per_leader, ..manager.replication() });
    };
    assert_eq!(spread(), [PARTITIONS]);
    change(3);
    assert_eq!(spread(), [PARTITIONS / 3; 3]);
    change(1);
    assert_eq!(spread(), [PARTITIONS, 0, 0]);
}

#[tokio::test]
async fn a_stalled_disk_does_not_block_other_partitions() {
    let broker = following();
    let fetcher = broker.manager.fetchers().all()[0].clone();
    let mut now_ms = 1_000;
    assert_eq!(fetcher.request(now_ms, true).unwrap().partitions.len(), PARTITIONS);
    let with_records = |index| ReplicaFetchedPartition {
        topic_id: TOPIC,
        index,
        error: ErrorCode::None,
        high_watermark: 0,
        last_stable_offset: 0,
        log_start: 0,
        diverging: None,
        records: batch(1, 1000).freeze(),
    };
    fetcher.response(now_ms, ReplicaFetched { partitions: vec![with_records(0), with_records(1)] });
    fetcher.synced().await;
    for _ in 0..20 {
        now_ms += 100;
        assert!(fetcher.is_synced());
        assert_eq!(fetcher.request(now_ms, false).unwrap().partitions.len(), 0);
    }
    broker.commit();
    let again = fetcher.request(now_ms + 10_000, false).unwrap().partitions;
    assert_eq!(again.iter().map(|p| (p.index, p.offset)).collect::<Vec<_>>(), [(0, 1), (1, 1)]);
}

/// A leader responds at once to every request while its session has a partition with an error.
#[tokio::test]
async fn a_session_forgets_deleted_partitions_after_its_fetcher_was_idle() {
    let mut broker = following();
    let fetcher = broker.manager.fetchers().all()[0].clone();
    assert_eq!(fetcher.request(1_000, true).unwrap().partitions.len(), PARTITIONS);

    broker.image.apply(&Record::RemoveTopic { id: TOPIC });
    broker.apply();
    assert!(fetcher.request(2_000, false).is_none());

    let other = TopicId([2; 16]);
    let partition = Box::new(PartitionImage::new(&[LEADER, NODE], &[DirId::ZERO; 2]));
    broker.image.apply(&Record::Topic { name: "u".into(), id: other });
    broker.image.apply(&Record::Partition { topic: other, index: 0, partition });
    broker.apply();

    let request = fetcher.request(3_000, false).unwrap();
    assert_eq!((request.partitions.len(), request.forgotten.len()), (1, PARTITIONS));
}
