//! Data directories written by a release open with all their contents and accept more.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::{
    DescribeDelegationTokenRequest, DescribeProducersRequest, FetchRequest, FindCoordinatorRequest,
    OffsetForLeaderEpochRequest, ShareFetchRequest, ShareGroupHeartbeatRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use millrace_tests::cluster::share_consumer::{ACCEPT, ShareConsumer};
use millrace_tests::harness::{Broker, repo_root};
use millrace_tests::raw::{Conn, Reader, records};
use serde_json::{Deserializer, Value, json};

use super::node::Node;
use super::workload::{self, LEDGER, QUERIES, SEGMENT_RECORDS, TIMESTAMP_MS};
use super::{archive, fixtures, recording};

const THOUSAND_YEARS_MS: &str = "31536000000000";
/// Nothing expires, and the memory limit is the lowest allowed, for small journal segments.
const SETTINGS: &[(&str, &str)] = &[
    ("delegation.token.expiry.time.ms", THOUSAND_YEARS_MS),
    ("delegation.token.max.lifetime.ms", THOUSAND_YEARS_MS),
    ("delegation.token.secret.key", "compat-test-key"),
    ("log.message.timestamp.after.max.ms", THOUSAND_YEARS_MS),
    ("memory.limit", "67108864"),
    ("metrics.level", "PER_BROKER"),
    ("offsets.retention.minutes", "2147483647"),
];
/// Differs from run to run.
const VOLATILE_FIELD: &str = "coordinator_address";

#[test]
fn a_cleanly_stopped_directory_opens_whole() -> Result<()> {
    check("stopped", |broker| broker.stop().map(drop))
}

#[test]
fn a_killed_directory_opens_whole() -> Result<()> {
    check("killed", Broker::kill9)
}

#[test]
fn share_groups_wait_for_their_feature_after_an_upgrade() -> Result<()> {
    const UNSUPPORTED_VERSION: i16 = 35;
    let mut node = unpack(&repo_root().join("tests/compat/4b90ad7/stopped.tsv"))?;
    node.spec = node.spec.expect_log("upgrade --feature share.version=1");
    let broker = node.start()?;
    let mut conn = node.connect()?;
    assert_eq!(conn.request(1, &ShareGroupHeartbeatRequest::default())?.error_code, UNSUPPORTED_VERSION);
    assert_eq!(conn.request(1, &ShareFetchRequest::default())?.error_code, UNSUPPORTED_VERSION);
    let find = FindCoordinatorRequest::default().with_key_type(2);
    let found = conn.request(6, &find.with_coordinator_keys(vec!["g:BwcHBwcHBwcHBwcHBwcHBw:0".into()]))?;
    assert_eq!(found.coordinators[0].error_code, UNSUPPORTED_VERSION);
    assert_eq!(conn.update_feature("share.version", 1)?.0, 0);
    conn.set_group_configs("workers", &[("share.auto.offset.reset", "earliest")])?;
    let acquired = ShareConsumer::join(conn, ("workers", "a"), LEDGER)?.fetch(&[], ACCEPT)?;
    assert_eq!(acquired.first().map(|range| range.delivery_count), Some(1));
    broker.stop().map(drop)
}

/// A node with the directory that belongs to a recording.
fn unpack(recording: &Path) -> Result<Node> {
    let node = Node::new(SETTINGS)?;
    archive::unpack(&recording.with_extension("tar.zst"), node.dir())?;
    Ok(node)
}

fn check(name: &str, end: fn(Broker) -> Result<()>) -> Result<()> {
    let name = format!("{name}.tsv");
    if let Some(file) = recording(&name)? {
        record(&file, end)?;
    }
    for file in fixtures(&name)? {
        eprintln!("opening {}", file.display());
        let node = unpack(&file)?;
        let (expected, stored) = (fs::read_to_string(&file)?, SEGMENT_RECORDS + 1);

        let broker = node.start()?;
        verify(&node, &expected, stored).context("after opening")?;
        let mut conn = node.connect()?;
        let producer_id = producers(&mut conn, LEDGER, 0)?.first().context("the ledger's producer is unknown")?[0];
        assert!(conn.init_producer_id()?.0 > producer_id, "producer ids are reused");
        // The first three batches are duplicates and must get their original offsets.
        workload::append(&node, producer_id, stored - 3..stored + SEGMENT_RECORDS)?;
        end(broker)?;

        let broker = node.start()?;
        verify(&node, &expected, stored + SEGMENT_RECORDS).context("after appending and restarting")?;
        broker.stop()?;
    }
    Ok(())
}

fn record(file: &Path, end: fn(Broker) -> Result<()>) -> Result<()> {
    let node = Node::new(SETTINGS)?;
    let broker = workload::run(&node)?;
    let rows =
        QUERIES.iter().map(|line| Ok(format!("{line}\t{}\n", query(&node, line)?))).collect::<Result<String>>()?;
    end(broker)?;
    archive::pack(node.dir(), "data", &file.with_extension("tar.zst"))?;
    Ok(fs::write(file, rows)?)
}

fn verify(node: &Node, expected: &str, ledger_end: i32) -> Result<()> {
    for row in expected.lines() {
        let (line, recorded) = row.split_once('\t').context("a row has no tab")?;
        let current = query(node, line)?;
        ensure!(same(&serde_json::from_str(recorded)?, &current), "{line}\nrecorded: {recorded}\ncurrent:  {current}");
    }
    let mut conn = node.connect()?;
    let ledger = records(&batches(&mut conn, LEDGER, 0)?.concat())?.into_iter().map(|r| (r.offset, r.value));
    ensure!(ledger.eq((0..ledger_end).map(|n| (i64::from(n), workload::ledger_value(n)))), "the ledger differs");
    assert_eq!(conn.committed(LEDGER, LEDGER, 0)?, (0, i64::from(ledger_end)));
    Ok(())
}

