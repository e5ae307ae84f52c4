//! FindCoordinator, OffsetCommit and OffsetFetch.

use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::{FindCoordinatorRequest, GroupId, OffsetCommitRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::{Conn, Reader, Writer, key};

fn text(value: &str) -> StrBytes {
    StrBytes::from_string(value.to_owned())
}

impl Conn {
    /// The group's coordinator. The first such request creates `__consumer_offsets`.
    pub fn coordinator(&mut self, group: &str) -> anyhow::Result<i32> {
        let response = self.request(3, &FindCoordinatorRequest::default().with_key(text(group)).with_key_type(0))?;
        anyhow::ensure!(response.error_code == 0, "no coordinator: error {}", response.error_code);
        Ok(response.node_id.0)
    }

    /// Commits an offset of partition 0 for a group without members; returns the error code.
    pub fn commit(&mut self, group: &str, topic: &str, offset: i64) -> anyhow::Result<i16> {
        self.commit_at(group, topic, 0, offset)
    }

    /// Like [`Conn::commit`], for any partition.
    pub fn commit_at(&mut self, group: &str, topic: &str, index: i32, offset: i64) -> anyhow::Result<i16> {
        let partition =
            OffsetCommitRequestPartition::default().with_partition_index(index).with_committed_offset(offset);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(TopicName(text(topic)))
            .with_partitions(vec![partition.with_committed_metadata(Some(StrBytes::default()))]);
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId(text(group)))
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![topic]);
        let response = self.request(8, &request)?;
        Ok(response.topics[0].partitions[0].error_code)
    }

    /// Offset that a group has committed: (error, offset).
    pub fn committed(&mut self, group: &str, topic: &str, partition: i32) -> anyhow::Result<(i16, i64)> {
        let mut w = Writer::new();
        w.string(group).i32(1).string(topic).i32(1).i32(partition);
        let response = self.call(key::OFFSET_FETCH, 1, w.as_slice())?;
        let mut r = Reader::new(&response);
        anyhow::ensure!(r.i32()? == 1, "expected one topic in the response");
        r.string()?;
        r.i32()?;
        r.i32()?;
        let offset = r.i64()?;
        r.opt_string()?;
        Ok((r.i16()?, offset))
    }
}
