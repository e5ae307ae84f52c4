//! Pipelining and the producer, against the mock cluster. Calls are spawned, which also proves that they are `Send`.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use millrace_metadata::ErrorCode;
use millrace_records::{BatchView, Compression};
use millrace_wire::messages::older::InitProducerIdResponse;
use millrace_wire::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use millrace_wire::messages::{HeartbeatRequest, HeartbeatResponse, ProduceRequest, ProduceResponse, ProducerId};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::JoinHandle;

use crate::consumer::{GroupMember, PartitionReader};
use crate::mock::{Call, Cluster, TOPIC};
use crate::pipeline::MAX_IN_FLIGHT_REQUESTS;
use crate::producer::{Acks, Producer};
use crate::{Client, Error, IsolationLevel, Record};

type Calls = UnboundedReceiver<Call>;

pub async fn next(calls: &mut Calls) -> Call {
    tokio::time::timeout(Duration::from_secs(20), calls.recv()).await.unwrap().unwrap()
}

/// Sends a numbered request once.
fn mutate(client: &Client, number: i32) -> JoinHandle<Result<HeartbeatResponse, Error>> {
    let client = client.clone();
    tokio::spawn(async move { client.mutate(&HeartbeatRequest::default().with_generation_id(number)).await })
}

fn echo(call: Call) {
    let number = call.request::<HeartbeatRequest>().generation_id;
    call.respond(&HeartbeatResponse::default().with_throttle_time_ms(number));
}

#[tokio::test]
async fn requests_are_pipelined_up_to_the_limit_and_get_their_own_responses() {
    let (_, client, mut calls) = Cluster::start().await;
    let tasks: Vec<_> = (0..100).map(|number| mutate(&client, number)).collect();
    let mut held = Vec::new();
    for _ in 0..MAX_IN_FLIGHT_REQUESTS {
        held.push(next(&mut calls).await);
    }
    tokio::time::sleep(Duration::from_millis(20)).await;
    assert!(calls.is_empty());
    held.into_iter().for_each(echo);
    for _ in MAX_IN_FLIGHT_REQUESTS..100 {
        echo(next(&mut calls).await);
    }
    for (number, task) in (0..).zip(tasks) {
        assert_eq!(task.await.unwrap().unwrap().throttle_time_ms, number);
    }
    assert!(!client.has_unresolved_mutation());
}

#[tokio::test]
async fn a_disconnect_fails_every_outstanding_request_and_the_next_one_reconnects() {
    let (_, client, mut calls) = Cluster::start().await;
    let tasks = [mutate(&client, 1), mutate(&client, 2)];
    drop([next(&mut calls).await, next(&mut calls).await]);
    for task in tasks {
        assert!(matches!(task.await.unwrap(), Err(Error::Indeterminate(_))));
    }
    let task = mutate(&client, 3);
    echo(next(&mut calls).await);
    assert_eq!(task.await.unwrap().unwrap().throttle_time_ms, 3);
}

#[tokio::test]
async fn a_cancelled_request_does_not_block_later_ones() {
    let (_, client, mut calls) = Cluster::start().await;
    let cancelled = mutate(&client, 1);
    let _never_completed = next(&mut calls).await;
    cancelled.abort();
    assert!(cancelled.await.is_err() && client.has_unresolved_mutation());
    let task = mutate(&client, 2);
    echo(next(&mut calls).await);
    assert_eq!(task.await.unwrap().unwrap().throttle_time_ms, 2);
}

/// Makes one send of `count` records of `bytes` each per entry, and returns the base offsets.
fn produce(client: &Client, acks: Acks, sends: &'static [(usize, usize)]) -> JoinHandle<Vec<Result<i64, Error>>> {
    let client = client.clone();
    tokio::spawn(async move {
        let mut producer = Producer::new(&client, TOPIC, acks, Compression::None).await.unwrap();
        let mut results = Vec::new();
        for &(count, bytes) in sends {
            let record = Record { value: Some(Bytes::from(vec![0; bytes])), ..Record::default() };
            let offsets = producer.send(&BTreeMap::from([(0, vec![record; count])])).await;
            results.push(offsets.map(|offsets| offsets[&0]));
        }
        results
    })
}

