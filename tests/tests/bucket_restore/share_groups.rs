//! A restored share group continues with the records that it had not accepted.

use anyhow::Result;
use millrace_tests::cluster::share_consumer::{ACCEPT, ShareConsumer};

use super::{Bucket, EVICTED, TIERED, append, destroy};

const TOPIC: &str = "jobs";

#[test]
fn accepted_records_are_not_delivered_again() -> Result<()> {
    let bucket = Bucket::new()?;
    let plan = bucket.plan(1).set("share.coordinator.state.topic.num.partitions", "1");
    let plan = plan.set("group.share.assignment.interval.ms", "0");
    let mut old = bucket.start(&plan)?;
    old.create_topic(TOPIC, 1, 1, &[TIERED, EVICTED])?;
    old.connect(1)?.set_group_configs("g", &[("share.auto.offset.reset", "earliest")])?;
    append(&mut old, TOPIC)?;

    let mut member = ShareConsumer::join(old.connect_long_timeout(1)?, ("g", "a"), TOPIC)?;
    let acquired = member.fetch(&[], ACCEPT)?;
    assert_eq!((acquired[0].first, acquired[0].last), (0, 0));
    member.acknowledge(&acquired, ACCEPT)?;
    member.leave()?;
    append(&mut old, TOPIC)?;
    bucket.wait_for_whole_snapshot(&mut old)?;
    destroy(&mut old)?;

    let (mut new, _) = bucket.restore(&plan, &[])?;
    assert_eq!(append(&mut new, TOPIC)?, 2);
    let mut member = ShareConsumer::join(new.connect_long_timeout(1)?, ("g", "b"), TOPIC)?;
    assert_eq!(member.fetch(&[], ACCEPT)?[0].first, 1);
    Ok(())
}
