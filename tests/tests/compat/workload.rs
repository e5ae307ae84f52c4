//! Fills a data directory for recording.

use std::ops::Range;

use anyhow::Result;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{AlterClientQuotasRequest, CreateDelegationTokenRequest};
use kafka_protocol::protocol::StrBytes;
use millrace_tests::harness::{Broker, metrics, proc};
use millrace_tests::raw::{Batch, ProducePart};
use serde_json::json;

use super::node::{Node, TIMEOUT};

/// 2200-01-01. Retention and producer expiry count from record timestamps, so neither applies before then.
pub const TIMESTAMP_MS: i64 = 7_258_118_400_000;
/// The topic, and the group, that tests append to and commit for.
pub const LEDGER: &str = "ledger";
/// Ledger records that overflow an 8 MiB journal segment.
pub const SEGMENT_RECORDS: i32 = 40;
const RECORD_BYTES: usize = 256 << 10;

/// The Java hashes of the first three names are negative; Millrace and Kafka map those to different partitions.
const GROUPS: [&str; 5] = ["my-group", "billing", "polygenelubricants", "audit", "größe-😀"];

const BEFORE_SNAPSHOT: &[&str] = &[
    "topic create ledger -c retention.ms=-1",
    "topic create orders --partitions 2 -c retention.ms=-1 -c max.message.bytes=500000",
    "topic create trimmed -c retention.ms=3153600000000",
    "topic create deleted",
    "topic create recreated -c retention.ms=-1",
    "user create alice --password-file password",
    "user create removed --password-file password",
    "acl add alice read,describe_configs topic ord --prefixed",
    "acl add * write topic orders --deny --host 10.0.0.0/8",
    "acl add removed read group audit",
    "quota set producer_byte_rate=1048576 request_percentage=12.5 --user alice",
    "quota set connection_creation_rate=7 --ip 192.0.2.1",
    "config set cluster max.connections=900",
    "config set group billing consumer.session.timeout.ms=50000",
    "configuration create production -c max.connections.per.ip=800 -d first",
    "configuration apply production --yes",
];
const AFTER_SNAPSHOT: &[&str] = &[
    "topic delete deleted recreated --yes",
    "topic create recreated -c retention.ms=-1",
    "topic alter orders --partitions 3 --config retention.bytes=1073741824 --yes",
    "user create bob --mechanism SCRAM-SHA-512 --iterations 8192 --password-file password",
    "user delete removed --yes",
    "acl add bob read group billing",
    "acl remove group audit --yes",
    "quota set consumer_byte_rate=2048 --user-defaults --client app",
    "config set broker 0 message.max.bytes=2000000",
    "configuration revise production -c max.connections.per.ip=700 -d second",
    "configuration apply production --paused",
    "group delete removed --yes",
    "topic trim trimmed --before 5 --yes",
];

/// Queries that cover what [`run`] stores, apart from the ledger; `data::query` answers them.
pub const QUERIES: &[&str] = &[
    "acl list",
    "config get broker 0 message.max.bytes max.connections max.connections.per.ip",
    "config list cluster",
    "config list group billing",
    "config list topic orders",
    "config list topic trimmed",
    "configuration describe production",
    "configuration describe production:1",
    "consume orders --partitions 0",
    "consume trimmed",
    "group describe my-group billing polygenelubricants audit größe-😀",
    "group list",
    "identity",
    "operation list",
    "partition orders 0",
    "partition orders 1",
    "partition orders 2",
    "partition recreated 0",
    "partition trimmed 0",
    "quota list",
    "tokens SCRAM-SHA-256 alice",
    "tokens SCRAM-SHA-512 bob",
    "topics",
    "user list",
];