async fn grant_id(calls: &mut Calls, id: i64) {
    next(calls).await.respond(&InitProducerIdResponse::default().with_producer_id(ProducerId(id)));
}

/// Expects a batch with this producer id, base sequence and record count.
async fn expect_batch(calls: &mut Calls, expected: (i64, i32, i32)) -> Call {
    let call = next(calls).await;
    let bytes = call.request::<ProduceRequest>().topic_data[0].partition_data[0].records.clone().unwrap();
    let batch = BatchView::new(&bytes).unwrap();
    assert_eq!((batch.producer_id(), batch.base_sequence(), batch.count()), expected);
    call
}

fn acknowledge(call: Call, code: ErrorCode, offset: i64) {
    let partition = PartitionProduceResponse::default().with_error_code(code.code()).with_base_offset(offset);
    let topic = TopicProduceResponse::default().with_partition_responses(vec![partition]);
    call.respond(&ProduceResponse::default().with_responses(vec![topic]));
}

#[tokio::test]
async fn retries_keep_the_sequence_and_follow_the_leader() {
    let (cluster, client, mut calls) = Cluster::start().await;
    let task = produce(&client, Acks::All, &[(3, 1), (3, 400_000)]);
    grant_id(&mut calls, 7).await;
    drop(expect_batch(&mut calls, (7, 0, 3)).await);
    let call = expect_batch(&mut calls, (7, 0, 3)).await;
    cluster.leader.store(2, Ordering::Relaxed);
    acknowledge(call, ErrorCode::NotLeaderOrFollower, -1);
    let call = expect_batch(&mut calls, (7, 0, 3)).await;
    assert_eq!(call.address, "b2:9092");
    acknowledge(call, ErrorCode::DuplicateSequenceNumber, 10);
    // The second send exceeds max.message.bytes.
    acknowledge(expect_batch(&mut calls, (7, 3, 2)).await, ErrorCode::None, 13);
    acknowledge(expect_batch(&mut calls, (7, 5, 1)).await, ErrorCode::None, 15);
    assert!(matches!(task.await.unwrap()[..], [Ok(10), Ok(13)]));
}

#[tokio::test]
async fn a_failed_send_restarts_the_sequence_under_a_new_id() {
    let (_, client, mut calls) = Cluster::start().await;
    let task = produce(&client, Acks::All, &[(2, 1), (1, 1)]);
    grant_id(&mut calls, 7).await;
    acknowledge(expect_batch(&mut calls, (7, 0, 2)).await, ErrorCode::MessageTooLarge, -1);
    grant_id(&mut calls, 8).await;
    acknowledge(expect_batch(&mut calls, (8, 0, 1)).await, ErrorCode::None, 0);
    assert!(matches!(task.await.unwrap()[..], [Err(Error::Api { code: ErrorCode::MessageTooLarge, .. }), Ok(0)]));
}

#[tokio::test]
async fn without_idempotence_a_lost_response_is_not_retried() {
    let (_, client, mut calls) = Cluster::start().await;
    let task = produce(&client, Acks::Leader, &[(1, 1)]);
    drop(expect_batch(&mut calls, (-1, -1, 1)).await);
    assert!(matches!(task.await.unwrap()[..], [Err(Error::Indeterminate(_))]));
}

#[tokio::test]
async fn a_response_without_the_partition_is_no_acknowledgement() {
    let (_, client, mut calls) = Cluster::start().await;
    let task = produce(&client, Acks::Leader, &[(1, 1)]);
    expect_batch(&mut calls, (-1, -1, 1)).await.respond(&ProduceResponse::default());
    assert!(matches!(task.await.unwrap()[..], [Err(Error::MissingEntry(_))]));
}

#[tokio::test]
async fn consumer_futures_are_send() {
    fn assert_send(_: impl Send) {}
    let (_, client, _calls) = Cluster::start().await;
    assert_send(PartitionReader::new(&client, Vec::new(), IsolationLevel::ReadCommitted).poll());
    assert_send(GroupMember::join(&client, "g", &[]));
}
