//! A leader whose newest manifest the bucket has lost.

use millrace_records::BatchBuilder;
use millrace_replica::Eviction;
use millrace_tiering::TieringError;

use crate::broker::{Broker, NOW_MS};

fn after_the_loss() -> Broker {
    let mut broker = Broker::new("t");
    broker.produce(BatchBuilder::new());
    broker.upload();
    broker.lose_objects();

    broker.produce(BatchBuilder::new());
    assert!(broker.round().unwrap().updates.is_empty());
    assert_eq!(broker.replicas.evict(Eviction::Regular, NOW_MS), 0);
    broker
}

#[test]
fn a_later_error_of_another_kind_does_not_allow_an_eviction() {
    let broker = after_the_loss();

    broker.fail_reads();
    assert!(matches!(broker.round(), Err(TieringError::Bucket(_))));
    assert_eq!(broker.replicas.evict(Eviction::Regular, NOW_MS), 0);
}

#[test]
fn only_a_committed_replacement_allows_an_eviction() {
    let mut broker = after_the_loss();

    assert_eq!(broker.replace_damaged(), 1);
    assert_eq!(broker.round().unwrap().updates.len(), 1);
    assert_eq!(broker.replicas.evict(Eviction::Regular, NOW_MS), 0);

    // The commit was lost, so the next round finds the old manifest again.
    assert!(broker.round().unwrap().updates.is_empty());
    assert_eq!(broker.replace_damaged(), 1);
    assert_eq!(broker.upload().end, 2);
    assert_eq!(broker.replicas.evict(Eviction::Regular, NOW_MS), 1);
}
