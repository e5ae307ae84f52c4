//! A follower that becomes leader has the timestamp index and the producer state.

use crate::cluster::*;
use millrace_metadata::record::PartitionDelta;
use millrace_replica::{AppendCx, Isolation, OffsetQuery, OffsetSpec, Origin};

#[tokio::test]
async fn a_new_leader_has_timestamps_and_producer_state() {
    const PRODUCER: i64 = 7;
    let mut c = Cluster::new(2, 1);
    let send = |c: &Cluster, leader, sequence, time| {
        let cx = AppendCx {
            acks: -1,
            origin: Origin::Client,
            api_version: 9,
            now_ms: 4000,
            after_gap: false,
            leader_epoch: None,
        };
        c.p(leader).append_as_leader(produced(2, time, (PRODUCER, 0, sequence)), cx).map(|accepted| accepted.appended)
    };
    for (sequence, time) in [(0, 1000), (2, 3000), (4, 2000)] {
        send(&c, 1, sequence, time).unwrap();
    }
    c.settle();
    c.change(PartitionDelta { leader: Some(2), ..PartitionDelta::default() });
    c.apply_all();

    let found = async |spec| {
        let query =
            OffsetQuery { spec, isolation: Isolation::ReadUncommitted, current_leader_epoch: -1, any_replica: false };
        c.p(2).list_offset(query).await.unwrap().map(|found| (found.offset, found.timestamp))
    };
    assert_eq!(found(OffsetSpec::Timestamp(1001)).await, Some((2, 3000)));
    assert_eq!(found(OffsetSpec::Timestamp(3001)).await, None);
    assert_eq!(found(OffsetSpec::MaxTimestamp).await, Some((2, 3000)));

    let again = send(&c, 2, 4, 2000).unwrap();
    assert_eq!((again.base_offset, again.bytes), (4, 0), "a retry of the old leader's batch is a duplicate");
    assert!(send(&c, 2, 8, 4000).is_err(), "a sequence gap is detected");
    assert_eq!(send(&c, 2, 6, 4000).unwrap().base_offset, 6);
}
