//! Calls that meet a change of coordinator or leader, against the mock cluster.

use std::sync::atomic::Ordering;

use millrace_metadata::ErrorCode;
use millrace_wire::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use millrace_wire::messages::find_coordinator_response::Coordinator;
use millrace_wire::messages::older::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use millrace_wire::messages::older::offset_fetch_response::OffsetFetchResponseGroup;
use millrace_wire::messages::older::{ListOffsetsResponse, OffsetFetchResponse};
use millrace_wire::messages::{BrokerId, FetchResponse, FindCoordinatorRequest, FindCoordinatorResponse};

use crate::admin::offsets::LATEST;
use crate::consumer::{FetchRange, PartitionReader};
use crate::mock::{Cluster, TOPIC};
use crate::tests::next;
use crate::{Broker, Compression, IsolationLevel, Record, encode_batch, str_bytes, topic_name};

#[tokio::test]
async fn a_call_follows_its_coordinator() {
    let (_, client, mut calls) = Cluster::start().await;
    let first = Broker { id: 1, host: "b1".to_owned(), port: 9092 };
    let task = tokio::spawn(async move { client.committed_offsets(&first, "g").await });
    let offsets = |code: ErrorCode| {
        OffsetFetchResponse::default()
            .with_groups(vec![OffsetFetchResponseGroup::default().with_error_code(code.code())])
    };
    let second = Coordinator::default().with_node_id(BrokerId(2)).with_host(str_bytes("b2")).with_port(9092);

    // Broker 1 has lost the group, and broker 2 has not applied its election yet.
    for address in ["b1:9092", "b2:9092"] {
        let call = next(&mut calls).await;
        assert_eq!(call.address, address);
        call.respond(&offsets(ErrorCode::NotCoordinator));

        let lookup = next(&mut calls).await;
        assert_eq!(lookup.request::<FindCoordinatorRequest>().coordinator_keys, [str_bytes("g")]);
        lookup.respond(&FindCoordinatorResponse::default().with_coordinators(vec![second.clone()]));
    }

    next(&mut calls).await.respond(&offsets(ErrorCode::None));
    assert!(task.await.unwrap().unwrap().is_empty());
}

#[tokio::test]
async fn offsets_are_listed_by_the_next_leader() {
    let (cluster, client, mut calls) = Cluster::start().await;
    let metadata = client.metadata(None).await.unwrap();
    let task = tokio::spawn(async move { client.list_all_offsets(&metadata, |_, _| true, LATEST).await });
    let offsets = |code: ErrorCode| {
        let partition = ListOffsetsPartitionResponse::default().with_error_code(code.code()).with_offset(7);
        let topic = ListOffsetsTopicResponse::default().with_name(topic_name(TOPIC)).with_partitions(vec![partition]);
        ListOffsetsResponse::default().with_topics(vec![topic])
    };

    let crashed = next(&mut calls).await;
    cluster.leader.store(2, Ordering::Relaxed);
    drop(crashed);
    for code in [ErrorCode::OffsetNotAvailable, ErrorCode::None] {
        let call = next(&mut calls).await;
        assert_eq!(call.address, "b2:9092");
        call.respond(&offsets(code));
    }
    assert_eq!(task.await.unwrap().unwrap(), [((TOPIC.to_owned(), 0), 7)].into());
}

#[tokio::test]
async fn the_lower_high_watermark_of_a_new_leader_does_not_end_a_range() {
    let (_, client, mut calls) = Cluster::start().await;
    let range = FetchRange { partition: (TOPIC.to_owned(), 0), from: 0, to: Some(1) };
    let mut reader = PartitionReader::new(&client, vec![range], IsolationLevel::ReadCommitted);
    let task = tokio::spawn(async move { reader.poll().await });

    let batch = encode_batch(&[Record::default()], Compression::None, None).unwrap();
    for (end, records) in [(0, None), (1, Some(batch))] {
        let data = PartitionData::default().with_high_watermark(end).with_last_stable_offset(end).with_records(records);
        let topic = FetchableTopicResponse::default().with_topic(topic_name(TOPIC)).with_partitions(vec![data]);
        next(&mut calls).await.respond(&FetchResponse::default().with_responses(vec![topic]));
    }
    assert_eq!(task.await.unwrap().unwrap().unwrap()[0].records.len(), 1);
}
