//! Benchmarks of transactions.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest, ProduceRequest, TopicName, TransactionalId,
};
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::load::PARTITIONS;
use super::scenarios::{Bench, Row, TOPIC, WARM_UP_GB};
use super::{Meter, Variant, tools};
use crate::cluster::{Cluster, java_producer};
use crate::harness::{kafka_tool, proc, repo_root};
use crate::raw::{Batch, Conn, producer_fields};

/// Row names for the command line.
pub const ROWS: [Row; 4] = [
    ("txn-produce", Bench::txn_produce),
    ("txn-commits", Bench::txn_commits),
    ("txn-failover", Bench::txn_failover),
    ("txn-streams", Bench::txn_streams),
];

const TIMEOUT: Duration = Duration::from_secs(300);
const CONCURRENT_TRANSACTIONS: i16 = 51;
const TRANSACTIONAL: i16 = 1 << 4;

impl Bench {
    /// One node. Kafka cannot create its internal topics there with the default replication factors.
    pub(super) fn single_node(&self, variant: Variant, settings: &[(&str, &str)]) -> Result<Cluster> {
        let factors = ["offsets.topic.replication.factor", "transaction.state.log.replication.factor"];
        let plan = variant.plan(1)?.heap_mib(1024).set("transaction.state.log.min.isr", "1");
        let plan = factors.iter().fold(plan, |plan, key| plan.set(key, "1"));
        Cluster::start(&settings.iter().fold(plan, |plan, (key, value)| plan.set(key, value)))
    }

    /// Java's ProducerPerformance without transactions, and with one every 100 ms.
    fn txn_produce(&mut self, variant: Variant) -> Result<()> {
        let mut cluster = self.single_node(variant, &[])?;
        cluster.create_topic(TOPIC, PARTITIONS, 1, variant.topic_configs())?;
        let transactions = ["--transaction-duration-ms", "100"];
        let run = |gigabytes: f64, flags: &[&str]| {
            let records = self.options.bytes(gigabytes) / 1024;
            let summary = tools::producer_performance(&self.options, (&cluster.bootstrap(), TOPIC), records, flags);
            summary.map(|summary| summary.mb_per_second)
        };
        run(WARM_UP_GB, &transactions)?;
        let (idempotent, transactional) = (run(2.0, &[])?, run(2.0, &transactions)?);
        self.add("100 ms transactions, MB/s", variant, transactional);
        self.add("100 ms transactions, share of the idempotent rate", variant, transactional / idempotent);
        Ok(())
    }

    fn txn_commits(&mut self, variant: Variant) -> Result<()> {
        const SECONDS: f64 = 10.0;
        let mut cluster = self.single_node(variant, &[])?;
        cluster.create_topic(TOPIC, PARTITIONS, 1, variant.topic_configs())?;
        coordinator(&mut cluster, "0")?;
        let run = |producers: i32| {
            let (cluster, end) = (&cluster, Instant::now() + Duration::from_secs_f64(SECONDS));
            std::thread::scope(|scope| {
                let threads =
                    Vec::from_iter((0..producers).map(|n| scope.spawn(move || commit_until(cluster, n, end))));
                threads.into_iter().map(|t| t.join().map_err(|_| anyhow!("a producer panicked"))?).sum::<Result<f64>>()
            })
        };
        // Warms up the JVM.
        run(50)?;
        for producers in [1, 50] {
            let meter = Meter::of(cluster.pids())?;
            let (commits, used) = (run(producers)?, meter.stop()?);
            let row = format!("one-record commits, {producers} producers");
            self.flag_noise(&row, variant, &used);
            self.add(&format!("{row}, per second"), variant, commits / SECONDS);
            self.add(&format!("{row}, broker CPU µs each"), variant, used.cpu / commits * 1e6);
        }
        Ok(())
    }

    /// The time from `kill -9` of the coordinator until librdkafka has committed its next transaction.
    fn txn_failover(&mut self, variant: Variant) -> Result<()> {
        let mut cluster = Cluster::start(&self.plan(variant)?)?;
        cluster.create_topic(TOPIC, 1, 3, variant.topic_configs())?;
        let mut config = ClientConfig::new();
        let producer: BaseProducer =
            config.set("bootstrap.servers", cluster.bootstrap()).set("transactional.id", "id").create()?;
        producer.init_transactions(TIMEOUT)?;
        let commit = || -> Result<()> {
            producer.begin_transaction()?;
            producer.send(BaseRecord::<(), _>::to(TOPIC).payload("")).map_err(|(error, _)| error)?;
            // `flush` polls in steps of 100 ms.
            while producer.in_flight_count() > 0 {
                producer.poll(Duration::from_millis(1));
            }
            Ok(producer.commit_transaction(TIMEOUT)?)
        };
        for _ in 0..3 {
            commit()?;
            let id = coordinator(&mut cluster, "id")?;
            let begin = Instant::now();
            cluster.kill9(id)?;
            commit()?;
            self.add(
                "transaction coordinator killed, until the next commit, s",
                variant,
                begin.elapsed().as_secs_f64(),
            );
            cluster.start_node(id)?;
            ["__transaction_state", TOPIC].iter().try_for_each(|topic| cluster.wait_in_sync(topic, TIMEOUT))?;
        }
        Ok(())
    }

