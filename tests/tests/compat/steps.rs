//! Runs the lines of `scripts/` against a node. Fixtures contain these lines, so a step's meaning must not change.

use std::net::Ipv4Addr;
use std::process::{Command, Output};

use anyhow::{Context, Result, bail, ensure};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, ConsumerGroupHeartbeatRequest, DescribeTransactionsRequest,
    EndTxnRequest, FindCoordinatorRequest, GroupId, InitProducerIdRequest, JoinGroupRequest, ProduceRequest,
    SyncGroupRequest, TransactionalId, TxnOffsetCommitRequest,
};
use millrace_tests::cluster::share_consumer::{ACCEPT, REJECT, RELEASE, Range, ShareConsumer};
use millrace_tests::harness::{http_exchange, proc, program};
use millrace_tests::raw::{Batch, Conn, push_keyed_record, video};
use millrace_wire::messages::StreamsGroupHeartbeatRequest;
use millrace_wire::messages::streams_group_heartbeat_request::{Subtopology, Topology};
use serde_json::{Value, json};

use super::data::{query, topic_name};
use super::node::{Node, TIMEOUT};

/// 2026-01-01, the broker's time when a recording begins.
pub const RECORDED_AT_MS: i64 = 1_767_225_600_000;
const LONG_TIMEOUT_MS: i32 = 900_000;
const TRANSACTIONAL: i16 = 0x10;

pub struct Steps {
    pub node: Node,
    pub aws_port: u16,
    /// The whole response of the last AWS call.
    pub last: Value,
}

impl Steps {
    pub fn run(&mut self, line: &str) -> Result<Value> {
        self.dispatch(line).with_context(|| line.to_owned())
    }

    fn dispatch(&mut self, line: &str) -> Result<Value> {
        let (_, rest) = line.split_once(' ').unwrap_or_default();
        let mut conn = self.node.connect()?;
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["sh", ..] => {
                let output = self.shell(rest)?;
                ensure!(output.status.success(), "{output:?}");
                return Ok(String::from_utf8(output.stdout)?.into());
            }
            ["until", ..] => proc::wait_for(rest, TIMEOUT, || Ok(self.shell(rest)?.status.success().then_some(())))?,
            ["aws", target, body] => _ = self.aws(target, body)?,
            ["aws", target, body, member] => {
                return self.aws(target, body)?.get(member).cloned().context("no such member");
            }
            ["matroska", file] => {
                let media = [video::header(), video::cluster(0, 2, b"first"), video::cluster(1, 2, b"second")];
                std::fs::write(self.node.dir().join(file), media.concat())?;
            }
            ["begin", version, id, topic] => begin(&mut conn, version == "v2", id, topic)?,
            [outcome @ ("commit" | "abort"), version, id] => end(&mut conn, version == "v2", id, outcome == "commit")?,
            ["join", kind, topic] => {
                self.node.commit(kind, topic, 2)?;
                join(&mut conn, kind, topic)?;
            }
            ["share", topic] => return share(conn, topic),
            _ => return query(&self.node, line),
        }
        Ok(Value::Null)
    }

    /// The commands have the broker's clock.
    pub fn shell(&self, line: &str) -> Result<Output> {
        let programs = program("millrace").parent().context("no directory")?.canonicalize()?;
        let mut command = Command::new("bash");
        command.args(["-eo", "pipefail", "-c", line]).current_dir(self.node.dir()).env_clear();
        command.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH")?));
        command.env("HOME", self.node.dir()).env("MILLRACE_BOOTSTRAP_SERVER", self.node.spec.addr());
        command.env("AWS_ENDPOINT_URL", format!("http://127.0.0.1:{}", self.aws_port));
        command.envs([("AWS_ACCESS_KEY_ID", "dummy"), ("AWS_SECRET_ACCESS_KEY", "dummy")]);
        command.envs([("AWS_REGION", "us-east-1"), ("AWS_EC2_METADATA_DISABLED", "true")]);
        Ok(command.envs(self.node.spec.env.clone()).output()?)
    }

    /// `target` is an `X-Amz-Target` or a path. The body `-` stands for the last response.
    fn aws(&mut self, target: &str, body: &str) -> Result<&Value> {
        let (path, headers) = if target.starts_with('/') {
            (target, String::new())
        } else {
            ("/", format!("x-amz-target: {target}\r\n"))
        };
        let body = if body == "-" { self.last.to_string() } else { body.to_owned() };
        let address = (Ipv4Addr::LOCALHOST, self.aws_port).into();
        let (status, _, response) = http_exchange(address, &format!("POST {path} HTTP/1.1"), &headers, &body)?;
        ensure!(status == 200, "{status}: {response}");
        self.last = serde_json::from_str(&response).unwrap_or_default();
        Ok(&self.last)
    }
}

