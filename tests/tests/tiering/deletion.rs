//! Deleted and overwritten records leave the bucket.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use millrace_tests::bench::compaction::set_topic_config;
use millrace_tests::cluster::tiering::EARLIEST;
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Dir, Peer};
use rdkafka::producer::{BaseRecord, Producer};

use super::fixture::{
    EVICTED, TIMEOUT, TOPIC, check, delete_records, files_with, label, producer, single_node, start, value, write,
};
use crate::compaction::read_committed;

fn wait_erased(cluster: &mut Cluster, bucket: &Dir, text: &str) -> Result<()> {
    cluster.wait(&format!("the erasure of {text}"), TIMEOUT, |_| {
        Ok(files_with(bucket.path(), text).is_empty().then_some(()))
    })
}

#[test]
fn deleted_records_and_topics_leave_the_bucket() -> Result<()> {
    let (bucket, mut cluster) = start(single_node())?;
    cluster.create_topic(TOPIC, 1, 1, &EVICTED)?;
    write(&cluster, TOPIC, 0..9_000)?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    assert!(!files_with(bucket.path(), &label(999)).is_empty());

    // Not at the boundary of a batch. A batch has at most 50 records.
    delete_records(&cluster, TOPIC, 1_077)?;
    cluster.kill9(1)?;
    cluster.start_node(1)?;
    assert_eq!(cluster.query_offset(TOPIC, 0, EARLIEST)?.offset, 1_077);
    wait_erased(&mut cluster, &bucket, &label(999))?;
    check(&cluster, TOPIC, 1_077..9_000)?;

    set_topic_config(&mut cluster.connect(1)?, TOPIC, "retention.bytes", "3000000")?;
    wait_erased(&mut cluster, &bucket, &label(3_000))?;
    let start = cluster.query_offset(TOPIC, 0, EARLIEST)?.offset;
    assert!(start <= 6_100, "less than retention.bytes is left from {start}");
    check(&cluster, TOPIC, start..9_000)?;

    assert_eq!(cluster.connect(1)?.delete_topic(TOPIC)?, 0);
    cluster.create_topic(TOPIC, 1, 1, &EVICTED)?;
    write(&cluster, TOPIC, 0..10)?;
    wait_erased(&mut cluster, &bucket, &label(8_999))?;
    check(&cluster, TOPIC, 0..10)?;
    assert_eq!(cluster.logged_errors(), [""; 0]);
    Ok(())
}

#[test]
fn compaction_erases_evicted_values_and_keeps_the_table_across_failovers() -> Result<()> {
    let (bucket, mut cluster) = start(Plan::split(Peer::Millrace, 2, 1))?;
    let compacted = [("cleanup.policy", "compact"), ("segment.ms", "100"), ("delete.retention.ms", "500")];
    cluster.create_topic(TOPIC, 1, 2, &[&EVICTED[..], &compacted].concat())?;

    let mut table = BTreeMap::new();
    for round in 0..3 {
        let producer = producer(&cluster)?;
        for number in round * 2_000..(round + 1) * 2_000 {
            let key = format!("key-{}", number * 7 % (300 - 50 * round));
            let value = (number % 11 > 0).then(|| value(number));
            let record = BaseRecord { payload: value.as_ref(), ..BaseRecord::to(TOPIC).key(&key) };
            producer.send(record).map_err(|(error, _)| error)?;
            table.insert(key, value);
        }
        producer.flush(TIMEOUT)?;
        cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;

        let leader = cluster.leader(TOPIC, 0)?;
        cluster.kill9(leader)?;
        cluster.start_node(leader)?;
        cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    }

    table.retain(|_, value| value.is_some());
    cluster.wait("one record per key", TIMEOUT, |cluster| {
        let records = read_committed(cluster, TOPIC, 0)?;
        let mut latest: BTreeMap<_, _> = records.iter().cloned().collect();
        latest.retain(|_, value| value.is_some());
        ensure!(latest == table, "the table has changed");
        Ok((records.len() == table.len()).then_some(()))
    })?;

    // Each was the last value of its key for one round.
    for number in [1_801, 3_801] {
        assert!(!table.values().flatten().any(|kept| *kept == value(number)));
        wait_erased(&mut cluster, &bucket, &label(number))?;
    }
    assert_eq!(cluster.logged_errors(), [""; 0]);
    Ok(())
}
