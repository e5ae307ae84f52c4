//! The log start offset of a replica whose disk begins after the uploaded records.

use millrace_log::EpochEnd;
use millrace_records::BatchBuilder;
use millrace_replica::LeaderData;

use crate::broker::{Broker, OTHER};

/// Offsets 0 and 1 are uploaded. Broker 2 leads in the epoch that is returned.
fn follower() -> (Broker, i32) {
    let mut broker = Broker::new("t");
    broker.produce(BatchBuilder::new());
    broker.produce(BatchBuilder::new());
    broker.upload();

    broker.elect(OTHER);
    let leader_epoch = broker.partition().leader_epoch();
    (broker, leader_epoch)
}

/// Otherwise a consumer would skip from the remote end to that offset, without OFFSET_OUT_OF_RANGE.
#[test]
fn a_follower_that_restarts_at_its_leaders_start_reports_it_before_the_head_does() {
    let (broker, leader_epoch) = follower();
    broker.partition().truncate_fully_and_start_at(50, leader_epoch).unwrap();
    assert_eq!(broker.partition().log_start_offset(), 50);
}

/// Otherwise the next leader would report a divergence forever.
#[test]
fn a_follower_forgets_the_start_of_an_earlier_leader_with_its_log() {
    let (broker, leader_epoch) = follower();
    let partition = broker.partition();
    let response = |log_start: i64| LeaderData { records: Default::default(), high_watermark: log_start, log_start };
    partition.truncate_fully_and_start_at(50, leader_epoch).unwrap();
    partition.append_as_follower(response(50), leader_epoch).unwrap();

    partition.truncate_to_divergence(EpochEnd { end: 0, ..EpochEnd::UNKNOWN }, 0, leader_epoch).unwrap();
    assert_eq!(partition.log_start_offset(), 0);

    // An eviction must not bring it back.
    partition.append_as_follower(response(0), leader_epoch).unwrap();
    partition.log().set_log_start(2).unwrap();
    assert_eq!(partition.log_start_offset(), 0);
}

/// The command that creates a head can arrive after tiering was on, and off again, and followers have evicted records.
#[test]
fn a_late_head_leaves_no_hole_on_a_follower() {
    let mut broker = Broker::new("t");
    broker.produce(BatchBuilder::new());
    broker.produce(BatchBuilder::new().producer(1, 0, 0).transactional());
    broker.produce(BatchBuilder::new());

    let head = broker.upload();
    assert_eq!(head.end, 1);
    assert_eq!(head.log_start(3), 3);
}
