//! Snapshots that are written while brokers stop, or before all have started.

use anyhow::Result;
use millrace_tests::cluster::{Cluster, NewTopic, Plan};
use millrace_tests::harness::Peer;

use super::{Bucket, TIERED, TIMEOUT, append};
use crate::compaction::read_committed;
use crate::tiering::fixture::set_on;

fn two_brokers(bucket: &Bucket) -> Plan {
    bucket.configure(Plan::split(Peer::Millrace, 2, 1))
}

/// Creates a topic with one record.
fn create_on(cluster: &mut Cluster, broker: i32, name: &str, configs: &[(&str, &str)]) -> Result<()> {
    let assignment = vec![vec![broker]];
    cluster.create(&NewTopic { name, partitions: -1, replicas: -1, assignment, configs: configs.to_vec() })?;
    cluster.wait("the topic on the other broker", TIMEOUT, |cluster| {
        Ok(cluster.connect(3 - broker)?.partitions(name)?.pop())
    })?;
    append(cluster, name).map(drop)
}

#[test]
fn brokers_that_stop_in_turn_keep_all_end_offsets() -> Result<()> {
    let bucket = Bucket::new()?;
    let mut old = bucket.start(&two_brokers(&bucket))?;
    create_on(&mut old, 1, "local", &[])?;
    create_on(&mut old, 1, "late", &[TIERED, ("remote.log.copy.disable", "true")])?;
    create_on(&mut old, 2, "last", &[TIERED])?;
    bucket.wait_for_whole_snapshot(&mut old)?;
    old.stop(1)?;
    append(&mut old, "last")?;
    bucket.wait_for_whole_snapshot(&mut old)?;
    old.stop(2)?;

    let (mut new, report) = bucket.restore(&bucket.plan(1), &["--brokers=1"])?;
    for (topic, end) in [("local", 1), ("late", 1), ("last", 2)] {
        assert_eq!(append(&mut new, topic)?, end, "{topic}");
    }
    assert!(report["changes"].to_string().contains("topic local: a partition had no leader"), "{report}");
    Ok(())
}

/// A loaded machine can miss the time limits of a stop.
mod full {
    use super::*;

    fn uploading_at_stop(bucket: &Bucket) -> Plan {
        two_brokers(bucket).set("remote.log.manager.task.interval.ms", "3600000")
    }

    #[test]
    fn a_restore_that_is_repeated_without_a_broker_that_never_started_has_the_same_records() -> Result<()> {
        let bucket = Bucket::new()?;
        let mut old = bucket.start(&uploading_at_stop(&bucket))?;
        create_on(&mut old, 2, "orders", &[TIERED])?;
        old.stop(1)?;
        old.kill9(2)?;

        let (mut first, _) = bucket.restore(&bucket.plan(1), &[])?;
        bucket.wait_for_whole_snapshot(&mut first)?;
        first.kill9(1)?;

        let (mut second, _) = bucket.restore(&bucket.plan(1), &["--brokers=1"])?;
        assert_eq!(append(&mut second, "orders")?, 1);
        assert_eq!(read_committed(&second, "orders", 0)?.len(), 2);
        Ok(())
    }

    #[test]
    fn an_upload_that_fails_does_not_cancel_the_last_snapshot() -> Result<()> {
        let bucket = Bucket::new()?;
        let mut old = bucket.start(&uploading_at_stop(&bucket))?;
        create_on(&mut old, 1, "orders", &[TIERED])?;
        set_on(&mut old, 2, "rsm.config.url", &format!("file://{}", bucket.scratch("wrong")))?;
        old.restart(2)?;
        create_on(&mut old, 2, "stuck", &[TIERED])?;
        append(&mut old, "orders")?;
        old.stop(1)?;

        let (mut new, report) = bucket.restore(&bucket.plan(1), &["--brokers=1"])?;
        assert_eq!(report["incomplete_partitions"], serde_json::json!(["stuck-0"]));
        append(&mut new, "orders")?;
        assert_eq!(read_committed(&new, "orders", 0)?.len(), 3);
        Ok(())
    }
}
