//! librdkafka's idempotent producer must keep its epoch when batches in flight are refused. After a bump it resends
//! batches that may be stored, and the broker cannot recognize them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use kafka_protocol::messages::ApiVersionsRequest;
use millrace_tests::bench::compaction::set_topic_config;
use millrace_tests::cluster::{Cluster, NewTopic, Plan};
use millrace_tests::harness::{Broker, Peer, Spec, proc};
use millrace_tests::raw::{Conn, FetchPart, ProducePart, producer_fields, sample_batch};
use millrace_tests::wait::poll_producer;
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

const TIMEOUT: Duration = Duration::from_secs(60);
/// The producer epoch in a batch.
const EPOCH: std::ops::Range<usize> = 51..53;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;

#[test]
fn only_librdkafka_gets_the_error_of_the_missing_batch_and_only_once() -> Result<()> {
    let broker = Broker::start(&Spec::new(Peer::Millrace)?)?;
    for (software, error) in [("librdkafka", UNKNOWN_TOPIC_OR_PARTITION), ("other", OUT_OF_ORDER_SEQUENCE_NUMBER)] {
        let mut conn = Conn::open(broker.port())?;
        let hello = ApiVersionsRequest::default().with_client_software_name(software.into());
        conn.request(3, &hello.with_client_software_version("1".into()))?;
        let (id, epoch) = conn.init_producer_id()?;

        let mut send = |sequence| -> Result<i16> {
            let mut batch = sample_batch(100, 100);
            producer_fields(&mut batch, id, epoch, sequence);
            Ok(conn.produce(&ProducePart { topic: software, partition: 0, batch: &batch }, -1)?.error)
        };

        assert_eq!(send(0)?, UNKNOWN_TOPIC_OR_PARTITION);
        Conn::open(broker.port())?.create_and_wait(software, 1, &[])?;
        assert_eq!([send(1)?, send(2)?], [error; 2]);
        assert_eq!(send(1)?, OUT_OF_ORDER_SEQUENCE_NUMBER, "the client has given up the missing batch");
        assert_eq!([send(0)?, send(1)?, send(2)?], [0; 3]);
    }
    broker.stop().map(drop)
}

/// At a change of leader, librdkafka can send a batch before it has queued the one that the old leader rejected.
#[test]
fn only_librdkafka_gets_one_retry_for_a_batch_that_overtakes_another() -> Result<()> {
    let broker = Broker::start(&Spec::new(Peer::Millrace)?)?;
    for (software, error) in [("librdkafka", NOT_LEADER_OR_FOLLOWER), ("other", OUT_OF_ORDER_SEQUENCE_NUMBER)] {
        let mut conn = Conn::open(broker.port())?;
        let hello = ApiVersionsRequest::default().with_client_software_name(software.into());
        conn.request(3, &hello.with_client_software_version("1".into()))?;
        let (id, epoch) = conn.init_producer_id()?;
        conn.create_and_wait(software, 1, &[])?;

        let mut send = |sequence| -> Result<i16> {
            let mut batch = sample_batch(100, 100);
            producer_fields(&mut batch, id, epoch, sequence);
            Ok(conn.produce(&ProducePart { topic: software, partition: 0, batch: &batch }, -1)?.error)
        };

        assert_eq!([send(0)?, send(2)?, send(3)?], [0, error, error]);
        assert_eq!([send(1)?, send(2)?, send(3)?], [0; 3]);
        assert_eq!([send(5)?, send(5)?], [error, OUT_OF_ORDER_SEQUENCE_NUMBER], "a batch is really missing");
    }
    broker.stop().map(drop)
}

#[test]
fn the_epoch_stays_while_a_partition_alternates_between_refusing_and_accepting() -> Result<()> {
    let mut cluster = Cluster::start(&Plan::split(Peer::Millrace, 2, 1))?;
    cluster.create(&NewTopic {
        name: "t",
        partitions: -1,
        replicas: -1,
        assignment: vec![vec![1, 2]],
        configs: vec![],
    })?;
    cluster.stop(2)?;
    let conn = &mut cluster.connect(1)?;

    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.addr(1).to_string()).set("enable.idempotence", "true");
    config.set("linger.ms", "0").set("batch.num.messages", "1").set("retry.backoff.ms", "1");
    let producer: BaseProducer = config.set("queue.buffering.max.messages", "20").create()?;
    let is_done = AtomicBool::new(false);

    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                let is_full = producer.send(BaseRecord::<(), _>::to("t").payload("x")).is_err();
                poll_producer(&producer, Duration::from_millis(is_full.into()));
            }
        });

        let toggled = (0..150).try_for_each(|_| {
            set_topic_config(conn, "t", "min.insync.replicas", "2")?;
            set_topic_config(conn, "t", "min.insync.replicas", "1")?;
            let end = conn.list_offset("t", 0, -1)?.1;
            proc::wait_for("another record", TIMEOUT, || Ok((conn.list_offset("t", 0, -1)?.1 > end).then_some(())))
        });
        is_done.store(true, Ordering::Relaxed);
        toggled
    })?;
    producer.flush(TIMEOUT)?;

    let last = conn.list_offset("t", 0, -1)?.1 - 1;
    let batch = conn.fetch(&FetchPart { topic: "t", partition: 0, offset: last, max_bytes: 1 << 20 }, 0)?.records;
    assert_eq!(batch[EPOCH], [0, 0]);
    Ok(())
}

