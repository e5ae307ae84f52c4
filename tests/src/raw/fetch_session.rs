//! A consumer of one topic in an incremental fetch session, as Java's consumer has.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, TopicName};

use super::{Conn, records};

/// The last version with topic names.
const VERSION: i16 = 12;
const PARTITION_BYTES: i32 = 1 << 20;

pub struct FetchSession {
    conn: Conn,
    topic: TopicName,
    id: i32,
    epoch: i32,
    /// By partition.
    pub offsets: Vec<i64>,
    /// The partitions that the next request lists.
    moved: BTreeSet<i32>,
    forgotten: BTreeSet<i32>,
}

impl FetchSession {
    /// Starts at offset 0 of the empty partitions, and fetches until the broker has seen that they are idle.
    pub fn open(conn: Conn, topic: &str, partitions: i32) -> Result<FetchSession> {
        let mut session = FetchSession {
            conn,
            topic: TopicName(topic.to_owned().into()),
            id: 0,
            epoch: 0,
            offsets: vec![0; usize::try_from(partitions)?],
            moved: (0..partitions).collect(),
            forgotten: BTreeSet::new(),
        };

        for _ in 0..2 {
            let found = session.fetch(0, 0)?;
            ensure!(found.iter().all(|partition| partition.error_code == 0), "{found:?}");
        }
        ensure!(session.id != 0, "the broker created no session");
        Ok(session)
    }

    pub fn forget(&mut self, partition: i32) {
        self.moved.remove(&partition);
        self.forgotten.insert(partition);
    }

    pub fn resume(&mut self, partition: i32) {
        self.forgotten.remove(&partition);
        self.moved.insert(partition);
    }

    /// Returns the partitions in the response, and advances past their records.
    pub fn fetch(&mut self, min_bytes: i32, max_wait_ms: i32) -> Result<Vec<PartitionData>> {
        let request = self.request().with_min_bytes(min_bytes).with_max_wait_ms(max_wait_ms);
        let response = self.conn.request(VERSION, &request)?;
        ensure!(response.error_code == 0, "Fetch: error {}", response.error_code);
        self.id = response.session_id;
        self.epoch += 1;

        let found: Vec<PartitionData> = response.responses.into_iter().flat_map(|topic| topic.partitions).collect();
        for partition in &found {
            let offset = &mut self.offsets[usize::try_from(partition.partition_index)?];
            for record in records(partition.records.as_deref().unwrap_or_default())? {
                ensure!(record.offset == *offset, "got offset {}, expected {offset}", record.offset);
                *offset += 1;
                self.moved.insert(partition.partition_index);
            }
        }
        Ok(found)
    }

    fn request(&mut self) -> FetchRequest {
        let mut request = FetchRequest::default().with_session_id(self.id).with_session_epoch(self.epoch);

        let mut topic = FetchTopic::default().with_topic(self.topic.clone());
        for index in std::mem::take(&mut self.moved) {
            let partition = FetchPartition::default().with_partition(index).with_partition_max_bytes(PARTITION_BYTES);
            topic.partitions.push(partition.with_fetch_offset(self.offsets[index as usize]));
        }
        if !topic.partitions.is_empty() {
            request.topics.push(topic);
        }

        let forgotten: Vec<i32> = std::mem::take(&mut self.forgotten).into_iter().collect();
        if !forgotten.is_empty() {
            let topic = ForgottenTopic::default().with_topic(self.topic.clone());
            request.forgotten_topics_data.push(topic.with_partitions(forgotten));
        }
        request
    }
}
