//! What a replica still knows of the batches that it has evicted.

use millrace_records::BatchBuilder;
use millrace_replica::Eviction;

use crate::broker::{Broker, NODE, NOW_MS, OTHER};

/// With a wrong epoch at the remote end, the leader would replace its log, and lose what is not uploaded.
#[test]
fn the_epochs_of_evicted_batches_survive_a_crash() {
    let mut broker = Broker::new("t");
    broker.produce(BatchBuilder::new().producer(1, 0, 0));
    broker.elect(OTHER);
    broker.elect(NODE);
    broker.produce(BatchBuilder::new());
    let head = broker.upload();
    assert_eq!(broker.replicas.evict(Eviction::Regular, NOW_MS), 1);
    broker.produce(BatchBuilder::new());

    broker.crash();
    let partition = broker.partition();
    assert_eq!([partition.local_start_offset(), partition.log_end_offset()], [2, 3]);
    assert_eq!([0, 1].map(|offset| partition.log().epoch_of(offset).unwrap()), [0, head.last_epoch]);
    assert!(partition.is_leader());
}

#[test]
fn only_the_pause_of_a_backup_stops_an_eviction() {
    let mut broker = Broker::new("t");
    broker.produce(BatchBuilder::new());
    broker.upload();

    broker.replicas.pause_commits(1);
    assert_eq!(broker.replicas.evict(Eviction::Regular, NOW_MS), 0);
    broker.replicas.pause_commits_without_backup(2);
    assert_eq!(broker.replicas.evict(Eviction::Regular, NOW_MS), 1);
}
