//! Deleted and overwritten records leave the bucket.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use millrace_tests::bench::compaction::set_topic_config;
use millrace_tests::cluster::tiering::EARLIEST;
use millrace_tests::cluster::{Cluster, NewTopic, Plan};
use millrace_tests::harness::Peer;
use millrace_tests::raw::{Batch, ProducePart, sample_batch};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::fixture::{
    EVICTED, TIMEOUT, TOPIC, check, client, configure, delete_records, files_with, label, producer, single_node, start,
    value, wait_erased, write,
};
use crate::compaction::read_committed;
use crate::transactions;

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
fn a_record_without_a_timestamp_expires_with_the_next_one() -> Result<()> {
    let (_bucket, mut cluster) = start(single_node())?;
    cluster.create_topic(TOPIC, 1, 1, &[("retention.ms", "-1")])?;
    for timestamp in [1_000, -1, 2_000, std::time::UNIX_EPOCH.elapsed()?.as_millis() as i64] {
        let batch = Batch::of_values([&b"v"[..]], timestamp).encode();
        assert_eq!(
            cluster.connect(1)?.produce(&ProducePart { topic: TOPIC, partition: 0, batch: &batch }, -1)?.error,
            0
        );
    }

    // One block gets all four.
    configure(&cluster, &["set", "topic", TOPIC, "remote.storage.enable=true", "local.retention.bytes=0"])?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    configure(&cluster, &["set", "topic", TOPIC, "retention.ms=3600000"])?;
    cluster.wait("the retention", TIMEOUT, |cluster| {
        Ok((cluster.query_offset(TOPIC, 0, EARLIEST)?.offset == 3).then_some(()))
    })
}

#[test]
fn a_copy_lag_does_not_keep_a_value_beyond_the_maximum_compaction_lag() -> Result<()> {
    let (_bucket, mut cluster) = start(single_node())?;
    let configs = [
        ("remote.storage.enable", "true"),
        ("cleanup.policy", "compact"),
        ("max.compaction.lag.ms", "500"),
        ("remote.copy.lag.ms", "3600000"),
    ];
    cluster.create_topic(TOPIC, 1, 1, &configs)?;

    let producer = producer(&cluster)?;
    for value in ["old", "new"] {
        producer.send(BaseRecord::to(TOPIC).key("k").payload(value)).map_err(|(error, _)| error)?;
    }
    producer.flush(TIMEOUT)?;
    cluster.wait("the compaction", TIMEOUT, |cluster| Ok((read_committed(cluster, TOPIC, 0)?.len() == 1).then_some(())))
}