    /// Kafka Streams counts words with `exactly_once_v2`.
    fn txn_streams(&mut self, variant: Variant) -> Result<()> {
        let lines = (500_000.0 * self.options.scale) as i64;
        let (mut cluster, state) = (self.single_node(variant, &[])?, tempfile::tempdir()?);
        ["lines", "counts"].iter().try_for_each(|topic| cluster.create_topic(topic, 1, 1, variant.topic_configs()))?;
        let mut conn = cluster.connect(1)?;
        for first in (0..lines).step_by(1_000) {
            let text = Vec::from_iter((first..first + 1_000).map(|n| format!("a b{} c{} d{n}", n % 7, n % 1_000)));
            let batch = Batch::of_values(text.iter().map(String::as_bytes), now_ms()).encode();
            ensure!(conn.produce_all("lines", &[(0, &batch)], -1)?[0].1.error == 0);
        }
        let running = tempfile::NamedTempFile::new()?;
        let source = repo_root().join("tests/tests/applications/streams/WordCount.java");
        let [path, source, state] = [running.path(), &source, state.path()].map(|path| path.display().to_string());
        let (bootstrap, meter) = (cluster.bootstrap(), Meter::of(cluster.pids())?);
        let application = std::thread::spawn(move || {
            kafka_tool(&["sh", "-c", java_producer::WHILE_FILE_EXISTS, &path], &source, &[bootstrap, state])
        });
        while conn.list_offset("counts", 0, -1)?.1 < 4 * lines {
            ensure!(meter.stop()?.wall < TIMEOUT.as_secs_f64(), "the application did not finish");
            std::thread::sleep(Duration::from_millis(500));
        }
        let used = meter.stop()?;
        drop(running);
        application.join().map_err(|_| anyhow!("the application's thread panicked"))??;
        self.add("Streams word count, exactly once, s", variant, used.wall);
        self.add("Streams word count, exactly once, broker CPU s", variant, used.cpu);
        Ok(())
    }
}

pub(super) fn now_ms() -> i64 {
    std::time::UNIX_EPOCH.elapsed().map_or(0, |elapsed| elapsed.as_millis() as i64)
}

pub(super) fn coordinator(cluster: &mut Cluster, id: &'static str) -> Result<i32> {
    let request = FindCoordinatorRequest::default().with_key_type(1).with_key(id.into());
    cluster.wait("a transaction coordinator", TIMEOUT, |cluster| {
        let response = cluster.on_any_broker(|conn| conn.request(3, &request))?;
        Ok((response.error_code == 0).then_some(response.node_id.0))
    })
}

/// Commits one record at a time in transaction version 2, and returns the number of commits.
pub(super) fn commit_until(cluster: &Cluster, number: i32, end: Instant) -> Result<f64> {
    let (mut conn, id) = (cluster.connect(1)?, TransactionalId(number.to_string().into()));
    let init = InitProducerIdRequest::default().with_transactional_id(Some(id.clone()));
    let init = init.with_transaction_timeout_ms(60_000);
    let first = proc::wait_for("a producer id", TIMEOUT, || {
        Ok(Some(conn.request(5, &init)?).filter(|response| response.error_code == 0))
    })?;
    let (mut producer, mut epoch, mut commits) = (first.producer_id, first.producer_epoch, 0.0);
    while Instant::now() < end {
        let mut batch = Batch { attributes: TRANSACTIONAL, ..Batch::of_values([&[0; 100][..]], now_ms()) }.encode();
        producer_fields(&mut batch, producer.0, epoch, 0);
        let part = PartitionProduceData::default().with_index(number % PARTITIONS).with_records(Some(batch.into()));
        let topic = TopicProduceData::default().with_name(TopicName(TOPIC.into())).with_partition_data(vec![part]);
        let request = ProduceRequest::default().with_transactional_id(Some(id.clone())).with_acks(-1);
        produce(&mut conn, &request.with_timeout_ms(30_000).with_topic_data(vec![topic]))?;
        let request = EndTxnRequest::default().with_transactional_id(id.clone()).with_committed(true);
        let ended = conn.request(5, &request.with_producer_id(producer).with_producer_epoch(epoch))?;
        ensure!(ended.error_code == 0, "EndTxn: error {}", ended.error_code);
        (producer, epoch, commits) = (ended.producer_id, ended.producer_epoch, commits + 1.0);
    }
    Ok(commits)
}

/// Repeats the request while the previous transaction is being completed.
fn produce(conn: &mut Conn, request: &ProduceRequest) -> Result<()> {
    loop {
        let response = conn.request(12, request)?;
        match response.responses.first().context("no topic in the response")?.partition_responses[0].error_code {
            0 => return Ok(()),
            CONCURRENT_TRANSACTIONS => {}
            error => anyhow::bail!("Produce: error {error}"),
        }
    }
}