mod full {
    use std::io::Write;
    use std::process::Stdio;

    use anyhow::Context;

    use millrace_tests::harness::{preloaded_library, require};

    use super::*;

    const PARTITIONS: i32 = 24;
    const ELECTIONS: usize = 80;

    /// librdkafka logs a rejected batch after it stops counting it as in flight, and before it queues it again. A slow
    /// logger stands for a thread that is preempted there.
    const SLOW_LOGGER: &str = r#"
        #include <string.h>
        #include <unistd.h>

        void rd_kafka_log_print(const void *client, int level, const char *facility, const char *line) {
            if (strstr(line, "encountered error")) {
                usleep(5000);
            }
        }
    "#;

    #[test]
    fn the_epoch_stays_while_leaders_move() -> Result<()> {
        let mut cluster = Cluster::start(&Plan::split(Peer::Millrace, 2, 1))?;
        let assignment = vec![vec![1, 2]; PARTITIONS as usize];
        cluster.create(&NewTopic { name: "t", partitions: -1, replicas: -1, assignment, configs: vec![] })?;
        cluster.wait_in_sync("t", TIMEOUT)?;

        let mut command = require::command("kcat");
        command.env("LD_PRELOAD", preloaded_library("slow_logger", SLOW_LOGGER)?);
        command.args(["-P", "-b", &cluster.bootstrap(), "-t", "t", "-d", "msg"]);
        command.args(["-Xenable.idempotence=true", "-Xlinger.ms=1", "-Xsticky.partitioning.linger.ms=0"]);
        let mut kcat = command.stdin(Stdio::piped()).spawn()?;
        let mut input = kcat.stdin.take().context("no pipe")?;
        let is_done = AtomicBool::new(false);

        let sent = std::thread::scope(|scope| {
            let sender = scope.spawn(|| {
                let line = format!("{:255}\n", "x");
                let mut sent = 0;
                while !is_done.load(Ordering::Relaxed) && input.write_all(line.as_bytes()).is_ok() {
                    sent += 1;
                    std::thread::sleep(Duration::from_micros(300));
                }
                sent
            });

            let moved = [[2, 1], [1, 2]].iter().cycle().take(ELECTIONS).try_for_each(|order| lead(&cluster, order));
            is_done.store(true, Ordering::Relaxed);
            moved.map(|()| sender.join().unwrap())
        })?;
        drop(input);
        assert!(kcat.wait()?.success());

        let mut stored = 0;
        let mut epoch = 0;
        let conn = &mut cluster.connect(1)?;
        for partition in 0..PARTITIONS {
            let end = conn.list_offset("t", partition, -1)?.1;
            let last =
                conn.fetch(&FetchPart { topic: "t", partition, offset: end - 1, max_bytes: 1 << 20 }, 0)?.records;
            stored += end;
            epoch = epoch.max(i16::from_be_bytes(last[EPOCH].try_into()?));
        }
        assert_eq!((stored, epoch), (sent, 0), "the records and the epoch");
        Ok(())
    }

    /// Makes the first of `replicas` the leader of all partitions, and waits until it has stored a record.
    fn lead(cluster: &Cluster, replicas: &[i32; 2]) -> Result<()> {
        let conn = &mut cluster.connect(replicas[0])?;
        for partition in 0..PARTITIONS {
            assert_eq!(conn.reassign("t", partition, Some(replicas))?, 0);
        }

        let first_end = proc::wait_for("the election", TIMEOUT, || {
            conn.elect_preferred()?;
            let leads_all = conn.partitions("t")?.iter().all(|view| view.leader == replicas[0]);
            let (error, end) = conn.list_offset("t", 0, -1)?;
            Ok((leads_all && error == 0).then_some(end))
        })?;
        proc::wait_for("another record", TIMEOUT, || Ok((conn.list_offset("t", 0, -1)?.1 > first_end).then_some(())))
    }
}
