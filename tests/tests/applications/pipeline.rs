//! Feeds the numbers 0, 1, 2… to an application, kills it and the brokers, and compares its output with a model.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::{DescribeProducersRequest, TopicName};
use millrace_tests::cluster::{Cluster, Plan};
use millrace_tests::harness::{Dir, Peer, proc, require};
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

use super::TIMEOUT;
use super::process::{LOG, Process};
use crate::compaction::read_committed;

pub const OUTPUT: &str = "output";
pub const PARTITIONS: i32 = 3;
/// Input `n` has the key `n % KEYS` and the partition `n % PARTITIONS`.
pub const KEYS: usize = 30;

/// Key and value.
pub type Record = (String, String);
/// The records that input `n` adds to [`OUTPUT`].
pub type Model = fn(usize) -> Vec<Record>;

/// The model of an application that emits each input with the number of times that it has seen the key.
pub fn counted(n: usize) -> Vec<Record> {
    vec![((n % KEYS).to_string(), format!("{n} {}", n / KEYS + 1))]
}

pub enum Input {
    /// Input `n` has the timestamp `start_ms + n`.
    Topic {
        producer: BaseProducer,
        name: &'static str,
        start_ms: i64,
    },
    Lines(File),
}

impl Input {
    /// Creates the topic.
    pub fn topic(cluster: &mut Cluster, name: &'static str, configs: &[(&str, &str)]) -> Result<Input> {
        cluster.create_topic(name, PARTITIONS, -1, configs)?;
        // A round start lets an application derive `n` from a timestamp.
        let start_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() as i64 / 1_000_000 * 1_000_000;
        Ok(Input::Topic { producer: producer(cluster)?, name, start_ms })
    }

    fn write(&mut self, mut numbers: impl Iterator<Item = usize>) -> Result<()> {
        match self {
            Input::Topic { producer, name, start_ms } => {
                for n in numbers {
                    let (key, value) = ((n % KEYS).to_string(), n.to_string());
                    let record = BaseRecord::to(name).partition(n as i32 % PARTITIONS).timestamp(*start_ms + n as i64);
                    producer.send(record.key(&key).payload(&value)).map_err(|(error, _)| error)?;
                }
                producer.poll(Duration::ZERO);
                Ok(())
            }
            Input::Lines(file) => Ok(numbers.try_for_each(|n| writeln!(file, "{n}"))?),
        }
    }

    fn flush(&self) -> Result<()> {
        match self {
            Input::Topic { producer, .. } => Ok(producer.flush(TIMEOUT)?),
            Input::Lines(_) => Ok(()),
        }
    }
}

fn producer(cluster: &Cluster) -> Result<BaseProducer> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap()).set("enable.idempotence", "true");
    Ok(config.set("reconnect.backoff.max.ms", "100").create()?)
}

/// Starts a cluster in a network namespace that has only loopback, so call it after all downloads. A single Millrace
/// node has default settings.
pub fn start_cluster(nodes: i32) -> Result<Cluster> {
    require::loopback_only();
    let mut cluster = Plan::combined(Peer::from_env(), nodes).prepare()?;
    if nodes == 1 && cluster.peer() == Peer::Millrace {
        let is_address = |key: &str| ["node.id", "listener", "quorum"].iter().any(|part| key.contains(part));
        cluster.spec_mut(1)?.settings.retain(|(key, _)| is_address(key));
    }
    cluster.ids().into_iter().try_for_each(|id| cluster.spawn(id))?;
    cluster.wait_formed(TIMEOUT)?;
    Ok(cluster)
}

pub struct Pipeline {
    pub cluster: Cluster,
    /// The number of inputs so far.
    pub fed: usize,
    input: Input,
    model: Model,
    dir: Dir,
}

impl Pipeline {
    /// `dir` is the application's working directory.
    pub fn new(cluster: Cluster, dir: Dir, input: Input, model: Model) -> Pipeline {
        Pipeline { cluster, fed: 0, input, model, dir }
    }