/// The first half ends up in SSTs and a Raft snapshot, the second only in the journal and the Raft log.
pub fn run(node: &Node) -> Result<Broker> {
    let broker = node.start()?;
    BEFORE_SNAPSHOT.iter().try_for_each(|args| node.cli(args).map(drop))?;
    let token = CreateDelegationTokenRequest::default().with_max_lifetime_ms(-1);
    assert_eq!(node.authenticate("SCRAM-SHA-256", "alice")?.request(3, &token)?.error_code, 0);
    produce(node, &["orders -p 0", "orders -p 1", "trimmed", "deleted", "recreated"], TIMESTAMP_MS)?;
    for (group, offset) in GROUPS.into_iter().chain(["removed"]).zip(1..) {
        node.commit(group, "orders", offset)?;
    }
    let (producer_id, _) = node.connect()?.init_producer_id()?;
    append(node, producer_id, 0..SEGMENT_RECORDS)?;
    wait_for_ingestion(node)?;
    force_snapshot(node)?;
    broker.stop()?;

    // The restart also starts a new leader epoch.
    let broker = node.start()?;
    AFTER_SNAPSHOT.iter().try_for_each(|args| node.cli(args).map(drop))?;
    produce(node, &["orders -p 0", "recreated"], TIMESTAMP_MS + 1000)?;
    node.commit("billing", "orders", 25)?;
    node.commit("audit", "trimmed", 7)?;
    append(node, producer_id, SEGMENT_RECORDS..SEGMENT_RECORDS + 1)?;
    Ok(broker)
}

/// Writes one batch per codec to each target, each from a new idempotent producer.
fn produce(node: &Node, targets: &[&str], timestamp: i64) -> Result<()> {
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        let headers = json!([{"name": "h", "value": "1"}, {"name": "h", "value": null}]);
        let records = [
            json!({"timestamp": timestamp, "key": codec, "value": codec.repeat(20), "headers": headers}),
            json!({"timestamp": timestamp + 2, "key": null, "value": {"base64": "AP/+"}}),
            json!({"timestamp": timestamp + 1, "key": "tombstone", "value": null}),
            json!({"timestamp": timestamp + 3, "key": "", "value": ""}),
        ];
        std::fs::write(node.dir().join("records"), records.map(|record| format!("{record}\n")).concat())?;
        for target in targets {
            node.cli(&format!("produce {target} records --format json --compression {codec}"))?;
        }
    }
    Ok(())
}

pub fn ledger_value(offset: i32) -> Vec<u8> {
    vec![offset as u8; RECORD_BYTES]
}

/// Writes ledger records, whose sequence numbers equal their offsets, and commits the end offset.
pub fn append(node: &Node, producer_id: i64, offsets: Range<i32>) -> Result<()> {
    let mut conn = node.connect()?;
    for sequence in offsets.clone() {
        let batch = Batch::of_values([&ledger_value(sequence)[..]], TIMESTAMP_MS);
        let batch = Batch { producer_id, producer_epoch: 0, sequence, ..batch }.encode();
        let result = conn.produce(&ProducePart { topic: LEDGER, partition: 0, batch: &batch }, -1)?;
        assert_eq!((result.error, result.base_offset), (0, i64::from(sequence)));
    }
    node.commit(LEDGER, LEDGER, offsets.end.into())
}

fn wait_for_ingestion(node: &Node) -> Result<()> {
    let ingested = |line: &str| line.starts_with("millrace_store_ingested_bytes_total") && !line.ends_with(" 0");
    proc::wait_for("an ingested SST", TIMEOUT, || Ok(metrics(node.http_port)?.lines().any(ingested).then_some(())))
}

/// Sets and removes quotas 55,000 times. The controller takes a snapshot after 50,000 metadata records.
fn force_snapshot(node: &Node) -> Result<()> {
    let mut conn = node.connect()?;
    for round in 0..550 {
        let entry = |client: i32| {
            let entity = EntityData::default()
                .with_entity_type(StrBytes::from_static_str("client-id"))
                .with_entity_name(Some(StrBytes::from_string(client.to_string())));
            let op = OpData::default().with_key(StrBytes::from_static_str("producer_byte_rate")).with_value(1024.0);
            EntryData::default().with_entity(vec![entity]).with_ops(vec![op.with_remove(round % 2 == 1)])
        };
        let response =
            conn.request(1, &AlterClientQuotasRequest::default().with_entries((0..100).map(entry).collect()))?;
        assert!(response.entries.iter().all(|entry| entry.error_code == 0), "{response:?}");
    }
    Ok(())
}