/// Equality, except that objects may have gained fields.
pub fn same(recorded: &Value, current: &Value) -> bool {
    match (recorded, current) {
        (Value::Object(old), Value::Object(new)) => {
            old.iter().all(|(key, old)| key == VOLATILE_FIELD || new.get(key).is_some_and(|new| same(old, new)))
        }
        (Value::Array(old), Value::Array(new)) => {
            old.len() == new.len() && old.iter().zip(new).all(|(a, b)| same(a, b))
        }
        _ => recorded == current,
    }
}

/// Answers `identity`, `topics`, `partition TOPIC INDEX`, `tokens MECHANISM USER` or a `millrace` command.
pub fn query(node: &Node, line: &str) -> Result<Value> {
    match line.split(' ').collect::<Vec<_>>()[..] {
        ["identity"] => {
            let (cluster, features) = (node.cli("cluster describe")?, node.connect()?.levels()?.finalized);
            Ok(json!([cluster["cluster_id"], cluster["controllers"][0]["directory_id"], features]))
        }
        // Without the sizes, which grow as the test appends.
        ["topics"] => {
            let topics = node.cli("topic list")?;
            let topics = topics.as_array().context("not a list")?.iter();
            Ok(topics.map(|topic| json!([topic["name"], topic["id"], topic["partitions"]])).collect())
        }
        ["partition", topic, index] => partition(&mut node.connect()?, topic, index.parse()?),
        ["tokens", mechanism, user] => {
            let request = DescribeDelegationTokenRequest::default().with_owners(None);
            let response = node.authenticate(mechanism, user)?.request(3, &request)?;
            assert_eq!(response.error_code, 0);
            let tokens = response.tokens.iter();
            Ok(tokens.map(|t| json!([t.token_id.as_str(), t.expiry_timestamp, crc32c::crc32c(&t.hmac)])).collect())
        }
        ["consume", ..] => {
            let output = node.run(&format!("millrace {line} --format json"))?;
            Ok(Deserializer::from_str(&output).into_iter::<Value>().collect::<Result<Value, _>>()?)
        }
        _ => node.cli(line),
    }
}

fn partition(conn: &mut Conn, topic: &str, index: i32) -> Result<Value> {
    let checksums: Vec<u32> = batches(conn, topic, index)?.iter().map(|batch| crc32c::crc32c(batch)).collect();
    let first_epoch = OffsetForLeaderPartition::default().with_partition(index).with_leader_epoch(0);
    let epochs = OffsetForLeaderTopic::default().with_topic(topic_name(topic)).with_partitions(vec![first_epoch]);
    let epochs = conn.request(4, &OffsetForLeaderEpochRequest::default().with_topics(vec![epochs]))?;
    Ok(json!({
        "start": conn.list_offset(topic, index, -2)?.1,
        "end": conn.list_offset(topic, index, -1)?.1,
        "by_timestamp": [conn.list_offset(topic, index, TIMESTAMP_MS + 3)?.1, conn.list_offset(topic, index, TIMESTAMP_MS + 4)?.1],
        "first_epoch_end": epochs.topics[0].partitions[0].end_offset,
        "batch_checksums": checksums,
        "producers": producers(conn, topic, index)?,
    }))
}

/// Every batch of a partition, byte for byte.
fn batches(conn: &mut Conn, topic: &str, partition: i32) -> Result<Vec<Vec<u8>>> {
    const LAST_OFFSET_DELTA_AT: usize = 23;
    let (mut offset, mut batches) = (conn.list_offset(topic, partition, -2)?.1, Vec::new());
    loop {
        // A limit of one byte returns exactly one batch (KIP-74). zstd needs version 10.
        let wanted =
            FetchPartition::default().with_partition(partition).with_fetch_offset(offset).with_partition_max_bytes(1);
        let wanted = FetchTopic::default().with_topic(topic_name(topic)).with_partitions(vec![wanted]);
        let response = conn.request(10, &FetchRequest::default().with_topics(vec![wanted]))?;
        let fetched = &response.responses[0].partitions[0];
        ensure!(fetched.error_code == 0, "fetch {topic}-{partition} at {offset}: error {}", fetched.error_code);
        if offset == fetched.high_watermark {
            return Ok(batches);
        }
        let batch = fetched.records.clone().unwrap_or_default().to_vec();
        offset = Reader::new(&batch).i64()? + i64::from(Reader::new(&batch[LAST_OFFSET_DELTA_AT..]).i32()?) + 1;
        batches.push(batch);
    }
}

/// Id, epoch, last sequence and last timestamp of each producer.
fn producers(conn: &mut Conn, topic: &str, index: i32) -> Result<Vec<[i64; 4]>> {
    let topic = TopicRequest::default().with_name(topic_name(topic)).with_partition_indexes(vec![index]);
    let response = conn.request(0, &DescribeProducersRequest::default().with_topics(vec![topic]))?;
    let active = response.topics[0].partitions[0].active_producers.iter();
    let mut producers: Vec<[i64; 4]> =
        active.map(|p| [p.producer_id.0, p.producer_epoch.into(), p.last_sequence.into(), p.last_timestamp]).collect();
    producers.sort_unstable();
    Ok(producers)
}

pub fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}