    /// For an application that reads the topic `input`.
    pub fn between_topics(nodes: i32, model: Model) -> Result<Pipeline> {
        let mut cluster = start_cluster(nodes)?;
        let input = Input::topic(&mut cluster, "input", &[])?;
        cluster.create_topic(OUTPUT, PARTITIONS, -1, &[])?;
        Ok(Pipeline::new(cluster, Dir::temp()?, input, model))
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Continues on a cluster that has a copy of the topics, and stops the previous one.
    pub fn move_to(&mut self, cluster: Cluster) -> Result<()> {
        if let Input::Topic { producer: current, .. } = &mut self.input {
            *current = producer(&cluster)?;
        }
        self.cluster = cluster;
        Ok(())
    }

    pub fn feed(&mut self, count: usize) -> Result<()> {
        self.send(count)?;
        self.input.flush()
    }

    fn send(&mut self, count: usize) -> Result<()> {
        self.fed += count;
        self.input.write(self.fed - count..self.fed)
    }

    /// Kills each broker once, and the application after each broker, while a transaction is open. `start` gets the
    /// number of earlier starts. Returns the last process, which has processed all input.
    pub fn run_with_kills(&mut self, mut start: impl FnMut(i32) -> Result<Process>) -> Result<Process> {
        let mut application = start(0)?;
        self.catch_up(&mut application)?;
        for id in self.cluster.brokers() {
            self.kill_and_restart_broker(id, &mut application)?;
            self.feed_until_transaction_is_open(&mut application)?;
            drop(application);
            application = start(id)?;
            self.catch_up(&mut application).with_context(|| format!("after restart {id} of the application"))?;
        }
        Ok(application)
    }

    /// Kills a broker while a transaction is open. In a cluster, the application must make progress without it.
    pub fn kill_and_restart_broker(&mut self, id: i32, application: &mut Process) -> Result<()> {
        self.feed_until_transaction_is_open(application)?;
        self.cluster.kill9(id)?;
        if self.cluster.brokers().len() > 1 {
            self.catch_up(application).with_context(|| format!("without broker {id}"))?;
        }
        self.cluster.start_node(id)?;
        self.catch_up(application).with_context(|| format!("after the restart of broker {id}"))?;
        self.cluster.wait_in_sync(OUTPUT, TIMEOUT)
    }

    /// Feeds more input, and waits until the committed output equals the model's, in order for each key.
    pub fn catch_up(&mut self, application: &mut Process) -> Result<()> {
        self.feed(500)?;
        let mut expected = Vec::from_iter((0..self.fed).flat_map(self.model));
        let mut count = 0;
        let found = self.wait("the output", application, |cluster| {
            let mut records = Vec::new();
            for partition in cluster.leaders(OUTPUT)? {
                records.extend(read_committed(cluster, OUTPUT, partition.index)?);
            }
            let records = Vec::from_iter(records.into_iter().map(|(key, value)| (key, value.unwrap_or_default())));
            count = records.len();
            Ok((count >= expected.len()).then_some(records))
        });
        let mut found = found.with_context(|| format!("{count} of {} records are committed", expected.len()))?;
        for records in [&mut expected, &mut found] {
            records.sort_by(|a, b| a.0.cmp(&b.0));
        }
        let difference = found.iter().zip(&expected).find(|(found, expected)| found != expected);
        ensure!(
            found == expected,
            "{} records for {}; found and expected: {difference:?}",
            found.len(),
            expected.len()
        );
        let errors = self.cluster.logged_errors();
        ensure!(errors.is_empty(), "{errors:#?}");
        Ok(())
    }

    /// Waits until `group` has committed the offsets of all records of `topic`.
    pub fn wait_until_consumed(&mut self, group: &str, topic: &str, application: &mut Process) -> Result<()> {
        // The output ends with a transaction marker, which a consumer need not commit.
        let markers = i64::from(topic == OUTPUT);
        self.wait("the group's offsets", application, |cluster| {
            let coordinator = cluster.on_any_broker(|conn| conn.coordinator(group))?;
            for partition in cluster.leaders(topic)? {
                let end = cluster.connect(partition.leader)?.list_offset(topic, partition.index, -1)?;
                let committed = cluster.connect(coordinator)?.committed(group, topic, partition.index)?;
                if (end.0, committed.0) != (0, 0) || committed.1 < end.1 - markers {
                    return Ok(None);
                }
            }
            Ok(Some(()))
        })
    }

    /// Polls `ready` while the application runs. A failure includes the end of the application's log.
    pub fn wait<T>(
        &mut self,
        what: &str,
        application: &mut Process,
        mut ready: impl FnMut(&Cluster) -> Result<Option<T>>,
    ) -> Result<T> {
        let result = self.cluster.wait(what, TIMEOUT, |cluster| {
            ensure!(!application.has_exited()?, "the application exited");
            ready(cluster)
        });
        result.with_context(|| self.log_tail())
    }

    pub fn log_tail(&self) -> String {
        let log = fs::read_to_string(self.dir().join(LOG)).unwrap_or_default();
        let lines = Vec::from_iter(log.lines());
        lines[lines.len().saturating_sub(100)..].join("\n")
    }

    /// Feeds input until the output has records of an open transaction.
    pub fn feed_until_transaction_is_open(&mut self, application: &mut Process) -> Result<()> {
        let open = proc::wait_for("an open transaction", TIMEOUT, || {
            ensure!(!application.has_exited()?, "the application exited");
            // A flush takes 100 ms, and MirrorMaker's transactions end sooner.
            self.send(PARTITIONS as usize)?;
            Ok(self.has_open_transaction()?.then_some(()))
        });
        open.with_context(|| self.log_tail())
    }

    /// Whether the first partition of the output has records of an open transaction.
    pub fn has_open_transaction(&self) -> Result<bool> {
        let topic = TopicRequest::default().with_name(TopicName(OUTPUT.into())).with_partition_indexes(vec![0]);
        let request = DescribeProducersRequest::default().with_topics(vec![topic]);
        let response = self.cluster.connect(self.cluster.leader(OUTPUT, 0)?)?.request(0, &request)?;
        let producers = &response.topics[0].partitions[0].active_producers;
        Ok(producers.iter().any(|producer| producer.current_txn_start_offset >= 0))
    }
}
