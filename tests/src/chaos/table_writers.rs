//! The producers of the compacted topic: librdkafka and Java 3 with transaction version 1, and Java 4 with version 2.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Result;
use rdkafka::error::KafkaResult;
use rdkafka::producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer};

use super::Cx;
use super::java::JavaWriter;
use crate::checker::{Nanos, TableTxn, TxnOutcome};
use crate::harness::{kafka_jars, older_client_jars};

pub const TABLE: &str = "chaos-table";
pub const TABLE_PARTITIONS: i32 = 3;
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// Short, so that a delayed request is overtaken by its retry.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(20);
const SMALL_BYTES: usize = 20;
/// A batch of this size has a block of a data file to itself.
const LARGE_BYTES: usize = 20 << 10;

/// Each transaction, with the time at which its outcome was known.
pub type Written = Vec<(TableTxn, Nanos)>;

type Client = ThreadedProducer<DefaultProducerContext>;

struct Work {
    /// Keys with the sizes of their values; `None` for a tombstone.
    records: Vec<(String, Option<usize>)>,
    commits: bool,
}

fn run(cx: &Cx, mut transact: impl FnMut(&Work) -> Result<TxnOutcome>) -> Result<Written> {
    let mut written = Written::new();
    let mut previous = None;
    while !cx.stop_producing.load(Ordering::Relaxed) {
        let txn = TableTxn { number: cx.number(), previous, outcome: TxnOutcome::Unknown };
        let [kept, temporary] = txn.written_keys();
        let bytes = if rand::random_bool(0.1) { LARGE_BYTES } else { SMALL_BYTES };
        let mut records = vec![(kept, Some(SMALL_BYTES)), (temporary, Some(bytes))];
        records.extend(txn.deleted_key().map(|key| (key, None)));

        let outcome = transact(&Work { records, commits: rand::random_bool(0.7) })?;
        written.push((TableTxn { outcome, ..txn }, cx.now()));
        if outcome == TxnOutcome::Committed && previous.replace(txn.number).is_none() {
            cx.table_writers.fetch_add(1, Ordering::Relaxed);
        }
        std::thread::sleep(PAUSE);
    }
    Ok(written)
}

pub fn librdkafka(cx: &Cx) -> Result<Written> {
    let mut usable = None;
    run(cx, |work| {
        let mut outcome = TxnOutcome::Aborted;
        let client = usable.take().map_or_else(|| start(cx), Ok);
        match client.and_then(|client| transact(&client, work, &mut outcome).map(|()| client)) {
            Ok(client) => usable = Some(client),
            Err(error) => cx.log(format!("table-librdkafka: {error}")),
        }
        Ok(outcome)
    })
}

fn start(cx: &Cx) -> KafkaResult<Client> {
    let mut config = cx.client();
    config.set("transactional.id", "table-librdkafka").set("transaction.timeout.ms", "6000");
    let client: Client = config.set("socket.timeout.ms", REQUEST_TIMEOUT.as_millis().to_string()).create()?;
    client.init_transactions(CALL_TIMEOUT)?;
    Ok(client)
}

fn transact(client: &Client, work: &Work, outcome: &mut TxnOutcome) -> KafkaResult<()> {
    client.begin_transaction()?;
    for (key, bytes) in &work.records {
        let value = bytes.map(|bytes| vec![0_u8; bytes]);
        for partition in 0..TABLE_PARTITIONS {
            let record = BaseRecord { payload: value.as_ref(), ..BaseRecord::to(TABLE).partition(partition).key(key) };
            client.send(record).map_err(|(error, _)| error)?;
        }
    }
    // Without this, an abort would discard the records in the client.
    client.flush(CALL_TIMEOUT)?;
    if !work.commits {
        return client.abort_transaction(CALL_TIMEOUT);
    }

    *outcome = TxnOutcome::Unknown;
    client.commit_transaction(CALL_TIMEOUT)?;
    *outcome = TxnOutcome::Committed;
    Ok(())
}

pub fn java(cx: &Cx) -> Result<Written> {
    run_java(cx, &kafka_jars()?, "table-java")
}

pub fn older_java(cx: &Cx) -> Result<Written> {
    run_java(cx, &older_client_jars()?, "table-older-java")
}

fn run_java(cx: &Cx, jars: &Path, id: &str) -> Result<Written> {
    let mut writer = JavaWriter::start(jars, &cx.bootstrap, TABLE, TABLE_PARTITIONS, id, REQUEST_TIMEOUT)?;
    run(cx, |work| writer.transact(&work.records, work.commits))
}
