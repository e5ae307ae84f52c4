//! Writes records and offset commits, and compares a cluster with what it acknowledged.

use std::os::unix::fs::MetadataExt;

use anyhow::{Result, ensure};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::raw::{Batch, FetchPart, ProducePart, fill, records};

use super::TIMEOUT;

pub const TOPIC: &str = "orders";
pub const PARTITIONS: i32 = 3;
const GROUP: &str = "billing";
/// This many large records per partition overflow a journal segment.
pub const LARGE_RECORDS: usize = 40;
const LARGE_BYTES: usize = 100_000;

/// Offsets with their values.
pub type Log = Vec<(i64, Vec<u8>)>;

#[derive(Clone, Default)]
pub struct Ledger {
    pub logs: [Log; PARTITIONS as usize],
    committed: i64,
}

/// The prefix of a record's value.
pub fn label(partition: i32, number: usize) -> String {
    format!("record-{partition}-{number:05}")
}

/// Waits until broker `id` has committed SSTs of over 4 MiB.
pub fn wait_ingested(cluster: &mut Cluster, id: i32) -> Result<()> {
    let store = cluster.spec(id).data_dir().join("store");
    cluster.wait("an SST", TIMEOUT, |_| {
        let files = std::fs::read_dir(store.join("db"))?.flatten();
        let ssts = files.filter(|file| file.path().extension().is_some_and(|extension| extension == "sst"));
        // During an ingestion, the journal or `ingest/` has a second link.
        let committed = ssts.filter_map(|file| file.metadata().ok()).filter(|file| file.nlink() == 1);
        let bytes: u64 = committed.map(|file| file.len()).sum();
        Ok((bytes > 4 << 20 && std::fs::read_dir(store.join("ingest"))?.count() == 0).then_some(()))
    })
}

impl Ledger {
    /// Starts a cluster with large records in SSTs, followed by small ones in the journal.
    pub fn start(plan: &Plan) -> Result<(Cluster, Ledger)> {
        let (mut cluster, mut ledger) = (Cluster::start(plan)?, Ledger::default());
        cluster.create_topic(TOPIC, PARTITIONS, cluster.brokers().len() as i16, &[("retention.ms", "-1")])?;
        ledger.write_large(&mut cluster)?;
        ledger.write_small(&mut cluster)?;
        // The offline tools take topic names from this list, which a broker writes in the background.
        cluster.wait("the topic in each partition list", TIMEOUT, |cluster| {
            let list = |id| std::fs::read_to_string(cluster.spec(id).data_dir().join("store/PARTITIONS"));
            Ok(cluster.brokers().into_iter().all(|id| list(id).is_ok_and(|list| list.contains(TOPIC))).then_some(()))
        })?;
        Ok((cluster, ledger))
    }

    /// Returns once every broker has the first of these records in an SST.
    pub fn write_large(&mut self, cluster: &mut Cluster) -> Result<()> {
        self.write(cluster, LARGE_RECORDS, LARGE_BYTES)?;
        cluster.brokers().into_iter().try_for_each(|id| wait_ingested(cluster, id))
    }

    pub fn write_small(&mut self, cluster: &mut Cluster) -> Result<()> {
        self.write(cluster, 10, 200)
    }

    /// Produces with `acks=all`, then commits an offset.
    fn write(&mut self, cluster: &mut Cluster, count: usize, bytes: usize) -> Result<()> {
        for partition in (0..PARTITIONS).cycle().take(count * PARTITIONS as usize) {
            let (log, mut value) = (&mut self.logs[partition as usize], vec![0; bytes]);
            fill(&mut value, log.len() as u64 + 1);
            let label = label(partition, log.len());
            value[..label.len()].copy_from_slice(label.as_bytes());
            let batch = Batch::of_values([&value[..]], 0).encode();
            let part = ProducePart { topic: TOPIC, partition, batch: &batch };
            let result = cluster.wait("an acknowledged record", TIMEOUT, |cluster| {
                let result = cluster
                    .leader(TOPIC, partition)
                    .and_then(|id| cluster.connect_long_timeout(id)?.produce(&part, -1));
                Ok(result.ok().filter(|result| result.error == 0))
            })?;
            log.push((result.base_offset, value));
        }
        self.committed += 1;
        cluster.wait("an acknowledged commit", TIMEOUT, |cluster| {
            let commit = coordinator(cluster).and_then(|id| cluster.connect(id)?.commit(GROUP, TOPIC, self.committed));
            Ok(commit.ok().filter(|error| *error == 0).map(drop))
        })
    }

    /// Whether every partition and the commit can be read now. Fails if what is served lacks something.
    pub fn is_served(&self, cluster: &Cluster) -> Result<bool> {
        let mut served = true;
        for partition in 0..PARTITIONS {
            served &=
                cluster.leader(TOPIC, partition).map_or(Ok(false), |id| self.is_served_by(cluster, id, partition))?;
        }
        match coordinator(cluster).and_then(|id| cluster.connect(id)?.committed(GROUP, TOPIC, 0)) {
            Ok((0, offset)) => {
                ensure!(offset == self.committed, "offset {offset} is committed, not {}", self.committed)
            }
            _ => served = false,
        }
        Ok(served)
    }

    pub fn is_served_by(&self, cluster: &Cluster, id: i32, partition: i32) -> Result<bool> {
        let Ok(found) = read(cluster, id, partition) else { return Ok(false) };
        let lost = self.missing_from(&found, partition);
        ensure!(lost.is_empty(), "broker {id} serves {TOPIC}-{partition} without offsets {lost:?}");
        Ok(true)
    }

    /// The acknowledged offsets that `found` lacks, or has with another value.
    pub fn missing_from(&self, found: &Log, partition: i32) -> Vec<i64> {
        self.logs[partition as usize]
            .iter()
            .filter(|record| !found.contains(record))
            .map(|(offset, _)| *offset)
            .collect()
    }

    pub fn wait_served(&self, cluster: &mut Cluster) -> Result<()> {
        cluster.wait("every acknowledged record", TIMEOUT, |cluster| Ok(self.is_served(cluster)?.then_some(())))
    }
}

fn coordinator(cluster: &Cluster) -> Result<i32> {
    cluster.on_any_broker(|conn| conn.coordinator(GROUP))
}

/// Reads a partition from its start to its end, as a consumer would.
pub fn read(cluster: &Cluster, id: i32, partition: i32) -> Result<Log> {
    let (mut conn, mut log) = (cluster.connect(id)?, Log::new());
    // This fails while a new leader's high watermark is behind.
    let ((error, end), (_, start)) = (conn.list_offset(TOPIC, partition, -1)?, conn.list_offset(TOPIC, partition, -2)?);
    ensure!(error == 0, "ListOffsets: error {error}");
    loop {
        let offset = log.last().map_or(start, |(offset, _)| offset + 1);
        if offset >= end {
            return Ok(log);
        }
        let fetched = conn.fetch(&FetchPart { topic: TOPIC, partition, offset, max_bytes: 1 << 20 }, 0)?;
        let more = records(&fetched.records)?;
        ensure!(fetched.error == 0 && !more.is_empty(), "fetch at {offset}: error {}", fetched.error);
        log.extend(more.into_iter().map(|record| (record.offset, record.value)));
    }
}