#[test]
fn the_largest_timestamp_is_that_of_a_record_that_is_not_deleted() -> Result<()> {
    const MAX_TIMESTAMP: i64 = -3;
    let (_bucket, mut cluster) = start(single_node())?;
    cluster.create_topic(TOPIC, 1, 1, &EVICTED)?;

    // The flush sends them as one batch.
    let producer: BaseProducer = client(&cluster).set("linger.ms", "30000").create()?;
    for timestamp in [9_000, 2_000, 5_000, 3_000, 1_000] {
        let record = BaseRecord::<(), _>::to(TOPIC).partition(0).payload("v").timestamp(timestamp);
        producer.send(record).map_err(|(error, _)| error)?;
    }
    producer.flush(TIMEOUT)?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;

    for (start, expected) in [(1, (2, 5_000)), (3, (3, 3_000)), (4, (4, 1_000))] {
        delete_records(&cluster, TOPIC, start)?;
        let found = cluster.query_offset(TOPIC, 0, MAX_TIMESTAMP)?;
        assert_eq!((found.offset, found.timestamp), expected, "from {start}");
    }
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

#[test]
fn an_open_transaction_keeps_no_earlier_value_after_a_restart() -> Result<()> {
    let (bucket, mut cluster) = start(single_node())?;
    cluster.create_topic(TOPIC, 1, 1, &[("remote.storage.enable", "true"), ("segment.ms", "100")])?;
    let send = |producer: &BaseProducer, key: &str, number| {
        producer.send(BaseRecord::to(TOPIC).key(key).payload(&value(number))).map_err(|(error, _)| error)?;
        producer.flush(TIMEOUT)
    };

    let plain = producer(&cluster)?;
    send(&plain, "key", 0)?;
    send(&plain, "key", 1)?;
    cluster.wait("the upload", TIMEOUT, |_| Ok(files_with(bucket.path(), &label(1)).pop()))?;

    // Uploads stop at the open transaction, so the other's marker stays on the disk.
    let open = transactions::producer(&cluster, "open", "600000")?;
    open.begin_transaction()?;
    send(&open, "open", 2)?;
    let committed = transactions::producer(&cluster, "committed", "600000")?;
    committed.begin_transaction()?;
    send(&committed, "key", 3)?;
    committed.commit_transaction(TIMEOUT)?;

    // The next transaction can write only after that marker.
    committed.begin_transaction()?;
    send(&committed, "later", 4)?;

    // An erasure ingests the journal, so the restart does not replay the marker.
    cluster.create_topic("erased", 1, 1, &[("file.delete.delay.ms", "0")])?;
    write(&cluster, "erased", 0..10)?;
    assert_eq!(cluster.connect(1)?.delete_topic("erased")?, 0);
    cluster.wait("the journal's erasure", TIMEOUT, |cluster| {
        Ok(files_with(&cluster.spec(1).data_dir(), &label(9)).is_empty().then_some(()))
    })?;
    cluster.restart(1)?;

    configure(&cluster, &["set", "topic", TOPIC, "cleanup.policy=compact"])?;
    wait_erased(&mut cluster, &bucket, &label(0))?;
    assert_eq!(read_committed(&cluster, TOPIC, 0)?, [("key".to_owned(), Some(value(1)))]);
    Ok(())
}

#[test]
fn a_tombstone_is_retained_from_when_its_value_leaves_the_bucket() -> Result<()> {
    let (_bucket, mut cluster) = start(single_node())?;
    let compacted = [("cleanup.policy", "compact"), ("segment.ms", "100"), ("delete.retention.ms", "1")];
    cluster.create_topic(TOPIC, 1, 1, &[&EVICTED[..], &compacted].concat())?;
    let producer = producer(&cluster)?;
    let send = |key: &str, payload: Option<&str>| {
        producer.send(BaseRecord { payload, ..BaseRecord::to(TOPIC).key(key) }).map_err(|(error, _)| error)?;
        producer.flush(TIMEOUT)
    };
    let without = |cluster: &mut Cluster, text: &str| {
        let records = read_committed(cluster, TOPIC, 0)?;
        Ok(records.iter().all(|(_, value)| value.as_deref() != Some(text)).then_some(records))
    };
    send("gone", Some("evicted"))?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;

    // The disk's cleaner gives the tombstone a horizon.
    let paused = ["local.retention.ms=-2", "remote.log.copy.disable=true", "min.cleanable.dirty.ratio=0.01"];
    configure(&cluster, &[&["set", "topic", TOPIC], &paused[..]].concat())?;
    for (key, value) in [("gone", None), ("other", Some("old")), ("other", Some("new"))] {
        send(key, value)?;
    }
    cluster.wait("the disk's cleaner", TIMEOUT, |cluster| without(cluster, "old"))?;

    let resumed = ["local.retention.ms=1", "remote.log.copy.disable=false", "delete.retention.ms=3600000"];
    configure(&cluster, &[&["set", "topic", TOPIC], &resumed[..]].concat())?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    let records = cluster.wait("the bucket's compaction", TIMEOUT, |cluster| without(cluster, "evicted"))?;
    assert!(records.contains(&("gone".to_owned(), None)), "{records:?}");
    Ok(())
}

#[test]
fn a_partition_without_a_leader_does_not_keep_the_deleted_records_of_others() -> Result<()> {
    let (bucket, mut cluster) = start(Plan::split(Peer::Millrace, 3, 1))?;
    let assignment = vec![vec![1, 2], vec![1, 3]];
    cluster.create(&NewTopic { name: TOPIC, partitions: 2, replicas: 2, assignment, configs: Vec::new() })?;
    write(&cluster, TOPIC, 0..10)?;
    assert_eq!(cluster.connect(1)?.produce_all(TOPIC, &[(1, &sample_batch(100, 100))], -1)?[0].1.error, 0);

    // One round uploads both, into one object.
    configure(&cluster, &["set", "topic", TOPIC, "remote.storage.enable=true", "local.retention.ms=1"])?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    cluster.wait_evicted(TOPIC, 1, TIMEOUT)?;
    // It then knows the high watermark, beyond which a leader deletes nothing.
    cluster.wait("the follower's eviction", TIMEOUT, |cluster| {
        Ok((cluster.connect(2)?.log_bytes(TOPIC)? == 0).then_some(()))
    })?;
    cluster.stop(3)?;
    cluster.stop(1)?;
    cluster.wait("broker 2 to lead", TIMEOUT, |cluster| Ok((cluster.leaders(TOPIC)?[0].leader == 2).then_some(())))?;

    delete_records(&cluster, TOPIC, 10)?;
    wait_erased(&mut cluster, &bucket, &label(0))?;

    cluster.start_node(1)?;
    cluster.start_node(3)?;
    cluster.wait_in_sync(TOPIC, TIMEOUT)?;
    assert_eq!(read_committed(&cluster, TOPIC, 1)?.len(), 1);
    Ok(())
}

#[test]
fn a_compaction_that_outlasts_many_generations_is_committed() -> Result<()> {
    let (bucket, mut cluster) = start(single_node())?;
    cluster.create_topic(TOPIC, 1, 1, &EVICTED)?;
    let producer = producer(&cluster)?;
    for number in 0..13_001 {
        // Every object has overwritten records.
        let key = if number % 100 == 0 { 0 } else { number };
        producer
            .send(BaseRecord::to(TOPIC).key(&key.to_string()).payload(&value(number)))
            .map_err(|(error, _)| error)?;
    }
    producer.flush(TIMEOUT)?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;

    // The pass writes two objects, and the second waits for 4 s. A generation lasts 0.5 s.
    configure(&cluster, &["set", "cluster", "remote.log.manager.copy.max.bytes.per.second=2000000"])?;
    configure(&cluster, &["set", "topic", TOPIC, "cleanup.policy=compact"])?;
    wait_erased(&mut cluster, &bucket, &label(0))?;

    assert_eq!(read_committed(&cluster, TOPIC, 0)?.len(), 12_871);
    Ok(())
}

#[test]
fn a_compaction_keeps_the_objects_that_it_does_not_change() -> Result<()> {
    const KEYS: i64 = 30_000;
    let (bucket, mut cluster) = start(single_node())?;
    cluster.create_topic(TOPIC, 1, 1, &[("cleanup.policy", "compact")])?;
    let producer = producer(&cluster)?;
    let send = |key: i64, number: i64| {
        producer.send(BaseRecord::to(TOPIC).key(&key.to_string()).payload(&value(number))).map_err(|(error, _)| error)
    };
    (0..KEYS).try_for_each(|key| send(key, key))?;
    producer.flush(TIMEOUT)?;

    configure(&cluster, &["set", "topic", TOPIC, "remote.storage.enable=true", "local.retention.ms=1"])?;
    cluster.wait_evicted(TOPIC, 0, TIMEOUT)?;
    let unchanged = [0, 20_000].map(|number| files_with(bucket.path(), &label(number)));

    send(12_000, KEYS)?;
    producer.flush(TIMEOUT)?;
    wait_erased(&mut cluster, &bucket, &label(12_000))?;
    assert_eq!([0, 20_000].map(|number| files_with(bucket.path(), &label(number))), unchanged);

    let records = read_committed(&cluster, TOPIC, 0)?;
    let expected = (0..=KEYS).filter(|number| *number != 12_000).map(|number| Some(value(number)));
    assert!(records.into_iter().map(|(_, value)| value).eq(expected));
    Ok(())
}
