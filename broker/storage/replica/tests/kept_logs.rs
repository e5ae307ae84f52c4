//! Logs that the metadata does not know.

use millrace_metadata::{DirId, TopicId};
use millrace_replica::rank_returned_logs;
use millrace_store::LogStore;

use crate::common::*;

/// A broker whose metadata has lost topic 1, which has `records` records. A longer log is a newer one.
fn with_unknown_log(records: i32) -> TestBroker {
    let mut broker = TestBroker::new(1);
    let earlier = broker.image.clone();
    broker.image.index += records as u64;
    broker.create("t", 1, 1);
    append(&broker.partition("t", 0), records);
    broker.commit();

    broker.image = earlier;
    broker.crash(&[]);
    assert_eq!(broker.manager.unknown_logs().len(), 1);
    broker
}

#[tokio::test]
async fn two_directories_that_kept_a_log_under_one_name_keep_both() {
    let mut first = with_unknown_log(3);
    let second = with_unknown_log(5);

    let opened: [(DirId, &dyn LogStore); 2] = [(DirId([1; 16]), &first.stores[0]), (DirId([2; 16]), &second.stores[0])];
    rank_returned_logs(&first.image, NODE, &opened).unwrap();
    first.disks.extend(second.disks.iter().map(|disk| disk.copy().unwrap()));
    first.crash(&[]);

    assert_eq!(first.manager.unknown_logs().len(), 2);

    first.create("t", 1, 1);
    assert_eq!(first.partition("t", 0).log_end_offset(), 5);
}

/// `storage repair --delete-unknown` deletes the generation that was listed as unknown.
#[tokio::test]
async fn a_log_that_is_in_use_again_is_not_the_one_that_was_listed_as_unknown() {
    let mut broker = with_unknown_log(3);
    let listed = broker.manager.unknown_logs()[0].1.generation();

    broker.create("t", 1, 1);
    broker.crash(&[]);

    assert_eq!(broker.partition("t", 0).log_end_offset(), 3);
    assert_ne!(broker.manager.logs().slot((TopicId([1; 16]), 0)).unwrap().generation(), listed);
}
