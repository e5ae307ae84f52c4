//! The zero-copy Produce decoder agrees with `kafka-protocol` on every request that it accepts.
#![no_main]

mod seeds;

use bytes::{Bytes, BytesMut};
use libfuzzer_sys::fuzz_target;
use millrace_wire::WireRequest;
use millrace_wire::kp::messages::produce_request::{PartitionProduceData, TopicProduceData};
use millrace_wire::kp::messages::{ProduceRequest as CrateRequest, TopicName};
use millrace_wire::kp::protocol::{Decodable, Encodable};
use millrace_wire::produce::ProduceRequest;

const FIRST: i16 = 3;
const VERSIONS: i16 = 11;

/// One request per version, for two partitions, one of them with records.
fn seed_corpus() {
    let partition = |index, records| PartitionProduceData::default().with_index(index).with_records(records);
    let data = vec![partition(0, Some(Bytes::from_static(&[7; 80]))), partition(1, None)];
    seeds::write((0..VERSIONS).map(|number| {
        let mut topic = TopicProduceData::default().with_partition_data(data.clone());
        if FIRST + number < 13 {
            topic = topic.with_name(TopicName("topic".to_owned().into()));
        }
        let request = CrateRequest::default().with_acks(-1).with_timeout_ms(1000).with_topic_data(vec![topic]);
        let mut out = vec![number as u8];
        request.encode(&mut out, FIRST + number).expect("valid in every version");
        out
    }));
}

fuzz_target!(init: seed_corpus(), |input: &[u8]| {
    let [version, body @ ..] = input else { return };
    let version = FIRST + i16::from(*version) % VERSIONS;
    let Ok((ours, trailing)) = ProduceRequest::decode_body(BytesMut::from(body), version) else {
        return;
    };
    let mut rest = Bytes::copy_from_slice(body);
    let theirs = <CrateRequest as Decodable>::decode(&mut rest, version)
        .expect("kafka-protocol rejects an accepted request");
    assert_eq!(rest.len(), trailing);
    assert_eq!(ours.acks, theirs.acks);
    assert_eq!(ours.timeout_ms, theirs.timeout_ms);
    assert_eq!(ours.topics.len(), theirs.topic_data.len());
    for (a, b) in ours.topics.iter().zip(&theirs.topic_data) {
        assert_eq!(a.name, b.name.as_str());
        assert_eq!(a.partitions.len(), b.partition_data.len());
        for (a, b) in a.partitions.iter().zip(&b.partition_data) {
            assert_eq!(a.index, b.index);
            assert_eq!(a.records.as_deref(), b.records.as_deref());
        }
    }
});