/// Begins a transaction with one record, whose key is `id`, and an offset of the group `id`.
fn begin(conn: &mut Conn, is_v2: bool, id: &str, topic: &str) -> Result<()> {
    let txn = TransactionalId(id.to_owned().into());
    let group = GroupId(txn.0.clone());
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(txn.clone()))
        .with_transaction_timeout_ms(LONG_TIMEOUT_MS);
    let producer = proc::wait_for("the coordinator", TIMEOUT, || {
        conn.request(3, &FindCoordinatorRequest::default().with_key_type(1).with_key(txn.0.clone()))?;
        Ok(Some(conn.request(4, &init)?).filter(|response| response.error_code == 0))
    })?;
    let producer_id = producer.producer_id;
    let producer_epoch = producer.producer_epoch;

    if !is_v2 {
        let partitions = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(txn.clone())
            .with_v3_and_below_producer_id(producer_id)
            .with_v3_and_below_producer_epoch(producer_epoch)
            .with_v3_and_below_topics(vec![
                AddPartitionsToTxnTopic::default().with_name(topic_name(topic)).with_partitions(vec![0]),
            ]);
        conn.request(3, &partitions)?;
        let offsets = AddOffsetsToTxnRequest::default().with_transactional_id(txn.clone()).with_group_id(group.clone());
        conn.request(3, &offsets.with_producer_id(producer_id).with_producer_epoch(producer_epoch))?;
    }

    let mut payload = Vec::new();
    push_keyed_record(&mut payload, 0, Some(id.as_bytes()), id.as_bytes());
    let batch = Batch {
        attributes: TRANSACTIONAL,
        base_timestamp: RECORDED_AT_MS,
        producer_id: producer_id.0,
        producer_epoch,
        sequence: 0,
        count: 1,
        payload,
    };
    let data = PartitionProduceData::default().with_records(Some(batch.encode().into()));
    let data = TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(vec![data]);
    let produce = ProduceRequest::default()
        .with_transactional_id(Some(txn.clone()))
        .with_acks(-1)
        .with_timeout_ms(LONG_TIMEOUT_MS)
        .with_topic_data(vec![data]);
    assert_eq!(conn.request(if is_v2 { 12 } else { 9 }, &produce)?.responses[0].partition_responses[0].error_code, 0);

    let offset = TxnOffsetCommitRequestPartition::default().with_committed_offset(1);
    let offset = TxnOffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(vec![offset]);
    let commit = TxnOffsetCommitRequest::default()
        .with_transactional_id(txn)
        .with_group_id(group)
        .with_producer_id(producer_id)
        .with_producer_epoch(producer_epoch)
        .with_topics(vec![offset]);
    assert_eq!(conn.request(if is_v2 { 5 } else { 3 }, &commit)?.topics[0].partitions[0].error_code, 0);
    Ok(())
}

/// Returns once the markers are written.
fn end(conn: &mut Conn, is_v2: bool, id: &str, commit: bool) -> Result<()> {
    let txn = TransactionalId(id.to_owned().into());
    let describe = DescribeTransactionsRequest::default().with_transactional_ids(vec![txn.clone()]);
    let wait_for = |conn: &mut Conn, state: &str| {
        proc::wait_for(state, TIMEOUT, || {
            Ok(conn
                .request(0, &describe)?
                .transaction_states
                .pop()
                .filter(|txn| txn.transaction_state.starts_with(state)))
        })
    };
    let open = wait_for(conn, "Ongoing")?;
    let end = EndTxnRequest::default()
        .with_transactional_id(txn)
        .with_producer_id(open.producer_id)
        .with_producer_epoch(open.producer_epoch)
        .with_committed(commit);
    assert_eq!(conn.request(if is_v2 { 5 } else { 3 }, &end)?.error_code, 0);
    wait_for(conn, "Complete").map(drop)
}

/// Adds a member to the group that is named after its type.
fn join(conn: &mut Conn, kind: &str, topic: &str) -> Result<()> {
    let group = GroupId(kind.to_owned().into());
    let error = match kind {
        "classic" => {
            let protocol = JoinGroupRequestProtocol::default().with_name("sessioned".into());
            let join = JoinGroupRequest::default()
                .with_group_id(group.clone())
                .with_session_timeout_ms(LONG_TIMEOUT_MS)
                .with_rebalance_timeout_ms(LONG_TIMEOUT_MS)
                .with_protocol_type("connect".into())
                .with_protocols(vec![protocol]);
            let joined = conn.request(3, &join)?;
            let sync = SyncGroupRequest::default().with_group_id(group).with_generation_id(joined.generation_id);
            conn.request(2, &sync.with_member_id(joined.member_id))?.error_code
        }
        "consumer" => {
            let join = ConsumerGroupHeartbeatRequest::default()
                .with_group_id(group)
                .with_member_id("m".into())
                .with_rebalance_timeout_ms(LONG_TIMEOUT_MS)
                .with_subscribed_topic_names(Some(vec![topic_name(topic)]))
                .with_topic_partitions(Some(Vec::new()));
            conn.request(1, &join)?.error_code
        }
        "streams" => {
            let subtopologies = vec![Subtopology { source_topics: vec![topic.into()], ..Default::default() }];
            let join = StreamsGroupHeartbeatRequest {
                group_id: kind.into(),
                member_id: "m".into(),
                rebalance_timeout_ms: LONG_TIMEOUT_MS,
                topology: Some(Topology { epoch: 0, subtopologies }),
                active_tasks: Some(Vec::new()),
                standby_tasks: Some(Vec::new()),
                warmup_tasks: Some(Vec::new()),
                ..Default::default()
            };
            conn.request(0, &join)?.error_code
        }
        _ => bail!("unknown group type"),
    };
    ensure!(error == 0, "error {error}");
    Ok(())
}

/// Acquires records for the group `share`, then accepts, releases and rejects them in turn. Returns their offsets and
/// delivery counts.
fn share(conn: Conn, topic: &str) -> Result<Value> {
    let mut consumer = ShareConsumer::join(conn, ("share", "m"), topic)?;
    let mut acquired = Vec::new();
    for range in consumer.fetch(&[], ACCEPT)? {
        for offset in range.first..=range.last {
            let kind = [ACCEPT, RELEASE, REJECT][acquired.len() % 3];
            consumer.acknowledge(&[Range { first: offset, last: offset, ..range }], kind)?;
            acquired.push(json!([offset, range.delivery_count]));
        }
    }
    consumer.leave()?;
    Ok(acquired.into())
}
